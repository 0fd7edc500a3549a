//! Writes records if their key is unchanged. A token lets the partition recognize a retry, which would otherwise
//! conflict with its own records.
//!
//! Invariant: a token serves one call at a time, and a refused one is used again only if no request with it can still
//! arrive.

use std::time::Duration;

use highwater_proto::v1::{self, ErrorDetail, InitWriterRequest, NewRecord, WriteRequest};
use highwater_types::{ErrorCode, Offset, PartitionIndex, TimestampMs};

use super::KeyedTopic;
use super::call::Called;
use crate::connections::Server;
use crate::error::ClientError;
use crate::keyed::KeyVersion;
use crate::producer::{Delivered, ProducerRecord};

impl KeyedTopic {
    /// Writes all of these records, unless their key has changed since the read on which your decision rests. Otherwise
    /// like [`KeyedTopic::write_if_unchanged`].
    ///
    /// # Errors
    /// Also returns [`ClientError::Conflict`] if the log has lost records since that read, as in a restore.
    pub async fn append(
        &self,
        read: &KeyVersion,
        records: impl IntoIterator<Item = ProducerRecord>,
    ) -> Result<Delivered, ClientError> {
        self.write(read.next_offset, read.cursor.clone(), records).await
    }

    /// Writes all of these records, unless their key has a record at or after the offset `since`. Pass [`Offset::ZERO`]
    /// if the key must be new. Returns the place of the last record once all are durable. The offset after it is the
    /// `since` for a further write. After a read, prefer [`KeyedTopic::append`], because a restore reuses offsets.
    ///
    /// Retries never write a record twice. Not cancel-safe: if the future is dropped, the records may still be written.
    ///
    /// # Errors
    /// Returns [`ClientError::Conflict`] if the key has changed, and `INVALID_REQUEST` unless there are records and all
    /// have the same key. After any error, [`ClientError::is_outcome_unknown`] tells whether they may have been
    /// written.
    pub async fn write_if_unchanged(
        &self,
        since: Offset,
        records: impl IntoIterator<Item = ProducerRecord>,
    ) -> Result<Delivered, ClientError> {
        self.write(since, String::new(), records).await
    }

    async fn write(
        &self,
        since: Offset,
        cursor: String,
        records: impl IntoIterator<Item = ProducerRecord>,
    ) -> Result<Delivered, ClientError> {
        let now = self.shared.cluster.config.clock.now();
        let records =
            records.into_iter().map(|record| new_record(record, now)).collect::<Result<Vec<_>, _>>()?;
        let key = records.first().and_then(|first| first.key.as_ref());
        let Some(key) = key.filter(|key| records.iter().all(|record| record.key.as_ref() == Some(key))) else {
            return Err(invalid(
                "a conditional write needs at least one record, and all must have the same key",
            ));
        };
        let partition = self.partition(key);
        let request = WriteRequest {
            topic: self.shared.topic.name.to_string(),
            records,
            token: self.take_token(partition).await?,
            expected_offset: Some(since.0),
            per_key: true,
            cursor,
            ..WriteRequest::default()
        };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.records().write(request).await }
        };
        let Called { result, is_in_doubt } = self.call(partition, Duration::ZERO, call).await;
        match result {
            Ok(written) => {
                self.shared.tokens.lock().push(written.token);
                let last = written.partitions.last().zip(written.offsets.last());
                let (partition, offset) =
                    last.ok_or_else(|| self.shared.cluster.protocol("a write without offsets"))?;
                Ok(Delivered { partition: PartitionIndex(*partition), offset: Offset(*offset) })
            }
            // The partition looks for an earlier attempt before it checks the condition.
            Err(ClientError::Api(detail)) if detail.error_code() == Some(ErrorCode::OffsetMismatch) => {
                self.shared.tokens.lock().extend((!is_in_doubt).then_some(request.token));
                Err(ClientError::Conflict { since, detail })
            }
            Err(error) if error.is_retriable() => {
                Err(ClientError::delivery_timeout(self.retry_for, is_in_doubt, Some(error)))
            }
            Err(ClientError::Api(detail)) if is_in_doubt => Err(ClientError::OutcomeUnknown(detail)),
            Err(error) if is_in_doubt => Err(ClientError::delivery_timeout(self.retry_for, true, Some(error))),
            Err(error) => Err(error),
        }
    }

    async fn take_token(&self, partition: PartitionIndex) -> Result<String, ClientError> {
        if let Some(token) = self.shared.tokens.lock().pop() {
            return Ok(token);
        }
        let call = |server: Server| {
            let request = InitWriterRequest { topic: self.shared.topic.name.to_string() };
            async move { server.records().init_writer(request).await }
        };
        match self.call(partition, Duration::ZERO, call).await.result {
            Ok(writer) => Ok(writer.token),
            Err(error) if error.is_retriable() => {
                Err(ClientError::delivery_timeout(self.retry_for, false, Some(error)))
            }
            Err(error) => Err(error),
        }
    }
}

fn new_record(record: ProducerRecord, now: TimestampMs) -> Result<NewRecord, ClientError> {
    let headers = record.headers.into_iter().map(|header| {
        let key =
            String::from_utf8(header.key.into()).map_err(|_| invalid("the name of a header must be UTF-8"))?;
        Ok(v1::Header { key, value: header.value })
    });
    Ok(NewRecord {
        key: record.key,
        value: record.value,
        headers: headers.collect::<Result<_, ClientError>>()?,
        timestamp_ms: Some(record.timestamp.unwrap_or(now).0),
        partition: record.partition.map(|partition| partition.0),
    })
}

fn invalid(message: &str) -> ClientError {
    ErrorDetail::new(ErrorCode::InvalidRequest, message).into()
}
