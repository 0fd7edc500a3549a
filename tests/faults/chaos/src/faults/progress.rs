//! Checks a cluster while one machine half works: running and new clients can write, and the status names the cause.

use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_checker::RecordId;
use highwater_client::v1::{GetClusterStatusResponse, NodeStatus};
use highwater_client::{ProducerConfig, ProducerRecord};
use highwater_crash::{TestError, record};
use highwater_harness::{Stopwatch, timeout_without_stalls};
use highwater_types::PartitionIndex;
use tokio::time::{Instant, sleep};

use crate::clients::Clients;
use crate::cluster::{Cluster, POLL_INTERVAL};
use crate::run_state::RunState;
use crate::test_partition::TestPartition;
use crate::time_limits::TimeLimits;
use crate::topics::TOPICS;

/// Producer number of all new clients: above those of the load, and below those of the recreated topic.
const PRODUCER: u32 = 100;
/// A status involves every node, so it is polled less often than other things.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);

/// The checks for one fault. A missed time limit is returned as [`TestError::Broken`].
pub(super) struct ProgressCheck<'a> {
    pub(super) clients: Clients,
    /// The node that half works.
    pub(super) id: u8,
    /// Minimum duration of the fault.
    pub(super) duration: Duration,
    pub(super) state: &'a RunState,
    pub(super) limits: TimeLimits,
}

impl ProgressCheck<'_> {
    /// Returns an intact node.
    pub(super) fn witness(&self) -> u8 {
        self.id % 3 + 1
    }

    /// Waits until no node reports a fault, so that an earlier one cannot pass for the next.
    pub(super) async fn wait_until_faultless(&self) -> Result<(), TestError> {
        let is_faultless =
            |node: &NodeStatus| node.report.as_ref().is_some_and(|report| report.faults.is_empty());
        self.status("that the earlier faults are over", |status| status.nodes.iter().all(is_faultless))
            .await
            .map(drop)
    }

    /// Runs all checks for a fault that has just begun. Returns how long they took.
    pub(super) async fn run(&self, cluster: &mut Cluster, cause: Cause) -> Result<Duration, TestError> {
        let started = Instant::now();
        let what = format!("{cause:?} for node {}", self.id);
        let named = self.status(&what, |status| {
            !status.is_healthy && status.nodes.iter().any(|node| cause.is_shown(self.id, node))
        });
        tokio::try_join!(self.writes(), named, cluster.wait(self.duration))?;
        // The first writes may have succeeded before the node gave way.
        self.writes().await?;
        Ok(started.elapsed())
    }

    /// Waits until an intact node returns a status that shows `what`.
    pub(super) async fn status(
        &self,
        what: &str,
        shows: impl Fn(&GetClusterStatusResponse) -> bool,
    ) -> Result<GetClusterStatusResponse, TestError> {
        let stopwatch = Stopwatch::start();
        let mut last = None;
        while let Some(left) = self.limits.heal.checked_sub(stopwatch.elapsed()) {
            // A client that lives longer may turn to the node that half works.
            let admin = self.clients.of_node(self.witness())?.admin();
            match timeout_without_stalls(left, admin.cluster_status()).await {
                Ok(Ok(status)) if shows(&status) => return Ok(status),
                Ok(answer) => last = Some(answer),
                Err(_) => break,
            }
            sleep(STATUS_INTERVAL).await;
        }
        Err(TestError::Broken(format!("the status does not show {what}:\n{last:?}")))
    }

    /// Waits until every partition has acknowledged a new record of a running client, and one of a new client.
    pub(super) async fn writes(&self) -> Result<(), TestError> {
        let (since, stopwatch, limit) = (Instant::now(), Stopwatch::start(), self.limits.progress());
        let stalled = |what: String| TestError::Broken(format!("while node {} half worked, {what}", self.id));
        match timeout_without_stalls(limit, self.write_as_new_client()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(stalled(format!("a new client failed: {error}"))),
            Err(_) => {
                return Err(stalled(format!("a new client did not write to every partition in {limit:.1?}")));
            }
        }
        loop {
            let silent = self.state.unavailability.lock().silent_since(since);
            let Some(partition) = silent.first() else { return Ok(()) };
            if stopwatch.elapsed() >= limit {
                return Err(stalled(format!("no running client wrote to {partition} in {limit:.1?}")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn write_as_new_client(&self) -> Result<(), TestError> {
        let producer = self.clients.of_all_from(self.id)?.producer(ProducerConfig::default())?;
        self.state.history.lock().producer_restarted(PRODUCER);
        let mut deliveries = Vec::new();
        for partition in TestPartition::all() {
            let number = self.state.new_client_records.fetch_add(1, Ordering::Relaxed);
            let id = RecordId { producer: PRODUCER, number };
            let record = ProducerRecord {
                partition: Some(PartitionIndex(partition.partition)),
                ..ProducerRecord::value(record::value(id, self.state.seed))
            };
            self.state.history.lock().sending(id, &partition, true);
            deliveries.push((id, producer.send(TOPICS[partition.topic].name, record).await?));
        }
        for (id, delivery) in deliveries {
            let delivered = delivery.wait().await?;
            self.state.history.lock().acknowledged(id, delivered.offset);
        }
        Ok(())
    }
}

/// What the status must say about the node that half works.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cause {
    /// The node reports a fault of this kind.
    Own(&'static str),
    /// Either end reports a broken link.
    Link,
    /// A broken link, or the node is unreachable. The others cannot tell a cut-off node from a dead one.
    CutOff,
}

impl Cause {
    fn is_shown(self, id: u8, node: &NodeStatus) -> bool {
        let (is_own, name) = (node.node_id == u64::from(id), format!("node {id}"));
        let mut faults = node.report.iter().flat_map(|report| &report.faults);
        match self {
            Self::Own(kind) => is_own && faults.any(|fault| fault.kind == kind),
            Self::CutOff if is_own && !node.is_reachable => true,
            Self::Link | Self::CutOff => {
                faults.any(|fault| fault.kind == "link_broken" && (is_own || fault.message.contains(&name)))
            }
        }
    }
}
