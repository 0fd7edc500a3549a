//! Takes a call to the leader of a partition, and repeats it through failovers. Only for calls that can be repeated.
//!
//! Any node serves these calls, so an outdated leader costs a hop, and never gives a wrong answer.

use std::time::Duration;

use highwater_types::{ErrorCode, PartitionIndex};
use tokio::time::{Instant, sleep_until};
use tonic::{Response, Status};

use super::{KeyedTopic, Shared};
use crate::connections::{Server, no_answer};
use crate::error::ClientError;

/// A former leader forwards these calls without saying so. Only a refresh ends the detour.
const LEADERS_AGE_MAX: Duration = Duration::from_secs(10);

/// What has become of a call.
pub(super) struct Called<T> {
    /// Of the last attempt.
    pub(super) result: Result<T, ClientError>,
    /// Whether an attempt has failed that may have taken effect.
    pub(super) is_in_doubt: bool,
}

impl KeyedTopic {
    /// `wait` is the time for which the request lets the node wait.
    pub(super) async fn call<T, F>(
        &self,
        partition: PartitionIndex,
        wait: Duration,
        call: impl Fn(Server) -> F,
    ) -> Called<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let Shared { cluster, topic, .. } = &*self.shared;
        self.shared.refresh_old_leaders();
        let (key, mut backoff) = (topic.key(partition), cluster.config.leader_backoff());
        let (deadline, timeout) = (Instant::now() + self.retry_for, wait + cluster.config.request_timeout);
        let (mut address, mut is_in_doubt) = (cluster.best_address(&key), false);
        loop {
            let began = Instant::now();
            let result = tokio::select! {
                biased;
                result = cluster.connections.call_at(&address, timeout, &call) => result,
                () = self.shared.cluster.until_replaced(&key, &address, wait) => Err(no_answer(&address, began.elapsed())),
            };
            let Err(error) = &result else { return Called { result, is_in_doubt } };
            // A node that stops may have passed the request on.
            is_in_doubt |= error.is_outcome_unknown() || error.code() == Some(ErrorCode::Unavailable);
            let retry_at = Instant::now() + backoff.next_wait();
            if !error.is_retriable() || retry_at >= deadline {
                return Called { result, is_in_doubt };
            }
            cluster.connections.switch_from(&address);
            cluster.refresh_leaders(&topic.name);
            sleep_until(retry_at).await;
            // Another node may reach the leader, or learn of its successor first.
            let leader = cluster.best_address(&key);
            address = if leader == address { cluster.connections.current() } else { leader };
        }
    }
}

impl Shared {
    fn refresh_old_leaders(&self) {
        let mut refreshed_at = self.leaders_refreshed_at.lock();
        if refreshed_at.elapsed() >= LEADERS_AGE_MAX {
            *refreshed_at = Instant::now();
            self.cluster.refresh_leaders(&self.topic.name);
        }
    }
}
