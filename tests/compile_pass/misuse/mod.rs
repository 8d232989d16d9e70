//! Each spelling of a mistake compiles with its `allow`, and each correct handler that resembles one compiles without.
//!
//! `compile_fail/runner/without_allow.rs` removes each `allow` from `commit`, `options`, `pool` and `transaction`, and
//! expects that rule's error. The texts are in `compile_fail/misuse_*.stderr`.

mod allowed;
mod commit;
mod options;
mod pool;
mod quiet_bodies;
mod transaction;
