//! How a node connects to the gRPC services of another one.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_types::ErrorCode;
use tonic::transport::{Channel, Endpoint};

/// Creates a channel to a gRPC endpoint, over the real network or a simulated one.
pub type Dial = Arc<dyn Fn(Endpoint) -> Channel + Send + Sync>;

/// Timeout for connecting to a node.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Idle time before a keep-alive ping is sent.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// Timeout for the response to a keep-alive ping.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Creates the endpoint for the node at `address`, with this module's timeouts.
pub fn endpoint(address: &str) -> Result<Endpoint, BrokerError> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| {
        let message = format!("'{address}' is not a valid node address: {error}. Use host:port");
        BrokerError::new(ErrorCode::InvalidRequest, message)
    })?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}
