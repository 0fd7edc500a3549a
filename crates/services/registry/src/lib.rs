//! The schema registry: a state machine over the internal topic `__highwater_schemas`.
//!
//! ```text
//! calls ─▶ rights ─▶ decide ─▶ log ─▶ the topic ─▶ log ─▶ Catalog ─┬─▶ calls
//!                                                                  └─▶ validation ◀─ broker
//! ```
//!
//! The registry has no leader of its own: any node decides on its newest catalog, and the order of the topic settles who
//! was first. docs/internals/schemas.md has the rules SR1 to SR9.

mod calls;
mod catalog;
mod decide;
mod definition;
mod likeness;
mod log;
mod parsed_schemas;
mod registry;
mod rights;
mod settings;
mod subject;
mod validation;
mod version_property;
mod wire;

pub use registry::{Registry, RegistryMemory};
