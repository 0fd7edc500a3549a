//! The reader's background task. Reads each partition from its leader over a few `Subscribe` streams, and
//! passes the pushed data on to the consumer. Grants the nodes new credit as the consumer consumes the data.
//! After a connection failure or leader change, each partition continues from its next offset. If a node is
//! silent, the task checks whether the node's partitions have a new leader.
//!
//! A stream reads only the partitions it was opened for, so new partitions get a new stream. When partitions
//! are removed, the remaining ones move to a new stream. Otherwise, pushes for the removed partitions would use
//! up the credit of the remaining ones.
//!
//! Invariants:
//! - A partition's next offset advances past a push only after the push has been passed on to the consumer.
//!   Pushes are accepted only from the partition's current stream. No record is therefore lost or repeated when
//!   a stream breaks or a leader changes.
//! - The credit is bounded as described for [`FlowControl`].

mod open_streams;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_proto::v1::{ErrorDetail, SubscribePush, subscribe_response};
use highwater_types::{Backoff, Offset, PartitionIndex};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::consumer::StartPosition;
use crate::error::ClientError;
use crate::reader::cursor::{Cursor, Lost};
use crate::reader::flow_control::FlowControl;
use crate::reader::push_stream::{PushStream, StreamEvent, StreamId};
use crate::reader::read_set::{Changes, CursorId, ReadSet};
use crate::reader::{ReadError, ReadEvent, ReaderConfig};
use crate::topic::PartitionKey;

/// Maximum number of queued messages from nodes. Each stream can hold one more message outside the queue.
const EVENTS_MAX: usize = 16;
/// Signals that the reader was dropped.
struct Finished;

/// Background task of one reader.
pub(crate) struct Subscription {
    cluster: Arc<Cluster>,
    config: ReaderConfig,
    set: Arc<ReadSet>,
    /// Partitions being read.
    cursors: BTreeMap<CursorId, Cursor>,
    streams: BTreeMap<StreamId, PushStream>,
    flow: FlowControl,
    next_stream: u64,
    /// Sender side of `events`, cloned for each stream.
    sink: mpsc::Sender<StreamEvent>,
    events: mpsc::Receiver<StreamEvent>,
    changes: watch::Receiver<u64>,
    /// Value of `changes` when the leaders were last checked.
    changes_seen: u64,
    out: mpsc::Sender<ReadEvent>,
    backoff: Backoff,
    leader_backoff: Backoff,
    failing: Option<(Instant, ClientError)>,
}

impl Subscription {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        config: ReaderConfig,
        out: mpsc::Sender<ReadEvent>,
        set: Arc<ReadSet>,
    ) -> Self {
        let (sink, events) = mpsc::channel(EVENTS_MAX);
        Self {
            changes: cluster.changes(),
            changes_seen: 0,
            backoff: cluster.config.backoff(),
            leader_backoff: cluster.config.leader_backoff(),
            flow: FlowControl::new(config.credit_bytes),
            cluster,
            config,
            set,
            cursors: BTreeMap::new(),
            streams: BTreeMap::new(),
            next_stream: 0,
            sink,
            events,
            out,
            failing: None,
        }
    }

    /// Runs until the reader is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            let now = Instant::now();
            if let Some(error) = self.gives_up(now) {
                self.failing = None;
                self.set.set_last_error(None);
                let ids = self.cursors.keys().copied().collect();
                if self.end(ids, error).await.is_err() {
                    return;
                }
            }
            self.take_changes();
            if self.cursors.is_empty() && self.failing.take().is_some() {
                self.set.set_last_error(None);
            }
            self.follow_leaders();
            let due = self.start_streams(now);
            let refresh_at = self.watch_for_silence(now);
            let wake = due.into_iter().chain(refresh_at).min();
            self.flow.give_back(&self.cursors, &mut self.streams);
            let set = Arc::clone(&self.set);
            let step = tokio::select! {
                // `self` holds a sender, so the channel never closes.
                event = self.events.recv() => match event {
                    Some((id, event)) => self.on_event(id, event).await,
                    None => Err(Finished),
                },
                () = set.changed() => Ok(()),
                // The cluster outlives this task, so the channel never closes.
                _ = self.changes.changed() => Ok(()),
                () = tokio::time::sleep_until(wake.unwrap_or(now)), if wake.is_some() => Ok(()),
                () = self.out.closed() => Err(Finished),
            };
            if step.is_err() {
                return;
            }
        }
    }

    fn gives_up(&self, now: Instant) -> Option<ClientError> {
        let (since, error) = self.failing.as_ref()?;
        self.config.retry_for.filter(|retry_for| now - *since >= *retry_for).map(|_| error.clone())
    }

    /// Stops these cursors and reports the error to the consumer, after any records that have already been
    /// pushed for them.
    async fn end(&mut self, ids: Vec<CursorId>, error: ClientError) -> Result<(), Finished> {
        for id in &ids {
            self.forget(*id);
        }
        self.out.send(ReadEvent::Ended(ReadError { ids, error })).await.map_err(|_| Finished)
    }

    fn forget(&mut self, id: CursorId) -> Option<Cursor> {
        let cursor = self.cursors.remove(&id)?;
        self.flow.leave(id, &cursor);
        Some(cursor)
    }

    /// Applies the consumer's changes: added and removed partitions, and consumed bytes. A stream that loses a
    /// partition is replaced. Added partitions reduce every stream's share of the credit, so a stream that now
    /// holds more than its share is replaced too.
    fn take_changes(&mut self) {
        let Changes { added, removed, consumed } = self.set.take_changes();
        for (id, bytes) in consumed {
            match self.cursors.get_mut(&id) {
                Some(cursor) => cursor.unconsumed = cursor.unconsumed.saturating_sub(bytes),
                None => self.flow.left(id, bytes),
            }
        }
        let gone: Vec<_> = removed.into_iter().filter_map(|id| self.forget(id)?.stream).collect();
        let grows = !added.is_empty();
        for (id, (key, start, leader_epoch)) in added {
            let mut cursor = Cursor::new(key, start);
            cursor.leader_epoch = leader_epoch;
            self.cursors.insert(id, cursor);
        }
        let replaced: Vec<_> = if grows { self.with_too_much_credit().chain(gone).collect() } else { gone };
        for cursor in self.cursors.values_mut() {
            if cursor.stream.is_some_and(|stream| replaced.contains(&stream)) {
                cursor.reopen();
            }
        }
    }

    /// Returns the streams that hold more credit than their share. Shares shrink when partitions are added.
    pub(super) fn with_too_much_credit(&self) -> impl Iterator<Item = StreamId> {
        let share = |id| {
            let partitions = self.cursors.values().filter(|cursor| cursor.stream == Some(id)).count();
            self.flow.share(partitions, self.cursors.len())
        };
        let has_too_much = move |(id, stream): &(&StreamId, &PushStream)| {
            u64::try_from(stream.credit).is_ok_and(|credit| credit > share(**id))
        };
        self.streams.iter().filter(has_too_much).map(|(id, _)| *id)
    }

    async fn on_event(
        &mut self,
        id: StreamId,
        event: Result<subscribe_response::Message, ClientError>,
    ) -> Result<(), Finished> {
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        stream.silence.broken(Instant::now());
        let address = Arc::clone(&stream.address);
        match event {
            Ok(subscribe_response::Message::Push(push)) => self.on_push(id, &address, push).await,
            Ok(subscribe_response::Message::Error(detail)) if detail.partition.is_some() => {
                self.on_partition_error(id, &address, detail).await
            }
            Ok(subscribe_response::Message::Error(detail)) => self.on_lost(id, &address, detail.into()).await,
            Err(error) => self.on_lost(id, &address, error).await,
        }
    }

    async fn on_push(&mut self, id: StreamId, address: &Arc<str>, push: SubscribePush) -> Result<(), Finished> {
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        let charged = push.charged_bytes;
        stream.charge(charged);
        let asked = stream.asked.get(&PartitionIndex(push.partition)).copied();
        let next = push.data.as_ref().map(|data| Offset(data.next_offset));
        let Some((cursor_id, next)) = asked.zip(next) else {
            let what = "a push without data, or for a partition that was not requested";
            return self.break_protocol(id, address, what).await;
        };
        let Some(cursor) = self.cursors.get_mut(&cursor_id).filter(|cursor| cursor.stream == Some(id)) else {
            return Ok(());
        };
        let from = match cursor.position {
            StartPosition::Offset(from) => Some(from),
            _ => None,
        };
        if from.is_some_and(|from| next < from) {
            return self.break_protocol(id, address, "a push whose offset decreases").await;
        }
        let log_start = push.data.as_ref().map_or(Offset::ZERO, |data| Offset(data.log_start_offset));
        log_lost(cursor, log_start);
        cursor.leader_epoch = push.data.as_ref().and_then(|data| data.leader_epoch).or(cursor.leader_epoch);
        cursor.knows_end |= push.data.as_ref().is_some_and(|data| data.high_watermark_is_exact);
        let is_last = push.data.as_ref().is_some_and(|data| data.next_offset >= data.high_watermark);
        let event = ReadEvent::Push { id: cursor_id, from, push };
        self.out.send(event).await.map_err(|_| Finished)?;
        cursor.on_push(next, charged);
        if is_last && !cursor.knows_end {
            // A new leader pushes nothing when it has learned the end. The start of another stream reveals it.
            let now = Instant::now();
            cursor.stop(now, now + self.cluster.config.leader_retry, false);
        }
        self.backoff.reset();
        self.leader_backoff.reset();
        if self.failing.take().is_some() {
            self.set.set_last_error(None);
        }
        Ok(())
    }

    async fn on_partition_error(
        &mut self,
        id: StreamId,
        address: &Arc<str>,
        detail: ErrorDetail,
    ) -> Result<(), Finished> {
        let partition = PartitionIndex(detail.partition.unwrap_or_default());
        let asked = self.streams.get(&id).and_then(|stream| stream.asked.get(&partition)).copied();
        let cursor = asked.and_then(|asked| Some((asked, self.cursors.get_mut(&asked)?)));
        let Some((cursor_id, cursor)) = cursor.filter(|(_, cursor)| cursor.stream == Some(id)) else {
            return Ok(());
        };
        let now = Instant::now();
        let fallback = self.config.out_of_range.restart_position(detail.error_code());
        let error = ClientError::from(detail.clone());
        let key = cursor.key.clone();
        if let Some(fallback) = fallback {
            tracing::debug!(%error, "the offset to read does not exist; continuing as configured");
            cursor.restart(fallback);
        } else if self.is_permanent(&error) {
            return self.end(vec![cursor_id], error).await;
        }
        if error.is_unknown_topic() {
            self.cluster.connections.switch_from(address);
        }
        let waits_for_leader = error.waits_for_leader() || error.is_unknown_topic();
        let backoff = if waits_for_leader { &mut self.leader_backoff } else { &mut self.backoff };
        let retry_at = now + backoff.next_wait();
        self.stop(&[cursor_id], &error, retry_at, waits_for_leader);
        self.cluster.on_refusal(&key, address, &detail);
        Ok(())
    }

    /// Handles the end of a stream. Its partitions are retried together after a delay, or as soon as they have
    /// a new leader.
    async fn on_lost(&mut self, id: StreamId, address: &Arc<str>, error: ClientError) -> Result<(), Finished> {
        let theirs = self.cursors.iter().filter(|(_, cursor)| cursor.stream == Some(id));
        let theirs: Vec<_> = theirs.map(|(id, _)| *id).collect();
        if self.streams.remove(&id).is_some() && matches!(error, ClientError::Connection { .. }) {
            self.cluster.connections.mark_failed(address);
        } else if error.is_unknown_topic() {
            self.cluster.connections.switch_from(address);
        }
        if self.is_permanent(&error) {
            return if theirs.is_empty() { Ok(()) } else { self.end(theirs, error).await };
        }
        if !theirs.is_empty() {
            tracing::debug!(%address, %error, "subscription interrupted; will resume");
            let retry_at = Instant::now() + self.backoff.next_wait();
            self.stop(&theirs, &error, retry_at, true);
        }
        Ok(())
    }

    fn stop(&mut self, ids: &[CursorId], error: &ClientError, retry_at: Instant, needs_leader: bool) {
        let since = self.failing.as_ref().map_or_else(Instant::now, |(since, _)| *since);
        self.failing = Some((since, error.clone()));
        self.set.set_last_error(Some(error.clone()));
        for id in ids {
            if let Some(cursor) = self.cursors.get_mut(id) {
                cursor.stop(Instant::now(), retry_at, needs_leader);
            }
        }
    }

    /// Returns whether the error is permanent. If not, the affected partitions are retried.
    fn is_permanent(&self, error: &ClientError) -> bool {
        let is_behind = self.config.retry_unknown_partitions && error.is_unknown_topic();
        !is_behind && !error.is_retriable()
    }

    async fn break_protocol(
        &mut self,
        id: StreamId,
        address: &Arc<str>,
        what: &'static str,
    ) -> Result<(), Finished> {
        self.on_lost(id, address, ClientError::Protocol { server: address.to_string(), what }).await
    }
}

/// Logs a warning if the cursor's next offset was out of range and it had to continue at a different one. The
/// consumer never receives the skipped records.
fn log_lost(cursor: &mut Cursor, log_start: Offset) {
    let Some(Lost { from, records }) = cursor.take_lost(log_start) else { return };
    let PartitionKey { topic, partition, .. } = &cursor.key;
    match records {
        0 => {
            tracing::warn!(%topic, %partition, wanted = from.0, "the log ends before the offset to read; continuing as configured")
        }
        lost_records => {
            tracing::warn!(%topic, %partition, lost_records, from = from.0, log_start = log_start.0, "retention took records before they were read")
        }
    }
}
