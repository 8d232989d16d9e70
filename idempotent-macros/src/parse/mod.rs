//! Turns the user's tokens and strings into data. Only syntax errors are reported here.

mod arguments;
mod duration;
mod field;
mod function;
mod rule;
mod template;

pub(crate) use arguments::Arguments;
pub(crate) use duration::{DurationLiteral, Retention};
pub(crate) use field::{Field, Step, parse_ident};
pub(crate) use function::Function;
pub(crate) use rule::Rule;
pub(crate) use template::Template;
