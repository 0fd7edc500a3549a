//! Unmodified Apache Kafka clients: the verifiable producer and consumers that Kafka's own system tests use.
//!
//! The producer is idempotent and sends to a separate topic. Two consumers share the topic in a classic
//! group. At the end of the run, each acknowledged record must be stored once, at its offset, and the group
//! must have received it. Neither the producer nor the consumers may receive an error.

pub(crate) mod default_producers;
mod events;
mod java_program;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::v1::OffsetPlace;
use highwater_client::{Client, ConsumerConfig, StartPosition};
use highwater_crash::TestError;
use highwater_types::{Offset, PartitionIndex};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::run_state::RunState;
use crate::topics::{self, Topic};

use events::{Events, Place};
use java_program::JavaProgram;

pub(crate) const TOPIC: Topic =
    Topic { name: "kafka", partitions: 3, is_idempotent: true, has_retention: false };
pub(crate) const GROUP: &str = "kafka-workers";
const CONSUMERS: usize = 2;
const RECORDS_PER_SECOND: u32 = 50;
/// The shortest session timeout that the nodes accept.
const SESSION_TIMEOUT_MS: u32 = 6000;
/// Short timeouts make the clients recover quickly after a fault. By default, they would wait 30 s for a node
/// that was cut off. The clients retry until the run ends.
const PRODUCER_CONFIG: &str = "\
enable.idempotence=true
retries=2147483647
delivery.timeout.ms=2147483647
max.block.ms=2147483647
request.timeout.ms=3000
socket.connection.setup.timeout.ms=1000
reconnect.backoff.max.ms=500
";
const CONSUMER_CONFIG: &str = "\
default.api.timeout.ms=2147483647
request.timeout.ms=7000
heartbeat.interval.ms=1000
socket.connection.setup.timeout.ms=1000
reconnect.backoff.max.ms=500
";
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The running producer and consumers.
pub struct KafkaClients {
    producer: JavaProgram,
    consumers: Vec<JavaProgram>,
    events: Arc<Mutex<Events>>,
}

/// Number of records reported by the programs.
#[derive(Debug, Clone, Copy, Default)]
pub struct KafkaStats {
    /// Records acknowledged to the producer.
    pub acknowledged: usize,
    /// Distinct records received by the group.
    pub received: usize,
}

impl KafkaClients {
    /// Creates the topic and starts the programs. `servers` contains the addresses of the nodes' Kafka
    /// listeners. `login` contains the login properties for the programs, and is empty in a run without TLS.
    ///
    /// # Errors
    /// Returns an error if the topic cannot be created or a program cannot be started.
    pub async fn start(
        jars: &Path,
        directory: &Path,
        servers: &str,
        login: &str,
        client: &Client,
        within: Duration,
    ) -> Result<Self, TestError> {
        topics::create(client, &TOPIC, within).await?;
        let events = Arc::new(Mutex::new(Events::default()));
        let program = |name: &str, class: &str, config: &str, arguments: &[&str]| {
            let config_file = directory.join(format!("{name}.properties"));
            let written = std::fs::write(&config_file, format!("{login}{config}"));
            written.map_err(TestError::io("writing a Kafka client's settings"))?;
            let mut all = vec!["--bootstrap-server", servers, "--topic", TOPIC.name];
            all.extend(arguments);
            JavaProgram::start(jars, directory, name, class, &config_file, &all, &events)
        };
        let rate = RECORDS_PER_SECOND.to_string();
        let producer =
            program("kafka-producer", "VerifiableProducer", PRODUCER_CONFIG, &["--throughput", &rate])?;
        let session = SESSION_TIMEOUT_MS.to_string();
        let arguments = ["--group-id", GROUP, "--session-timeout", &session, "--verbose"];
        let consumers = (1..=CONSUMERS).map(|number| {
            let name = format!("kafka-consumer-{number}");
            program(&name, "VerifiableConsumer", CONSUMER_CONFIG, &arguments)
        });
        Ok(Self { producer, consumers: consumers.collect::<Result<_, _>>()?, events })
    }

    /// Stops the programs and checks what they reported. Adds each violation to the run's report.
    ///
    /// # Errors
    /// Returns an error if a program cannot be stopped or the topic cannot be read.
    pub async fn finish(
        mut self,
        client: &Client,
        state: &RunState,
        within: Duration,
    ) -> Result<KafkaStats, TestError> {
        if let Err(problem) = self.producer.stop(within).await? {
            state.add(Violation::NotHealed, problem);
        }
        let deadline = Instant::now() + within;
        while Instant::now() < deadline && !self.events.lock().is_received() {
            sleep(POLL_INTERVAL).await;
        }
        for consumer in &mut self.consumers {
            if let Err(problem) = consumer.stop(within).await? {
                state.add(Violation::NotHealed, problem);
            }
        }
        let stored = read_all(client, &TOPIC, within).await?;
        let events = self.events.lock();
        for (violation, what) in events.compare(&stored) {
            state.add(violation, format!("Kafka's clients: {what}"));
        }
        Ok(events.stats())
    }
}

/// Reads a topic from its start to its current end.
async fn read_all(
    client: &Client,
    topic: &Topic,
    within: Duration,
) -> Result<BTreeMap<Place, String>, TestError> {
    let partitions: Vec<_> = (0..topic.partitions).map(PartitionIndex).collect();
    let ends = client.admin().offsets(topic.name, &partitions, OffsetPlace::Latest).await?;
    let mut unread: BTreeSet<(PartitionIndex, Offset)> =
        partitions.into_iter().zip(ends).filter_map(|(partition, end)| Some((partition, end?))).collect();
    unread.retain(|(_, end)| *end > Offset::ZERO);
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = client.consumer(topic.name, &[], config).await?;
    let mut stored = BTreeMap::new();
    while !unread.is_empty() {
        let broken =
            || TestError::Broken(format!("{}: no more records, but the ends are {unread:?}", topic.name));
        let batch = timeout(within, consumer.next_batch()).await.map_err(|_| broken())??.ok_or_else(broken)?;
        for record in &batch.records {
            let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned();
            stored.insert(Place { partition: batch.partition.0, offset: record.offset.0 }, value);
        }
        unread.retain(|(partition, end)| *partition != batch.partition || batch.next_offset < *end);
    }
    Ok(stored)
}
