//! Sends calls to consumer group coordinators. Any node accepts these calls and forwards them to the
//! coordinator. Once a response names the coordinator, the client calls it directly. Until then, it uses the
//! node that last responded. If a node is unreachable or cannot reach the coordinator, the client tries another
//! one.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::LeaderHint;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::cluster::Cluster;
use crate::connections::Server;
use crate::error::ClientError;

/// Timeout for the first attempt, except for calls that wait for an event.
const ATTEMPT_MAX: Duration = Duration::from_secs(5);
/// Minimum transfer rate for which a large request does not time out.
const BYTES_PER_SECOND_MIN: usize = 256 << 10;

/// Calls group coordinators on behalf of one consumer or [`crate::Admin`].
#[derive(Debug)]
pub(crate) struct CoordinatorClient {
    cluster: Arc<Cluster>,
    /// Address for the next call. `None` selects the client's current server.
    preferred: Mutex<Option<Arc<str>>>,
}

impl CoordinatorClient {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, preferred: Mutex::new(None) }
    }

    /// Makes a call to a single node.
    pub(crate) async fn call_once<T, F>(
        &self,
        timeout: Duration,
        call: impl Fn(Server) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let preferred = self.preferred.lock().clone();
        let address = preferred.unwrap_or_else(|| self.cluster.connections.current());
        let outcome = self.cluster.connections.call_at(&address, timeout, call).await;
        let fails = outcome.as_ref().is_err_and(ClientError::is_retriable);
        if fails {
            // Also switch nodes after an error response, because this node may be unable to reach the
            // coordinator.
            self.cluster.connections.switch_from(&address);
        }
        let mut preferred = self.preferred.lock();
        if !fails {
            *preferred = Some(address);
        } else if preferred.as_ref() == Some(&address) {
            *preferred = None;
        }
        drop(preferred);
        if let Err(ClientError::Api(detail)) = &outcome {
            self.set_coordinator(detail.leader.as_ref());
        }
        outcome
    }

    /// Sends subsequent calls directly to this coordinator, if its address is known, to avoid forwarding.
    pub(crate) fn set_coordinator(&self, coordinator: Option<&LeaderHint>) {
        if let Some(hint) = coordinator.filter(|hint| !hint.address.is_empty()) {
            *self.preferred.lock() = Some(hint.address.as_str().into());
        }
    }

    /// Retries a call until it succeeds, it fails permanently, or the deadline passes. Only for calls that are
    /// safe to retry. Cancel-safe if the call itself is.
    ///
    /// # Errors
    /// Returns the error from the last attempt.
    pub(crate) async fn call_until<T, F>(
        &self,
        deadline: Instant,
        call: impl Fn(Server) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.send_until(deadline, 0, call, |_| {}).await
    }

    /// Like [`CoordinatorClient::call_until`], for requests with this many bytes of data. Large requests get more time
    /// for each attempt. `on_retry` gets the error before each further attempt.
    ///
    /// # Errors
    /// Returns the error from the last attempt.
    pub(crate) async fn send_until<T, F>(
        &self,
        deadline: Instant,
        bytes: usize,
        call: impl Fn(Server) -> F,
        on_retry: impl Fn(ClientError),
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut attempt_max = ATTEMPT_MAX + Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64);
        let mut backoff = self.cluster.config.leader_backoff();
        loop {
            let timeout = deadline.saturating_duration_since(Instant::now()).min(attempt_max);
            let sent_at = Instant::now();
            let outcome = self.call_once(timeout, &call).await;
            // On slow disks, no attempt of this length would ever succeed.
            if sent_at.elapsed() >= attempt_max {
                attempt_max *= 2;
            }
            let retry_at = Instant::now() + backoff.next_wait();
            match outcome {
                Err(error) if error.is_retriable() && retry_at < deadline => {
                    tracing::debug!(%error, "a call to a group's coordinator failed; retrying");
                    on_retry(error);
                }
                outcome => return outcome,
            }
            tokio::time::sleep_until(retry_at).await;
        }
    }
}
