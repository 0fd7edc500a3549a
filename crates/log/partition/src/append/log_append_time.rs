//! Decides whether a batch keeps its producer's timestamps (`message.timestamp.type`).

use highwater_records::Batch;
use highwater_types::{TimestampMs, TimestampType, TopicConfig};

use super::appender::Appender;
use crate::replica::Replica;

impl<R: Replica> Appender<R> {
    /// Replaces the producer's timestamps with the current time if the topic uses `LogAppendTime`.
    pub(super) fn put_log_time(&self, batch: Batch, config: &TopicConfig) -> (Batch, Option<TimestampMs>) {
        match config.message_timestamp_type {
            TimestampType::CreateTime => (batch, None),
            TimestampType::LogAppendTime => {
                let now = self.partition.clock.latest();
                (batch.with_log_append_time(now), Some(now))
            }
        }
    }
}
