//! Sets and deletes the keys of a compacted topic, moves its leader, and reads it again and again. The caller supplies the
//! faults and the pauses. All randomness comes from the seed, and all time from tokio.

use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::v1::{CreateTopicRequest, OffsetPlace, TransferLeaderRequest};
use highwater_client::{
    Client, ClientError, Compression, ConsumerConfig, Producer, ProducerConfig, ProducerRecord, StartPosition,
};
use highwater_histories::{TableHistory, TableRecord};
use highwater_types::{Offset, PartitionIndex};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep, timeout};

/// Begins the values that must be in no file after [`TableLoad::finish`].
pub const SECRET: &str = "S3cr!T-vaLue";
const SECRET_KEY: u64 = 0;
const TOPIC: &str = "table";
const PARTITION: PartitionIndex = PartitionIndex(0);
/// So short that a replica can miss the whole life of a tombstone during one fault.
const TOMBSTONE_LIFE: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// A broken promise, with its description.
pub type Broken = (Violation, String);

/// The only client of the topic.
pub struct TableLoad {
    client: Client,
    producer: Producer,
    random: SmallRng,
    history: TableHistory,
    /// Grows, so that many keys are never written again.
    keys: u64,
    /// What an earlier read has returned, and when it began.
    paused: Option<(Instant, Vec<TableRecord>)>,
    /// What [`TableLoad::finish`] waits for.
    obstacle: String,
}

/// Creates the topic. Tries until it exists.
pub async fn create_topic(client: &Client) {
    let (life, any_time) = (TOMBSTONE_LIFE.as_millis().to_string(), i64::MAX.to_string());
    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "8192"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("delete.retention.ms", &life),
        ("message.timestamp.after.max.ms", &any_time),
    ];
    let (name, configs) =
        (TOPIC.to_owned(), settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
    let request =
        CreateTopicRequest { name, partitions: 1, replication_factor: 3, configs, ..Default::default() };
    while call(client.admin().describe_topic(TOPIC, false)).await.is_err() {
        let _ = call(client.admin().create_topic(request.clone())).await;
        sleep(RETRY_INTERVAL).await;
    }
}

impl TableLoad {
    /// The seed also chooses the codec.
    pub fn new(client: Client, seed: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let compression = Compression::ALL[random.random_range(0..Compression::ALL.len())];
        let producer = client.producer(ProducerConfig { compression, ..ProducerConfig::default() });
        let (producer, history) = (producer.expect("the settings are valid"), TableHistory::default());
        Self { client, producer, random, history, keys: 0, paused: None, obstacle: String::new() }
    }

    /// Writes a batch, and sometimes does more. A clock that jumps shortens the life of tombstones, so a reader pauses only
    /// if `has_right_clocks`.
    ///
    /// # Errors
    /// Returns the first broken promise.
    pub async fn step(&mut self, has_right_clocks: bool) -> Result<(), Broken> {
        self.keys = (self.keys + 1).min(1000);
        let writes = (0..self.random.random_range(1..8)).map(|_| self.draw()).collect();
        self.write(writes).await;
        match self.random.random_range(0..30) {
            0 => drop(call(self.client.admin().compact_partition(TOPIC, PARTITION)).await),
            1 => {
                let node = self.random.random_range(1..=3);
                let _ = timeout(TOMBSTONE_LIFE, self.lead_from(node)).await;
            }
            2..12 => {
                let paused = self
                    .paused
                    .take()
                    .filter(|(began, _)| has_right_clocks && began.elapsed() < TOMBSTONE_LIFE);
                let (began, mut records) = paused.unwrap_or_else(|| (Instant::now(), Vec::new()));
                let earlier = records.len();
                let read = timeout(TOMBSTONE_LIFE, self.read_on(&mut records)).await;
                if matches!(read, Ok(Ok(()))) && began.elapsed() < TOMBSTONE_LIFE {
                    self.history.read(&records, earlier)?;
                    self.paused = (earlier == 0).then_some((began, records));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Deletes the secret, waits until all replicas have erased it, and reads each one that is allowed to lead. Returns the
    /// number of keys whose tombstones were seen to be dropped. Only the node `absent` may be down.
    ///
    /// # Errors
    /// Returns the first broken promise.
    pub async fn finish(mut self, within: Duration, absent: Option<u64>) -> Result<usize, Broken> {
        let checked = timeout(within, self.erase_and_read(absent)).await;
        checked.map_err(|_| (Violation::NotHealed, format!("{TOPIC}: {}", self.obstacle)))??;
        Ok(self.history.dropped_tombstones())
    }

    async fn erase_and_read(&mut self, absent: Option<u64>) -> Result<(), Broken> {
        self.obstacle = "no record is acknowledged".to_owned();
        while !self.write(vec![(SECRET_KEY, None)]).await {
            sleep(RETRY_INTERVAL).await;
        }
        let replicas = loop {
            match self.erase(absent).await {
                Ok(replicas) => break replicas,
                Err(obstacle) => self.obstacle = obstacle,
            }
            sleep(RETRY_INTERVAL).await;
        };
        for node in replicas {
            self.lead_from(node).await;
            let mut records = Vec::new();
            while let Err(obstacle) = call(self.read_on(&mut records)).await {
                self.obstacle = obstacle;
                sleep(RETRY_INTERVAL).await;
            }
            self.history.read(&records, 0)?;
        }
        Ok(())
    }

    fn draw(&mut self) -> (u64, Option<Vec<u8>>) {
        let key =
            if self.random.random_ratio(1, 10) { SECRET_KEY } else { self.random.random_range(1..=self.keys) };
        let mut value = Vec::from(if key == SECRET_KEY { SECRET } else { "" });
        value.extend((0..200).map(|_| self.random.random_range(b'a'..=b'd')));
        (key, self.random.random_ratio(2, 3).then_some(value))
    }

    /// Returns whether all records were acknowledged.
    async fn write(&mut self, writes: Vec<(u64, Option<Vec<u8>>)>) -> bool {
        let (mut deliveries, mut is_acknowledged) = (Vec::new(), true);
        for (key, value) in &writes {
            let record = ProducerRecord {
                value: value.clone().map(Into::into),
                ..ProducerRecord::tombstone(key.to_string())
            };
            deliveries.push(self.producer.send(TOPIC, record).await);
        }
        for ((key, value), delivery) in writes.into_iter().zip(deliveries) {
            let offset = async { delivery?.await }.await.ok().map(|delivered| delivered.offset);
            is_acknowledged &= offset.is_some();
            self.history.written(key, value, offset);
        }
        is_acknowledged
    }

    /// Appends the rest of the log to `records`.
    async fn read_on(&self, records: &mut Vec<TableRecord>) -> Result<(), ClientError> {
        let start =
            records.last().map_or(StartPosition::Earliest, |last| StartPosition::Offset(last.offset.next()));
        let ends = self.client.admin().offsets(TOPIC, &[PARTITION], OffsetPlace::Latest).await?;
        let end = ends[0].unwrap_or(Offset::ZERO);
        let mut consumer = self.client.consumer(TOPIC, &[], ConsumerConfig::starting_at(start)).await?;
        loop {
            let batch = consumer.next_batch().await?.ok_or(ClientError::Closed)?;
            records.extend(batch.records.iter().map(|record| {
                TableRecord {
                    offset: record.offset,
                    key: String::from_utf8_lossy(record.key.as_deref().unwrap_or_default())
                        .parse()
                        .unwrap_or(u64::MAX),
                    value: record.value.as_deref().map(Vec::from),
                }
            }));
            if batch.next_offset >= end.max(batch.high_watermark) {
                return Ok(());
            }
        }
    }

    async fn lead_from(&self, to_node_id: u64) {
        let request = TransferLeaderRequest { topic: TOPIC.to_owned(), to_node_id, ..Default::default() };
        let _ = call(self.client.admin().transfer_leader(request)).await;
    }

    /// Returns the nodes of the replicas, once they have erased.
    async fn erase(&self, absent: Option<u64>) -> Result<Vec<u64>, String> {
        let below = call(self.client.admin().compact_partition(TOPIC, PARTITION)).await?;
        let mut replicas = call(self.client.admin().describe_compaction(TOPIC, PARTITION)).await?.replicas;
        replicas.retain(|replica| replica.is_reachable || Some(replica.node_id) != absent);
        match replicas.iter().find(|replica| replica.erased_below_offset < below.0) {
            Some(behind) => Err(format!("not erased below {below}: {behind:?}")),
            None => Ok(replicas.iter().map(|replica| replica.node_id).collect()),
        }
    }
}

async fn call<T>(request: impl Future<Output = Result<T, ClientError>>) -> Result<T, String> {
    timeout(CALL_TIMEOUT, request).await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}
