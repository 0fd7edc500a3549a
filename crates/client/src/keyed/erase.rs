//! Erases a key. Each attempt has a condition, so that one which a paused node delivers late erases no newer record.

use std::time::Duration;

use bytes::Bytes;
use highwater_proto::v1::EraseKeyRequest;
use highwater_types::{ErrorCode, Offset, PartitionIndex};
use tokio::time::Instant;

use super::KeyedTopic;
use crate::connections::Server;
use crate::error::ClientError;

/// The result of [`KeyedTopic::erase`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ErasedKey {
    /// The partition of the key.
    pub partition: PartitionIndex,
    /// The offset of the tombstone, or `None` if the partition has never had the key.
    pub offset: Option<Offset>,
    /// Whether the key had a committed record since its last erasure.
    pub had_records: bool,
}

impl KeyedTopic {
    /// Erases all records of a key, and leaves a tombstone for its watchers and for consumers. The key's history is empty
    /// on return. The replicas and the bucket then remove the records on their own, and
    /// [`Admin::describe_compaction`](crate::Admin::describe_compaction) shows their progress.
    ///
    /// May be repeated. If the future is dropped, the key may still be erased.
    ///
    /// # Errors
    /// Returns the errors of [`KeyedTopic::history`], or [`ClientError::Conflict`] if the key keeps changing.
    pub async fn erase(&self, key: impl AsRef<[u8]>) -> Result<ErasedKey, ClientError> {
        let (key, deadline) = (Bytes::copy_from_slice(key.as_ref()), Instant::now() + self.retry_for);
        let partition = self.partition(&key);
        loop {
            let latest = self.latest(&key).await?;
            let (since, had_records) = (latest.next_offset, latest.record.is_some_and(|it| !it.is_erasure()));
            let call = |server: Server| {
                let request = EraseKeyRequest {
                    topic: self.shared.topic.name.to_string(),
                    topic_id: String::new(),
                    key: Some(key.clone()),
                    expected_offset: Some(since.0),
                };
                async move { server.admin().erase_key(request).await }
            };
            match self.call(partition, Duration::ZERO, call).await.result {
                Ok(erased) => {
                    return Ok(ErasedKey { partition, offset: erased.offset.map(Offset), had_records });
                }
                Err(ClientError::Api(detail)) if detail.error_code() == Some(ErrorCode::OffsetMismatch) => {
                    if Instant::now() >= deadline {
                        return Err(ClientError::Conflict { since, detail });
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }
}
