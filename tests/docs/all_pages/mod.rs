//! Checks that apply to every page.

mod links;
mod recipes;
