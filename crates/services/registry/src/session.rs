//! The calls of the `SchemaService`, which `schema_service.proto` describes. Each checks its sender's rights.

mod change;
mod convert;
mod list;
mod read;

use futures_util::future::BoxFuture;
use highwater_broker::BrokerError;
use highwater_gateway::access::Rights;
use highwater_gateway::compute::ComputeThreads;

use crate::Registry;

/// For calls that may look at every version.
static SCANNERS: ComputeThreads = ComputeThreads::new(2);

/// Executes one call with the rights of its sender.
pub struct RegistrySession {
    pub(crate) registry: Registry,
    pub(crate) rights: Rights,
}

/// The outcome of a call. If it is dropped, a change may or may not take effect.
pub type Answer<T> = BoxFuture<'static, Result<T, BrokerError>>;
