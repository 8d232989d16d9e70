//! Each spelling of a mistake gets a warning, and each correct handler that resembles one gets none.
//!
//! `#[expect(deprecated)]` fails the build unless its handler warns. The texts are in `compile_fail/warning_*.stderr`.

mod commit;
mod options;
mod pool;
mod quiet_bodies;
mod silenced;
mod transaction;
