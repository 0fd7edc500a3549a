//! Producer configuration.

use std::sync::Arc;
use std::time::Duration;

use highwater_records::Compression;
use highwater_types::limits::BATCH_BYTES_MAX;

use crate::config::{bound, require_positive};
use crate::error::ClientError;
use crate::producer::key_partitioner::{KeyPartitioner, Partitioner};

/// Configuration of a [`crate::Producer`].
#[derive(Debug, Clone)]
pub struct ProducerConfig {
    /// Size in bytes (before compression) at which a batch is sent. Capped by the topic's
    /// `max.message.bytes`, and by a quarter of `buffer_bytes`. A single record may be larger.
    pub batch_bytes: usize,
    /// How long a batch waits for more records before it is sent. It waits longer only while its partition
    /// has the maximum number of batches in flight.
    pub linger: Duration,
    /// Maximum time from [`crate::Producer::send`] to acknowledgement, including retries and reconnects. Also
    /// limits the time that `send` waits for buffer space and metadata.
    pub delivery_timeout: Duration,
    /// Maximum total size in bytes of unacknowledged records. When the buffer is full,
    /// [`crate::Producer::send`] waits and [`crate::Producer::try_send`] returns an error.
    pub buffer_bytes: usize,
    /// Whether batches carry a producer id and sequence number, which prevent retries from duplicating or
    /// reordering records.
    pub idempotence: bool,
    /// Compression codec for batches.
    pub compression: Compression,
    /// Chooses the partition for records that do not specify one.
    pub partitioner: Arc<dyn Partitioner>,
    /// Maximum age of a topic's cached metadata, such as its number of partitions.
    pub metadata_age_max: Duration,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            // A partition has at most five batches in flight, so smaller ones would limit its rate.
            batch_bytes: 1_000_000,
            linger: Duration::from_millis(5),
            delivery_timeout: Duration::from_secs(120),
            buffer_bytes: 32 << 20,
            idempotence: true,
            compression: Compression::None,
            partitioner: Arc::new(KeyPartitioner),
            metadata_age_max: Duration::from_secs(300),
        }
    }
}

impl ProducerConfig {
    pub(crate) fn bounded(mut self) -> Self {
        bound([&mut self.linger, &mut self.delivery_timeout]);
        self
    }

    pub(crate) fn check(&self) -> Result<(), ClientError> {
        require_positive([
            ("batch_bytes", self.batch_bytes as u128),
            ("buffer_bytes", self.buffer_bytes as u128),
        ])
    }

    /// Returns the size at which a batch is full. The next ones need room in the buffer while it is in flight.
    pub(crate) fn fill_bytes(&self) -> usize {
        self.batch_bytes.min(self.buffer_bytes.div_ceil(4)).min(BATCH_BYTES_MAX)
    }
}
