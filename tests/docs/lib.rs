//! An empty library. `tutorial/compiler.rs` finds the compiled dependencies through its doctests' command line.
