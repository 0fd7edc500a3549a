//! Repeats requests while a queue has no leader or coordinator.

use std::future::Future;
use std::time::Duration;

use highwater_broker::BrokerError;
use tokio::time::{Instant, sleep};

/// Delay before a request is repeated.
const INTERVAL: Duration = Duration::from_millis(100);

/// Repeats a request after retriable errors, until `timeout` has passed. Then returns the last error.
pub(crate) async fn retry<T, F>(timeout: Duration, mut request: impl FnMut() -> F) -> Result<T, BrokerError>
where
    F: Future<Output = Result<T, BrokerError>>,
{
    let deadline = Instant::now() + timeout;
    loop {
        match request().await {
            Err(error) if error.code.is_retriable() && Instant::now() < deadline => sleep(INTERVAL).await,
            result => return result,
        }
    }
}
