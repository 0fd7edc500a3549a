//! The clients that use the simulated cluster. They create the topics, produce and consume while faults are
//! injected, and read everything back at the end.

mod administrator;
mod amqp_connection;
mod backups;
pub(crate) mod churn;
pub(crate) mod classic_member;
mod committed_offsets;
mod compacted_topic;
mod consumer;
mod final_check;
mod full_disk_probe;
pub(crate) mod group_member;
mod hardship_probe;
mod impatience;
mod kafka_connection;
mod late_retry;
mod load;
pub(crate) mod mix;
mod older_producer;
pub(crate) mod operator;
mod producer;
mod progress_probe;
mod queue_load;
pub(crate) mod queue_worker;
mod single_replica_topic;
pub(crate) mod survivor_probe;
mod topic_admin;
mod transactions;
mod watermark_probe;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_archive::SimBucket;
use highwater_checker::{History, ReadBatch, RecordId, Violation};
use highwater_client::v1::CreateTopicRequest;
use highwater_client::{Client, ClientConfig, ConsumedBatch};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::clock::MachineClock;
use crate::console::Console;
use crate::group_checker::GroupChecker;
use crate::machine::{name_of, session_timeout};
use crate::network::{GRPC_PORT, Identity, SimNetwork};
use crate::partition::TopicPartition;
use crate::queue_checker::QueueChecker;
use crate::seeded_random::SeededRandom;
use crate::trace::Trace;
pub(crate) use load::Load;
use load::{ONE_REPLICA, TWO_REPLICAS, replicas_of};
use mix::stubs::StubLoad;
use queue_load::{DEAD_LETTERS, QUEUE};

/// Number of replicas of each partition.
const REPLICAS: u32 = 3;
/// Ends before the run's own limit for healing, which would not name the cause.
const FINISH_TIMEOUT: Duration = Duration::from_secs(25);
/// Timeout for a call, after which it is retried.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Phases of a run, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The clients create the topics.
    Prepare,
    /// The clients produce and consume while faults are injected.
    Load,
    /// No more faults are injected. The clients stop producing and read everything back.
    Settle,
}

/// Progress of the clients.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// True once the topics exist.
    pub(crate) is_prepared: bool,
    /// True if the load may end before its time.
    pub(crate) is_load_over: bool,
    /// True once everything has been read and checked after the last fault.
    pub(crate) is_settled: bool,
    /// The committed end of each partition by then, by its directory.
    pub(crate) ends: BTreeMap<String, i64>,
}

/// A consumer group whose work is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CheckedGroup {
    /// Its members use the gRPC API.
    Consumer,
    /// Its members use Kafka's classic protocol.
    Classic,
}

impl CheckedGroup {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Consumer => "workers",
            Self::Classic => "classic-workers",
        }
    }

    fn checker(self, shared: &Shared) -> &GroupChecker {
        match self {
            Self::Consumer => &shared.group,
            Self::Classic => &shared.classic_group,
        }
    }
}

/// State shared by all clients.
pub(crate) struct Shared {
    pub(crate) seed: u64,
    pub(crate) load: Load,
    has_right_clocks: bool,
    /// Identity of all clients.
    identity: Identity,
    /// The records sent and read by the clients, checked against the promises.
    pub(crate) history: Mutex<History<TopicPartition>>,
    pub(crate) group: GroupChecker,
    pub(crate) classic_group: GroupChecker,
    pub(crate) queue: Arc<QueueChecker>,
    /// The queue with the messages that workers have rejected.
    pub(crate) dead_letters: Arc<QueueChecker>,
    /// Session timeout in both groups.
    session_timeout: Duration,
    pub(crate) progress: Mutex<Progress>,
    pub(crate) phase: watch::Receiver<Phase>,
    pub(crate) trace: Arc<Trace>,
    /// Number of sent records whose outcome is not in the history yet, and of publishers that are still running.
    in_flight: watch::Sender<u64>,
    /// IDs of the topics that exist throughout the run, by name.
    topic_ids: Mutex<BTreeMap<String, String>>,
    /// Node that stores the single-replica topic, if that topic exists.
    single_replica_node: Mutex<Option<u64>>,
    /// Node whose disk was emptied, if any.
    pub(crate) emptied: Mutex<Option<u64>>,
    /// True if a disk was emptied or corrupted.
    pub(crate) has_lost_data: Mutex<bool>,
    pub(crate) console: Arc<Console>,
    pub(crate) bucket: Option<Arc<SimBucket>>,
}

impl Shared {
    pub(crate) fn new(
        seed: u64,
        load: Load,
        has_right_clocks: bool,
        identity: Identity,
        phase: watch::Receiver<Phase>,
        trace: Arc<Trace>,
    ) -> Self {
        let checker = || GroupChecker::new(load.partitions(), Arc::clone(&trace));
        let (group, classic_group) = (checker(), checker());
        let queue = |name| {
            Arc::new(QueueChecker::new(name, session_timeout(seed), has_right_clocks, Arc::clone(&trace)))
        };
        let (queue, dead_letters) = (queue(QUEUE), queue(DEAD_LETTERS));
        Self {
            bucket: load.has_bucket.then(|| SimBucket::new(Arc::new(SeededRandom::new(seed, "bucket")))),
            seed,
            load,
            identity,
            has_right_clocks,
            group,
            classic_group,
            queue,
            dead_letters,
            session_timeout: session_timeout(seed),
            phase,
            trace,
            history: Mutex::default(),
            progress: Mutex::default(),
            in_flight: watch::Sender::default(),
            topic_ids: Mutex::default(),
            single_replica_node: Mutex::default(),
            emptied: Mutex::default(),
            has_lost_data: Mutex::default(),
            console: Arc::default(),
        }
    }

    /// Runs the clients on one client machine. Machines are numbered from 0.
    pub(crate) async fn run(self: Arc<Self>, machine: u32) {
        if machine == 0 {
            self.prepare().await;
        }
        self.reach(Phase::Load).await;
        self.start_load(machine);
        self.reach(Phase::Settle).await;
        if machine == 0 {
            self.wait_for_outcomes().await;
            final_check::run(&self).await;
        }
        std::future::pending().await
    }

    fn start_load(self: &Arc<Self>, machine: u32) {
        for number in (0..self.load.producers).filter(|number| number % 2 == machine) {
            tokio::spawn(producer::run(self.clone(), number));
        }
        for number in (0..self.load.consumers).filter(|number| number % 2 == machine) {
            tokio::spawn(consumer::run(self.clone(), number));
        }
        tokio::spawn(watermark_probe::run(self.clone(), machine));
        for group in self.load.groups().filter(|_| machine == 0) {
            tokio::spawn(committed_offsets::probe(self.clone(), group));
        }
        // A clock that jumps ahead lets producers expire.
        if self.has_right_clocks && machine == 1 {
            tokio::spawn(late_retry::run(self.clone()));
        }
        if self.load.deletes && machine == 0 {
            tokio::spawn(topic_admin::delete_records(self.clone()));
        }
        if self.load.churns && machine == 1 {
            tokio::spawn(topic_admin::recreate_topics(self.clone()));
        }
        if self.load.workers > 0 && machine == 0 {
            tokio::spawn(queue_load::move_coordinator(self.clone()));
        }
        if self.load.workers > 0 && machine == 1 {
            self.in_flight.send_modify(|count| *count += 1);
            tokio::spawn(queue_load::publish(self.clone()));
        }
        if self.load.has_compaction && machine == 1 {
            self.in_flight.send_modify(|count| *count += 1);
            tokio::spawn(compacted_topic::run(self.clone()));
        }
        if self.load.has_transactions && machine == 1 {
            self.in_flight.send_modify(|count| *count += 1);
            tokio::spawn(transactions::run(self.clone()));
        }
        if self.load.has_mix && machine == 1 {
            self.in_flight.send_modify(|count| *count += 1);
            tokio::spawn(mix::run(self.clone()));
        }
        if self.load.stubs != StubLoad::Off && machine == 0 {
            self.in_flight.send_modify(|count| *count += 1);
            tokio::task::spawn_local(mix::stubs::run(self.clone()));
        }
        if let Some(bucket) = self.bucket.clone().filter(|_| machine == 1 && !self.load.loses_majority) {
            self.in_flight.send_modify(|count| *count += 1);
            tokio::spawn(backups::run(self.clone(), bucket));
        }
        if self.load.administers && machine == 1 {
            tokio::spawn(administrator::run(self.clone()));
        }
        if self.load.has_operator && machine == 1 {
            tokio::spawn(operator::run(self.clone()));
        }
        if let Some(impairment) = self.load.impairment.filter(|_| machine == 1) {
            self.in_flight.send_modify(|count| *count += 1);
            tokio::spawn(progress_probe::run(self.clone(), impairment));
        }
        if let Some(hardship) = self.load.hardship.filter(|_| machine == 1) {
            tokio::task::spawn_local(hardship_probe::run(self.clone(), hardship));
        }
        if self.load.loses_majority && machine == 1 {
            tokio::task::spawn_local(survivor_probe::run(self.clone()));
        }
        if self.load.has_small_disks && machine == 1 {
            tokio::task::spawn_local(full_disk_probe::run(self.clone()));
        }
    }

    /// Waits until the run reaches this phase or a later one.
    async fn reach(&self, phase: Phase) {
        let mut current = self.phase.clone();
        if current.wait_for(|current| *current >= phase).await.is_err() {
            std::future::pending().await
        }
    }

    /// Waits until the outcome of every record is known.
    async fn wait_for_outcomes(&self) {
        let mut in_flight = self.in_flight.subscribe();
        if in_flight.wait_for(|count| *count == 0).await.is_err() {
            std::future::pending().await
        }
    }

    fn is_loading(&self) -> bool {
        *self.phase.borrow() == Phase::Load
    }

    /// Returns the network of one client.
    fn network(&self, chance: Arc<SeededRandom>) -> SimNetwork {
        SimNetwork::new(chance, self.identity.clone())
    }

    /// Creates a client configured with the addresses of all nodes.
    fn client(&self, name: &str) -> Client {
        self.client_of(name, 1..=self.load.nodes)
    }

    /// Creates a client that tries these nodes in this order.
    fn client_of(&self, name: &str, nodes: impl Iterator<Item = u64>) -> Client {
        let chance = |purpose: &str| Arc::new(SeededRandom::new(self.seed, &format!("{name} {purpose}")));
        let config = ClientConfig {
            clock: Arc::new(MachineClock::default()),
            random: chance("random"),
            dial: self.network(chance("network")).dial(),
            ..ClientConfig::new(nodes.map(|node| format!("{}:{GRPC_PORT}", name_of(node))))
        };
        Client::with_config(config).expect("the addresses are well-formed")
    }

    /// Creates the topics.
    async fn prepare(&self) {
        let client = self.client("prepare");
        for (topic, partitions) in &self.load.topics {
            // Random faults can make most clocks jump, so retention must not delete records by age. A single wrong
            // clock must delete nothing.
            let retention_ms = if self.load.impairment.is_some() { "86400000" } else { "-1" };
            let configs = [
                ("segment.bytes".to_owned(), self.load.segment_bytes.to_string()),
                ("retention.ms".to_owned(), retention_ms.to_owned()),
            ];
            let request = CreateTopicRequest {
                name: topic.clone(),
                partitions: *partitions,
                replication_factor: replicas_of(topic),
                configs: configs.into(),
                ..CreateTopicRequest::default()
            };
            loop {
                match timeout(CALL_TIMEOUT, client.admin().create_topic(request.clone())).await {
                    Ok(Ok(created)) => {
                        self.topic_ids.lock().insert(topic.clone(), created.topic_id);
                        break;
                    }
                    Ok(Err(error)) => {
                        self.trace.note(format_args!("{topic} cannot be made yet: {error}"));
                        if let Ok(described) = client.admin().describe_topic(topic, false).await {
                            self.topic_ids.lock().insert(topic.clone(), described.topic_id);
                            break;
                        }
                    }
                    Err(_) => self.trace.note(format_args!("{topic} cannot be made in time")),
                }
                sleep(Duration::from_millis(200)).await;
            }
        }
        *self.console.spared_topic_id.lock() = self.topic_ids.lock().get(ONE_REPLICA).cloned();
        if self.load.has_compaction {
            highwater_table_load::create_topic(&client).await;
        }
        if self.load.has_transactions {
            highwater_transaction_load::create_topics(&client).await;
        }
        if self.load.has_lone {
            single_replica_topic::prepare(self, &client).await;
        }
        if self.load.has_mix {
            mix::prepare(self).await;
        }
        if self.load.members > 0 || self.load.workers > 0 || self.load.has_transactions || self.load.has_mix {
            group_member::prepare(self, &client).await;
        }
        if self.load.workers > 0 {
            queue_load::prepare(self, &client).await;
        }
        if self.load.has_bucket {
            backups::prepare(self, &client).await;
        }
        self.trace.note("the topics are there");
        self.progress.lock().is_prepared = true;
    }

    /// Reports a violation.
    fn add(&self, violation: Violation, what: String) {
        self.history.lock().add(violation, what);
    }

    fn chance(&self, purpose: &str) -> SeededRandom {
        SeededRandom::new(self.seed, purpose)
    }
}

/// Returns the value of a record: its ID, followed by `padding` bytes.
fn value_of(record: RecordId, padding: usize) -> Vec<u8> {
    let mut value = record.to_prefix();
    value.resize(value.len() + padding, b'.');
    value
}

/// Converts a consumed batch to the type used by the history.
fn read_batch(batch: &ConsumedBatch) -> ReadBatch {
    let record = |value: Option<&[u8]>| RecordId::parse(value.unwrap_or_default());
    ReadBatch {
        records: batch.records.iter().map(|read| (read.offset, record(read.value.as_deref()))).collect(),
        next_offset: batch.next_offset,
        high_watermark: batch.high_watermark,
    }
}
