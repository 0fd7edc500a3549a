//! Settings of `highwater serve`. They are read from a file, the environment and flags, and then validated.
//!
//! ```text
//! default ◀ file ◀ environment ◀ flag        each source overrides those to its left
//!    └───────┴──────────┴─────────┴──▶ CollectedValues ──▶ EffectiveSettings ──▶ ServeConfig
//! ```
//!
//! All problems are reported together, not just the first one. This module never starts a node and never
//! panics on invalid input.

mod collected_values;
mod definitions;
mod effective_settings;
mod environment;
pub(crate) mod example_file;
mod file;
mod flags;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod released;
mod setting;
mod setting_error;
mod standalone;
mod value;

pub(crate) use effective_settings::{EffectiveSetting, EffectiveSettings};
pub(crate) use flags::Flags;
pub(crate) use setting_error::{Origin, describe_problems};
