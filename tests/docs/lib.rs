//! An empty library. `harness/compiler.rs` finds the compiled dependencies through its doctests' command line.
