//! Checks which code the macros accept. The package in `compile_fail/` checks the errors for code that they reject.

mod compile_pass;
