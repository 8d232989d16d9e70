//! Tests of the whole attribute, from its input to the code that it generates.

mod expand;
mod options;
