//! Reads the keys of an ordered queue's unfinished messages for its coordinator, on the coordinator's node.
//!
//! Never guesses a key: while a message cannot be read, all later ones wait, because any of them may have the same key.

use std::convert::Infallible;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{KeyHash, ShareRank, key_reader_member};
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_records::Record;
use highwater_routing::OrderBy;
use highwater_types::{ErrorCode, Offset};
use tokio::time::sleep;

use super::key_of;
use crate::offset_gaps::MEASURED_OFFSETS_MAX;
use crate::record_source::Source;
use crate::{QueueEngine, QueueTopic, stored};

/// Number of fetches for one report. Its answer waits for the coordinator's writes, so with one fetch, fast consumers
/// would wait for keys.
const FETCHES_MAX: usize = 4;

/// Reports keys whenever the coordinator needs some, until the future is dropped.
pub(crate) async fn read_keys(
    engine: QueueEngine,
    topic: QueueTopic,
    group: GroupName,
    order_by: OrderBy,
) -> Infallible {
    let shared = &engine.0;
    let source =
        Source::new(Arc::clone(&shared.broker), shared.forwarding.clone(), topic, shared.memory.clone());
    let reader = KeyReader { engine, source, group, order_by };
    loop {
        let Err(error) = reader.follow().await;
        tracing::debug!(queue = %reader.group, %error, "messages wait until their keys can be read");
        sleep(RETRY_INTERVAL).await;
    }
}

struct KeyReader {
    engine: QueueEngine,
    source: Source,
    group: GroupName,
    order_by: OrderBy,
}

impl KeyReader {
    async fn follow(&self) -> Result<Infallible, BrokerError> {
        let (group, groups) = (&self.group, self.source.broker.groups());
        let mut next = None;
        loop {
            let woken = groups.wait_for_upkeep(group, key_reader_member()).await?;
            let log = self.engine.find_ends(&self.source.queue).await?;
            let first = next.unwrap_or(log.end);
            let keys = if first < log.start {
                vec![self.read_straggler(first).await?]
            } else {
                self.read(first, log.end).await?
            };
            let end = first.plus(keys.len() as i64);
            let request = ShareRank { group: group.clone(), log, first, priorities: Vec::new(), keys };
            let needed =
                self.engine.0.calls.with_logs(group, &[log], move || groups.rank(request.clone())).await?;
            match needed {
                None => woken.woken().await,
                // A new leader may not serve the message yet.
                Some(_) if needed == next => sleep(RETRY_INTERVAL).await,
                Some(_) => {}
            }
            // Usually, the coordinator continues there. Otherwise, it ignores these keys, and says what it needs.
            next = needed.or(Some(end));
        }
    }

    /// Returns one entry for each offset from `first` on, but not always up to `end`. A gap has no key.
    async fn read(&self, first: Offset, end: Offset) -> Result<Vec<Option<KeyHash>>, BrokerError> {
        let (end, mut next, mut keys) = (end.min(first.plus(MEASURED_OFFSETS_MAX as i64)), first, Vec::new());
        let place = |offset: Offset| offset.0.abs_diff(first.0) as usize;
        for _ in 0..FETCHES_MAX {
            if next >= end {
                break;
            }
            let read = self.source.read(next, Duration::ZERO).await?;
            next = read.next.clamp(next, end);
            keys.resize(place(next), None);
            for record in read.records.iter().filter(|record| (first..next).contains(&record.offset)) {
                keys[place(record.offset)] = self.hash(record);
            }
        }
        Ok(keys)
    }

    async fn read_straggler(&self, offset: Offset) -> Result<Option<KeyHash>, BrokerError> {
        let (calls, queue) = (&self.engine.0.calls, &self.source.queue);
        if let Some(record) = queue.read_straggler(calls, offset).await? {
            return Ok(self.hash(&stored(record)));
        }
        let unfinished = calls.unfinished(&self.group, queue.partition_id(), offset..offset.next()).await?;
        if unfinished.contains(offset) && unfinished.copy_of(offset).is_none() {
            let message = format!("message {offset} was deleted, but a consumer may still be processing it");
            return Err(BrokerError::new(ErrorCode::OffsetOutOfRange, message));
        }
        // It is finished, or its copy is lost for good.
        Ok(None)
    }

    /// Hashes never leave this process, so they may differ between versions.
    fn hash(&self, record: &Record) -> Option<KeyHash> {
        let mut hasher = DefaultHasher::new();
        hasher.write(&key_of(&self.order_by, record)?);
        Some(KeyHash(hasher.finish()))
    }
}
