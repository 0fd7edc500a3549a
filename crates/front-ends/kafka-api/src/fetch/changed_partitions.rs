//! Serves a fetch in a session by reading only the partitions that have changed. A consumer of hundreds of partitions
//! finds new records in a few of them, hundreds of times a second.

use std::sync::Arc;
use std::time::Duration;

use highwater_gateway::PartitionRead;
use highwater_kafka_wire::messages::fetch::FetchRequest;
use tokio::time::Instant;

use super::{Reads, isolation_of};
use crate::fetch_session::{FetchSession, SessionPartition};
use crate::handler::{Call, Handler};

/// Some changes wake no reader, such as a revoked right to an idle topic. Reading all partitions finds them.
const READ_ALL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns whether the request continues a session, and waits for any record on the leader, as clients do by default.
pub(super) fn applies(request: &FetchRequest) -> bool {
    request.session_epoch > 0 && request.min_bytes == 1 && request.max_wait_ms > 0 && request.rack_id.is_empty()
}

impl Handler {
    /// Waits for records or an error. The partitions that are left out have nothing to report.
    pub(super) async fn read_changed(
        &self,
        call: &Call,
        request: &FetchRequest,
        session: &mut FetchSession,
        max_wait: Duration,
    ) -> Reads {
        let deadline = Instant::now() + max_wait;
        let watcher = Arc::clone(session.watcher.get_or_insert_with(|| Arc::new(call.session.end_watcher())));
        loop {
            let reads_all = session.all_read_at.elapsed() >= READ_ALL_INTERVAL;
            let partitions =
                session.partitions(if reads_all { |_| true } else { SessionPartition::may_have_news });
            if !partitions.is_empty() {
                let reads = self.read(call, request, partitions, Duration::ZERO).await;
                for (partition, outcome) in reads.partitions.iter().zip(&reads.outcomes) {
                    let watch = outcome.as_ref().ok().and_then(|(fetched, _)| {
                        let asked = self.broker_partition(partition).ok()?;
                        watcher.watch(&asked.topic, asked.partition, isolation_of(request), fetched.next_offset)
                    });
                    session.set_watch(partition, watch);
                }
                if reads.outcomes.iter().any(ends_the_wait) {
                    if reads_all {
                        session.all_read_at = Instant::now();
                    }
                    return reads;
                }
                if reads.outcomes.iter().flatten().any(|(fetched, _)| fetched.is_downloading) {
                    break;
                }
            }
            if Instant::now() >= deadline || !watcher.wait(deadline).await {
                break;
            }
        }
        // An ordinary long poll waits for the bucket, and reports the watermarks or that the node is shutting down.
        let rest = deadline.saturating_duration_since(Instant::now());
        session.all_read_at = Instant::now();
        self.read(call, request, session.partitions(|_| true), rest).await
    }
}

fn ends_the_wait(outcome: &PartitionRead) -> bool {
    !outcome.as_ref().is_ok_and(|(fetched, _)| {
        fetched.is_downloading
            || fetched.batches.is_empty() && fetched.next_offset >= fetched.last_stable_offset.offset()
    })
}
