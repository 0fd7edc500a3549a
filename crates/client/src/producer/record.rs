//! The records that a producer accepts, and the deliveries that it returns.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use highwater_records::Header;
use highwater_types::{Offset, PartitionIndex, TimestampMs};

use crate::error::ClientError;
use crate::producer::outcome::Awaited;

/// A record to send.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerRecord {
    /// Key of the record. Determines the partition unless `partition` is set.
    pub key: Option<Bytes>,
    /// Value of the record, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// Headers, in order.
    pub headers: Vec<Header>,
    /// Timestamp of the record. Defaults to the current time.
    pub timestamp: Option<TimestampMs>,
    /// Partition for the record. Takes precedence over the key.
    pub partition: Option<PartitionIndex>,
}

impl ProducerRecord {
    /// Creates a record with a value and no key.
    pub fn value(value: impl Into<Bytes>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    /// Creates a record without a value, which deletes its key from a compacted topic.
    pub fn tombstone(key: impl Into<Bytes>) -> Self {
        Self { key: Some(key.into()), ..Self::default() }
    }

    /// Creates a record with a key and a value.
    pub fn key_value(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { key: Some(key.into()), ..Self::value(value) }
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        self.headers.push(Header::new(key, Some(value.into())));
        self
    }
}

/// Location of an acknowledged record. The record is now as durable as the topic's settings require.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivered {
    /// The partition.
    pub partition: PartitionIndex,
    /// Offset of the record in the partition.
    pub offset: Offset,
}

/// Future that resolves to the outcome of a sent record. If it is dropped, the record is still sent, and
/// [`crate::Producer::flush`] reports any failure.
#[derive(Debug)]
pub struct Delivery {
    pub(crate) partition: PartitionIndex,
    pub(crate) outcome: Awaited,
}

impl Delivery {
    /// Returns the record's partition. Records in the same partition are acknowledged in order.
    pub fn partition(&self) -> PartitionIndex {
        self.partition
    }

    /// Waits for the record to be acknowledged or to fail. Equivalent to awaiting the delivery itself. If the
    /// future is dropped, the record is still sent.
    ///
    /// # Errors
    /// Returns an error if the record was not delivered. [`ClientError::is_outcome_unknown`] reports whether
    /// it may have been appended anyway.
    pub async fn wait(self) -> Result<Delivered, ClientError> {
        self.await
    }
}

impl Future for Delivery {
    type Output = Result<Delivered, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let offset = ready!(Pin::new(&mut self.outcome).poll(context))?;
        Poll::Ready(Ok(Delivered { partition: self.partition, offset }))
    }
}
