//! The calls of the `SchemaService`, which `schema_service.proto` describes.
//!
//! If a call is dropped, its change may or may not take effect.

mod change;
mod convert;
mod list;
mod read;

use highwater_gateway::compute::ComputeThreads;

/// For calls that may look at every version.
static SCANNERS: ComputeThreads = ComputeThreads::new(2);
