//! Checks that an intact majority does all its work during a [`Hardship`], also after an administrator has asked for fewer
//! replicas. Then the outage ends, and all replicas must get in sync while all disks or links stay slow.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use highwater_checker::Violation;
use highwater_client::v1::plan_reassignment_request::Goal;
use highwater_client::v1::{ApplyReassignmentRequest, CreateTopicRequest, ReplicationGoal};
use highwater_client::{Client, Producer, ProducerConfig, ProducerRecord, TransactionConfig};
use highwater_types::PartitionIndex;
use tokio::time::{Instant, sleep, timeout};

use super::administrator::{Failure, any_assignment};
use super::{REPLICAS, Shared};
use crate::console::Order;
use crate::hardship::{Hardship, Slowness};

/// Forty of the slowest syncs, and the time for which Kafka's producer retries by default.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const PARTITIONS: u32 = 3;
/// The cluster plans which replicas this topic keeps.
const PLANNED: &str = "planned";
/// The administrator chooses which replicas this topic keeps, and does not look at their state.
const ASSIGNED: &str = "assigned";
/// Uses up the space that a replica on a full disk still has.
const LARGE_VALUE_BYTES: usize = 20_000;
/// A simulated journal commits only a few kilobytes with each sync, so large values would overload a slow disk.
const SMALL_VALUE_BYTES: usize = 10;
/// A harmful plan has taken effect after this many writes.
const WRITES_AFTER_PLANS: usize = 5;

pub(super) async fn run(shared: Arc<Shared>, hardship: Hardship) {
    let client = shared.client("hardship");
    let producer = client.producer(ProducerConfig::default()).expect("the settings are valid");
    let probe = Probe { client, producer, shared: &shared };
    if let Err(what) = probe.check(hardship).await {
        shared.add(Violation::NotHealed, format!("{hardship:?}: {what}"));
    }
    shared.progress.lock().is_load_over = true;
}

struct Probe<'a> {
    shared: &'a Shared,
    client: Client,
    producer: Producer,
}

impl Probe<'_> {
    async fn check(&self, hardship: Hardship) -> Result<(), String> {
        for topic in [PLANNED, ASSIGNED] {
            self.step("creating a topic", || self.create(topic)).await?;
        }
        self.step("a transaction", || self.commit_transaction()).await?;
        self.step("the start", || self.check_in_sync()).await?;
        self.shared.console.orders.lock().push_back(Order::Impose(hardship));
        sleep(RETRY_INTERVAL).await;
        self.step("a write to each partition", || self.write(&[PLANNED, ASSIGNED])).await?;
        for _ in 0..2 {
            self.step("a transaction", || self.commit_transaction()).await?;
        }
        self.step("creating a topic", || self.create("new")).await?;
        self.step("a write to the new topic", || self.write(&["new"])).await?;
        let planned =
            ReplicationGoal { topic: PLANNED.to_owned(), replication_factor: 2, ..Default::default() };
        let assigned =
            any_assignment(self.shared, &self.shared.chance("assignment"), ASSIGNED, 0..PARTITIONS, 2);
        for goal in [Goal::Replication(planned), assigned] {
            self.step("a plan", || self.apply(goal.clone())).await?;
        }
        for _ in 0..WRITES_AFTER_PLANS {
            sleep(RETRY_INTERVAL).await;
            self.step("a write after the plans", || self.write(&[PLANNED, ASSIGNED])).await?;
        }
        self.shared.console.orders.lock().push_back(Order::EndOutage(hardship));
        self.step("getting in sync", || self.check_in_sync()).await
    }

    /// Repeats an attempt until it succeeds.
    async fn step<F: Future<Output = Result<(), Failure>>>(
        &self,
        what: &str,
        attempt: impl Fn() -> F,
    ) -> Result<(), String> {
        let (began, mut reason) = (Instant::now(), "no answer".to_owned());
        let attempts = async {
            while let Err(error) = attempt().await {
                reason = error.to_string();
                self.shared.trace.note(format_args!("hardship: {what} has failed: {reason}"));
                sleep(RETRY_INTERVAL).await;
            }
        };
        let outcome = timeout(STEP_TIMEOUT, attempts).await;
        self.shared.trace.note(format_args!("hardship: {what} took {:?}", began.elapsed()));
        outcome.map_err(|_| format!("{what} took longer than {STEP_TIMEOUT:?}: {reason}"))
    }

    async fn create(&self, topic: &str) -> Result<(), Failure> {
        if self.client.admin().describe_topic(topic, false).await.is_err() {
            let request = CreateTopicRequest {
                name: topic.to_owned(),
                partitions: PARTITIONS,
                replication_factor: REPLICAS,
                ..Default::default()
            };
            self.client.admin().create_topic(request).await?;
        }
        Ok(())
    }

    async fn write(&self, topics: &[&str]) -> Result<(), Failure> {
        let mut deliveries = Vec::new();
        for topic in topics {
            for partition in 0..PARTITIONS {
                deliveries.push(self.producer.send(topic, self.record(partition)).await?.wait());
            }
        }
        try_join_all(deliveries).await?;
        Ok(())
    }

    /// Can end only after the markers of the previous one are written.
    async fn commit_transaction(&self) -> Result<(), Failure> {
        let mut producer = self.client.transactional_producer(TransactionConfig::new("hardship")).await?;
        let mut transaction = producer.begin().await?;
        for partition in 0..PARTITIONS {
            transaction.send(PLANNED, self.record(partition)).await?;
        }
        Ok(transaction.commit().await?)
    }

    async fn apply(&self, goal: Goal) -> Result<(), Failure> {
        let plan = self.client.admin().plan_reassignment(goal).await?.plan;
        self.client.admin().apply_reassignment(ApplyReassignmentRequest { plan, validate_only: false }).await?;
        Ok(())
    }

    async fn check_in_sync(&self) -> Result<(), Failure> {
        if let Some(moving) = self.client.admin().list_reassignments().await?.reassignments.first() {
            return Err(format!("{moving:?}").into());
        }
        let status = self.client.admin().cluster_status().await?;
        let problems = [status.unavailable, status.under_replicated, status.quarantined];
        let first = problems.into_iter().flatten().flat_map(|problems| problems.partitions).next();
        first.map_or(Ok(()), |problem| Err(format!("{problem:?}").into()))
    }

    fn record(&self, partition: u32) -> ProducerRecord {
        let bytes = match self.shared.load.hardship.map(|hardship| hardship.slowness) {
            Some(Slowness::OneDisk { .. } | Slowness::AllDisks { .. }) => SMALL_VALUE_BYTES,
            _ => LARGE_VALUE_BYTES,
        };
        ProducerRecord {
            partition: Some(PartitionIndex(partition)),
            ..ProducerRecord::value(vec![b'.'; bytes])
        }
    }
}
