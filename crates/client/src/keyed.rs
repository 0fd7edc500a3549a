//! Single keys of a topic with `keyed=true`: their records, and writes that need them to be unchanged.

mod call;
mod erase;
mod watch;
mod write;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_records::{Record, partition_for_key};
use highwater_types::{Offset, PartitionIndex};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::config::bound;
use crate::consumer::StartPosition;
use crate::error::ClientError;
use crate::topic::TopicMetadata;

use watch::Wanted;

pub use erase::ErasedKey;
pub use watch::{KeyPage, KeyWatch};

/// Treats each key of a topic as a stream of its own. Cheap to clone, and any number of tasks can use it at once.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # use highwater_client::{Client, ClientError, NewTopic, Offset, ProducerRecord};
/// # let node = highwater_server::EmbeddedNode::in_memory().await?;
/// # let client = Client::in_process(node.dial())?;
/// client.admin().create_topic(NewTopic::new("seats").config("keyed", "true")).await?;
/// let seats = client.keyed_topic("seats").await?;
///
/// seats.write_if_unchanged(Offset::ZERO, [ProducerRecord::key_value("12A", "ada")]).await?;
/// let second = seats.write_if_unchanged(Offset::ZERO, [ProducerRecord::key_value("12A", "bo")]).await;
/// assert!(matches!(second, Err(ClientError::Conflict { .. })));
/// assert_eq!(seats.latest("12A").await?.value(), Some(&"ada".into()));
/// # node.shutdown().await?;
/// # Ok(())
/// # }
/// ```
///
/// Calls go to the leader of the key's partition. They are retried through restarts and elections, for the time of
/// [`KeyedTopic::retry_for`]. Producers, consumers and groups use the topic like any other.
#[derive(Debug, Clone)]
pub struct KeyedTopic {
    shared: Arc<Shared>,
    retry_for: Duration,
}

#[derive(Debug)]
struct Shared {
    cluster: Arc<Cluster>,
    topic: TopicMetadata,
    /// Writers' tokens that no call uses. There are at most as many as writes have run at the same time.
    tokens: Mutex<Vec<String>>,
    leaders_refreshed_at: Mutex<Instant>,
}

/// The records of a key, including all that were acknowledged before the call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyHistory {
    /// Oldest first.
    pub records: Vec<Record>,
    /// The key has no further record below this offset.
    pub next_offset: Offset,
    /// Pass it to [`KeyedTopic::append`].
    pub version: KeyVersion,
}

/// What a read has seen of a key. Unlike an offset, it also notices that a restore has lost those records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyVersion {
    next_offset: Offset,
    cursor: String,
}

/// The newest record of a key, among all that were acknowledged before the call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LatestRecord {
    /// `None` if the key has no record. It can be a tombstone.
    pub record: Option<Record>,
    /// The key has no newer record below this offset.
    pub next_offset: Offset,
    /// Pass it to [`KeyedTopic::append`].
    pub version: KeyVersion,
}

impl LatestRecord {
    /// Returns the key's value, or `None` if it has no record or was deleted.
    pub fn value(&self) -> Option<&Bytes> {
        self.record.as_ref()?.value.as_ref()
    }
}

impl KeyedTopic {
    pub(crate) fn new(cluster: Arc<Cluster>, topic: TopicMetadata) -> Self {
        let (retry_for, leaders_refreshed_at) = (cluster.config.request_timeout, Mutex::new(Instant::now()));
        Self {
            shared: Arc::new(Shared { cluster, topic, tokens: Mutex::default(), leaders_refreshed_at }),
            retry_for,
        }
    }

    /// Sets how long a call retries, or waits for an open transaction. Defaults to
    /// [`ClientConfig::request_timeout`](crate::ClientConfig::request_timeout).
    #[must_use]
    pub fn retry_for(mut self, time: Duration) -> Self {
        self.retry_for = time;
        bound([&mut self.retry_for]);
        self
    }

    /// Returns the partition that has all records of a key.
    pub fn partition(&self, key: impl AsRef<[u8]>) -> PartitionIndex {
        partition_for_key(key.as_ref(), self.shared.topic.partitions)
    }

    /// Reads all records of a key since its last erasure into memory. If an open transaction holds some of them back,
    /// waits until it ends. Cancel-safe.
    ///
    /// # Errors
    /// Returns [`ClientError::HeldBack`] if the transaction does not end in time, or another error if the topic is not
    /// keyed or the partition stays unavailable.
    pub async fn history(&self, key: impl AsRef<[u8]>) -> Result<KeyHistory, ClientError> {
        let mut history = self.read_to_end(key.as_ref(), Wanted::From(StartPosition::Earliest)).await?;
        if let Some(last) = history.records.iter().rposition(Record::is_erasure) {
            history.records.drain(..=last);
        }
        Ok(history)
    }

    /// Like [`KeyedTopic::history`], for the records from an offset on, such as the `next_offset` of an earlier read.
    /// If the key was erased since, they include a tombstone for which [`Record::is_erasure`] is true.
    ///
    /// # Errors
    /// Also returns `OFFSET_OUT_OF_RANGE` if the partition does not have this offset, because records may then be
    /// missing.
    pub async fn history_since(&self, key: impl AsRef<[u8]>, since: Offset) -> Result<KeyHistory, ClientError> {
        self.read_to_end(key.as_ref(), Wanted::From(StartPosition::Offset(since))).await
    }

    /// Like [`KeyedTopic::history`], for the newest record alone.
    ///
    /// # Errors
    /// Returns the same errors as [`KeyedTopic::history`].
    pub async fn latest(&self, key: impl AsRef<[u8]>) -> Result<LatestRecord, ClientError> {
        let KeyHistory { mut records, next_offset, version } =
            self.read_to_end(key.as_ref(), Wanted::Latest).await?;
        Ok(LatestRecord { record: records.pop(), next_offset, version })
    }

    /// Follows a key from a position on, and misses none of its records. Cancel-safe.
    ///
    /// # Errors
    /// Returns the same errors as [`KeyWatch::next_page`].
    pub async fn watch(&self, key: impl AsRef<[u8]>, start: StartPosition) -> Result<KeyWatch, ClientError> {
        KeyWatch::start(self.clone(), key.as_ref(), Wanted::From(start)).await
    }

    /// Follows the value of a key: first its newest record, and then the newest one after each change. Records that are
    /// replaced before they are read are skipped. Cancel-safe.
    ///
    /// # Errors
    /// Returns the same errors as [`KeyWatch::next_page`].
    pub async fn watch_latest(&self, key: impl AsRef<[u8]>) -> Result<KeyWatch, ClientError> {
        KeyWatch::start(self.clone(), key.as_ref(), Wanted::Latest).await
    }

    async fn read_to_end(&self, key: &[u8], wanted: Wanted) -> Result<KeyHistory, ClientError> {
        let mut watch = KeyWatch::start(self.clone(), key, wanted).await?;
        let (mut records, mut held_since) = (Vec::new(), None);
        loop {
            let page = watch.next_page().await?;
            records.extend(page.records);
            if page.is_at_end && page.held_back == 0 {
                let version = KeyVersion { next_offset: page.next_offset, cursor: watch.into_cursor() };
                return Ok(KeyHistory { records, next_offset: page.next_offset, version });
            }
            if page.is_at_end && held_since.get_or_insert_with(Instant::now).elapsed() >= self.retry_for {
                let topic = self.shared.topic.name.to_string();
                return Err(ClientError::HeldBack { topic, partition: self.partition(key).0 });
            }
        }
    }
}
