//! The clients that use the simulated cluster. They create the topics, produce and consume while faults are
//! injected, and read everything back at the end.

mod administrator;
mod amqp_connection;
mod backups;
pub(crate) mod classic_member;
mod committed_offsets;
mod compacted_topic;
mod consumer;
mod final_check;
pub(crate) mod group_member;
mod kafka_connection;
mod late_retry;
pub(crate) mod mix;
mod older_producer;
pub(crate) mod operator;
mod producer;
mod progress_probe;
mod queue_load;
pub(crate) mod queue_worker;
mod single_replica_topic;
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
use highwater_types::PartitionIndex;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::clock::MachineClock;
use crate::console::Console;
use crate::faults::FaultKind;
use crate::features::Feature;
use crate::group_checker::GroupChecker;
use crate::impairment::Impairment;
use crate::machine::{name_of, session_timeout};
use crate::network::{GRPC_PORT, Identity, SimNetwork};
use crate::partition::TopicPartition;
use crate::queue_checker::QueueChecker;
use crate::run::Options;
use crate::seeded_random::SeededRandom;
use crate::trace::Trace;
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
    /// True once everything has been read and checked after the last fault.
    pub(crate) is_settled: bool,
    /// The committed end of each partition by then, by its directory.
    pub(crate) ends: BTreeMap<String, i64>,
}

/// Parameters of the load, derived from the seed. The field names are part of the trace.
#[derive(Debug, Clone)]
pub(crate) struct Load {
    /// Number of partitions of each topic.
    pub(crate) topics: BTreeMap<String, u32>,
    pub(crate) segment_bytes: u64,
    pub(crate) producers: u32,
    pub(crate) consumers: u32,
    /// True if records are deleted during the load phase.
    pub(crate) deletes: bool,
    /// True if other topics are created and deleted during the load phase.
    pub(crate) churns: bool,
    /// True if there is a topic with a single replica.
    pub(crate) has_lone: bool,
    /// True if an administrator moves leaders and replicas, and drains and removes nodes, under load.
    pub(crate) administers: bool,
    /// True if an operator causes all faults.
    pub(crate) has_operator: bool,
    /// The only fault of the run, if a machine half works.
    pub(crate) impairment: Option<Impairment>,
    pub(crate) nodes: u64,
    /// Number of consumer group members.
    pub(crate) members: u32,
    /// True if the members' machines also run classic group members.
    pub(crate) has_classic_group: bool,
    pub(crate) has_compaction: bool,
    pub(crate) has_transactions: bool,
    pub(crate) has_bucket: bool,
    pub(crate) has_mix: bool,
    pub(crate) stubs: StubLoad,
    /// True if a full disk or the removal of a node may end the time in which a deleted topic can come back.
    pub(crate) may_erase_early: bool,
    /// Number of members' machines that also run workers of the queue.
    pub(crate) workers: u32,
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

impl Load {
    pub(crate) fn draw(seed: u64, options: &Options, faults: &[FaultKind]) -> Self {
        // Do not combine a single-replica topic with disk corruption, because the topic might stay unavailable
        // until an operator intervenes.
        let has_lone = faults.contains(&FaultKind::EmptyDisk) && !faults.contains(&FaultKind::BitFlip);
        let chance = SeededRandom::new(seed, "load");
        let has_operator = options.has_operator;
        let administers = chance.one_in(2) && !has_operator;
        let most = if administers {
            *chance.pick(&[3, 4])
        } else if has_operator {
            *chance.pick(&[4, 5])
        } else {
            3
        };
        let topics = (0..chance.within(1..3)).map(|topic| (format!("t{topic}"), 1 + topic_partitions(&chance)));
        let members = *SeededRandom::new(seed, "groups").pick(&[0, 2, 3]);
        let members = if options.has_classic_group { members.max(2) } else { members };
        let workers = *SeededRandom::new(seed, "queue").pick(&[2, 3]);
        let load = Self {
            topics: topics.collect(),
            segment_bytes: *chance.pick(&[4096, 16 << 10, 1 << 20]),
            producers: u32::try_from(chance.within(2..5)).unwrap_or(2),
            consumers: u32::try_from(chance.within(1..3)).unwrap_or(1),
            deletes: chance.one_in(2),
            churns: chance.one_in(3),
            // The check expects the topic's only replica to stay on its node, but an administrator might move
            // it.
            has_lone: (has_lone && !administers) || has_operator,
            has_operator,
            impairment: options.impairment,
            administers,
            nodes: options.nodes.unwrap_or(most),
            members,
            has_classic_group: options.has_classic_group,
            has_compaction: options.has_compaction,
            has_transactions: options.has_transactions,
            has_bucket: options.has_bucket,
            has_mix: options.has_mix,
            stubs: options.stubs,
            may_erase_early: administers || faults.contains(&FaultKind::FullDisk),
            workers: if Feature::Workers.is_in(seed) || options.has_only_queue { workers } else { 0 },
        };
        if !options.has_only_queue && !options.has_mix && options.impairment.is_none() {
            return load;
        }
        // Some clients are needed for the final check.
        let light = Self {
            topics: [("t0".to_owned(), 1)].into(),
            producers: 1,
            consumers: 1,
            deletes: false,
            churns: false,
            has_lone: false,
            administers: false,
            nodes: options.nodes.unwrap_or(3),
            members: 0,
            ..load
        };
        if options.has_only_queue {
            return light;
        }
        if options.has_mix {
            return Self { administers, nodes: load.nodes, ..light };
        }
        Self {
            // Each node leads a partition.
            topics: [(progress_probe::TOPIC.to_owned(), u32::try_from(light.nodes).unwrap_or(REPLICAS))].into(),
            members: if options.has_classic_group { members } else { 0 },
            workers: 0,
            ..light
        }
    }

    /// Returns the groups whose work is checked.
    fn groups(&self) -> impl Iterator<Item = CheckedGroup> + use<> {
        let consumer = (self.members > 0).then_some(CheckedGroup::Consumer);
        consumer.into_iter().chain(self.has_classic_group.then_some(CheckedGroup::Classic))
    }

    /// Returns all partitions of all topics.
    pub(crate) fn partitions(&self) -> Vec<TopicPartition> {
        let partitions = |(topic, count): (&String, &u32)| {
            let topic = topic.clone();
            (0..*count)
                .map(move |index| TopicPartition { topic: topic.clone(), partition: PartitionIndex(index) })
        };
        self.topics.iter().flat_map(partitions).collect()
    }
}

fn topic_partitions(chance: &SeededRandom) -> u32 {
    u32::try_from(chance.below(3)).unwrap_or(0)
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
        let mut tasks = Vec::new();
        for number in (0..self.load.producers).filter(|number| number % 2 == machine) {
            tasks.push(tokio::spawn(producer::run(self.clone(), number)));
        }
        for number in (0..self.load.consumers).filter(|number| number % 2 == machine) {
            tasks.push(tokio::spawn(consumer::run(self.clone(), number)));
        }
        tasks.push(tokio::spawn(watermark_probe::run(self.clone(), machine)));
        for group in self.load.groups().filter(|_| machine == 0) {
            tasks.push(tokio::spawn(committed_offsets::probe(self.clone(), group)));
        }
        // A clock that jumps ahead lets producers expire.
        if self.has_right_clocks && machine == 1 {
            tasks.push(tokio::spawn(late_retry::run(self.clone())));
        }
        if self.load.deletes && machine == 0 {
            tasks.push(tokio::spawn(topic_admin::delete_records(self.clone())));
        }
        if self.load.churns && machine == 1 {
            tasks.push(tokio::spawn(topic_admin::recreate_topics(self.clone())));
        }
        if self.load.workers > 0 && machine == 0 {
            tasks.push(tokio::spawn(queue_load::move_coordinator(self.clone())));
        }
        if self.load.workers > 0 && machine == 1 {
            self.in_flight.send_modify(|count| *count += 1);
            tasks.push(tokio::spawn(queue_load::publish(self.clone())));
        }
        if self.load.has_compaction && machine == 1 {
            self.in_flight.send_modify(|count| *count += 1);
            tasks.push(tokio::spawn(compacted_topic::run(self.clone())));
        }
        if self.load.has_transactions && machine == 1 {
            self.in_flight.send_modify(|count| *count += 1);
            tasks.push(tokio::spawn(transactions::run(self.clone())));
        }
        if self.load.has_mix && machine == 1 {
            self.in_flight.send_modify(|count| *count += 1);
            tasks.push(tokio::spawn(mix::run(self.clone())));
        }
        if self.load.stubs != StubLoad::Off && machine == 0 {
            self.in_flight.send_modify(|count| *count += 1);
            tasks.push(tokio::task::spawn_local(mix::stubs::run(self.clone())));
        }
        if let Some(bucket) = self.bucket.clone().filter(|_| machine == 1) {
            self.in_flight.send_modify(|count| *count += 1);
            tasks.push(tokio::spawn(backups::run(self.clone(), bucket)));
        }
        if self.load.administers && machine == 1 {
            tasks.push(tokio::spawn(administrator::run(self.clone())));
        }
        if self.load.has_operator && machine == 1 {
            tasks.push(tokio::spawn(operator::run(self.clone())));
        }
        if let Some(impairment) = self.load.impairment.filter(|_| machine == 1) {
            self.in_flight.send_modify(|count| *count += 1);
            tasks.push(tokio::spawn(progress_probe::run(self.clone(), impairment)));
        }
        self.reach(Phase::Settle).await;
        if machine == 0 {
            self.wait_for_outcomes().await;
            final_check::run(&self).await;
        }
        std::future::pending().await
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
                replication_factor: REPLICAS,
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
