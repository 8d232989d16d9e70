//! Reads settings from the environment.

use std::env;
use std::num::NonZeroU32;

use anyhow::Context as _;

/// Reads an environment variable.
///
/// # Errors
///
/// Fails with a message that shows `example` if the variable is not set.
pub fn required_setting(name: &str, example: &str) -> anyhow::Result<String> {
    env::var(name).with_context(|| format!("set {name}, for example to {example}"))
}

pub(crate) fn positive_setting(name: &str, default: u32) -> anyhow::Result<u32> {
    let Some(value) = env::var_os(name) else { return Ok(default) };
    let value = value.to_string_lossy();
    let number: NonZeroU32 =
        value.parse().with_context(|| format!("{name} must be a positive integer, but is {value:?}"))?;
    Ok(number.get())
}
