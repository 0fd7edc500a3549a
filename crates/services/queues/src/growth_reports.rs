//! Reports new messages to the coordinators of their queues, even if nobody consumes them. Needed for messages that can
//! leave their queue without a consumer, because they expire or the queue has a maximum length.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_broker::BrokerError;
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::QueueTopic;
use crate::coordinator_calls::CoordinatorCalls;
use crate::leader_calls::find_ends;

/// Time in which further messages to a queue share one report.
const INTERVAL: Duration = Duration::from_millis(5);
/// Maximum number of reports at the same time.
const REPORTS_MAX: usize = 32;

/// Queues whose growth is not reported yet.
#[derive(Default)]
pub(crate) struct GrowthReports {
    queues: Mutex<BTreeSet<QueueTopic>>,
    added: Notify,
}

impl GrowthReports {
    /// Adds a queue that has a new message.
    pub(crate) fn add(&self, queue: &QueueTopic) {
        let mut queues = self.queues.lock();
        if !queues.contains(queue) {
            queues.insert(queue.clone());
            self.added.notify_one();
        }
    }

    /// Sends the reports until the future is dropped.
    pub(crate) async fn send(&self, calls: &CoordinatorCalls) {
        loop {
            self.added.notified().await;
            let queues = std::mem::take(&mut *self.queues.lock());
            let reports = stream::iter(queues).for_each_concurrent(REPORTS_MAX, |queue| async move {
                // Other errors mean that the queue was deleted.
                if report(calls, &queue).await.is_err_and(|error| error.code.is_retriable()) {
                    sleep(RETRY_INTERVAL).await;
                    self.add(&queue);
                }
            });
            reports.await;
            sleep(INTERVAL).await;
        }
    }
}

async fn report(calls: &CoordinatorCalls, queue: &QueueTopic) -> Result<(), BrokerError> {
    let log = find_ends(calls.leader_calls(), queue).await?;
    calls.log_grew(&queue.name, log).await
}
