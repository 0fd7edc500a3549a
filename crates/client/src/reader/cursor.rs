//! Tracks one partition's read position, current server and retries. Performs no I/O.

use std::sync::Arc;

use highwater_types::Offset;
use tokio::time::Instant;

use crate::cluster::{FORWARD_AFTER, LeaderLocation, MOVES_WITHOUT_BACKOFF};
use crate::consumer::StartPosition;
use crate::reader::push_stream::StreamId;
use crate::topic::PartitionKey;

/// State of a partition being read.
#[derive(Debug)]
pub(crate) struct Cursor {
    pub(crate) key: PartitionKey,
    /// Position at which to resume reading. Advances only after the previous push has been passed to the
    /// consumer.
    pub(crate) position: StartPosition,
    /// Leader epoch of the push that has led to `position`.
    pub(crate) leader_epoch: Option<u64>,
    /// Stream that reads the partition. Pushes from other streams are ignored.
    pub(crate) stream: Option<StreamId>,
    /// Number of bytes pushed but not yet consumed.
    pub(crate) unconsumed: u64,
    /// Whether any push had an exact high watermark.
    pub(crate) knows_end: bool,
    /// Address of the last server tried.
    tried: Option<Arc<str>>,
    /// Address of the leader, if known.
    leader: Option<Arc<str>>,
    /// Whether the known leader may be wrong. While true, the metadata is refreshed repeatedly.
    pub(crate) needs_leader: bool,
    /// Start of the current period without an available leader, if any.
    leaderless_since: Option<Instant>,
    retry_at: Option<Instant>,
    moves: u32,
    /// If the cursor had to skip to a different position, the offset that it should have read next. Kept until
    /// the log start offset is known.
    missed: Option<Offset>,
}

/// The records that were deleted before they could be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lost {
    /// Offset that the cursor should have read next.
    pub(crate) from: Offset,
    /// Number of deleted records from `from` onwards. 0 if the log now ends before `from`.
    pub(crate) records: u64,
}

impl Cursor {
    pub(crate) fn new(key: PartitionKey, position: StartPosition) -> Self {
        Self {
            key,
            position,
            leader_epoch: None,
            stream: None,
            unconsumed: 0,
            knows_end: false,
            tried: None,
            leader: None,
            needs_leader: false,
            leaderless_since: None,
            retry_at: None,
            moves: 0,
            missed: None,
        }
    }

    /// Continues from a different position, because the next offset to read is out of range.
    pub(crate) fn restart(&mut self, position: StartPosition) {
        self.missed = self.missed.or(self.position.offset());
        self.position = position;
        self.leader_epoch = None;
    }

    /// If the cursor had to skip to a different position, returns the records that it missed. Call this as soon
    /// as the log start offset is known.
    pub(crate) fn take_lost(&mut self, log_start: Offset) -> Option<Lost> {
        let from = self.missed.take()?;
        Some(Lost { from, records: u64::try_from(log_start.0 - from.0).unwrap_or(0) })
    }

    /// Returns the time at which to start reading, or `None` if the partition is already being read.
    pub(crate) fn due(&self, now: Instant) -> Option<Instant> {
        self.stream.is_none().then(|| self.retry_at.unwrap_or(now))
    }

    /// Selects the server to read from, normally the leader. If the leader is unknown or has been unreachable
    /// for a while, selects `any`, which can forward the request. Returns `None` if the partition lost its
    /// leader only recently.
    pub(crate) fn choose_server(
        &mut self,
        leader_location: &LeaderLocation,
        any: Arc<str>,
        now: Instant,
    ) -> Option<Arc<str>> {
        let is_nobody = *leader_location == LeaderLocation::NoLeader;
        if is_nobody {
            self.needs_leader = true;
            self.leaderless_since.get_or_insert(now);
        }
        let is_detour = self.leaderless_since.is_some_and(|since| now - since >= FORWARD_AFTER);
        self.leader = None;
        match leader_location {
            LeaderLocation::At(leader) => {
                self.leader = Some(Arc::clone(leader));
                Some(if is_detour { any } else { Arc::clone(leader) })
            }
            LeaderLocation::Unknown => Some(any),
            LeaderLocation::NoLeader => is_detour.then_some(any),
        }
    }

    pub(crate) fn start(&mut self, stream: StreamId, address: &Arc<str>) {
        self.stream = Some(stream);
        self.tried = Some(Arc::clone(address));
        self.retry_at = None;
    }

    /// Stops reading. Called when the stream has ended or no longer covers this partition.
    pub(crate) fn stop(&mut self, now: Instant, retry_at: Instant, needs_leader: bool) {
        self.stream = None;
        if needs_leader {
            self.needs_leader = true;
            self.leaderless_since.get_or_insert(now);
        }
        self.retry_at = Some(retry_at);
    }

    /// Detaches the cursor from its stream, so that another stream can take over immediately.
    pub(crate) fn reopen(&mut self) {
        self.stream = None;
        self.retry_at = None;
    }

    /// Called when a node reports the leader's address. If the leader has changed, switches to the new one
    /// immediately.
    pub(crate) fn on_leader(&mut self, leader: &Arc<str>) {
        if self.leader.as_ref() == Some(leader) || self.tried.is_none() {
            return;
        }
        self.leader = Some(Arc::clone(leader));
        if self.tried.as_ref() != Some(leader) && self.moves < MOVES_WITHOUT_BACKOFF {
            self.moves += 1;
            self.reopen();
        }
    }

    /// Advances the position to `next`. Call this after a push has been passed to the consumer.
    pub(crate) fn on_push(&mut self, next: Offset, charged: u64) {
        self.position = StartPosition::Offset(next);
        self.unconsumed += charged;
        self.needs_leader = false;
        self.leaderless_since = None;
        self.moves = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_types::PartitionIndex;

    fn earliest() -> Cursor {
        let key = PartitionKey { topic: "t".into(), topic_id: "id".into(), partition: PartitionIndex(0) };
        Cursor::new(key, StartPosition::Earliest)
    }

    fn at(address: &str) -> LeaderLocation {
        LeaderLocation::At(address.into())
    }

    fn choose_server(cursor: &mut Cursor, leader_location: &LeaderLocation, now: Instant) -> Option<String> {
        cursor.choose_server(leader_location, "any:1".into(), now).map(|address| address.to_string())
    }

    #[test]
    fn an_unreachable_leader_is_bypassed_after_a_while() {
        let (mut cursor, now) = (earliest(), Instant::now());
        assert_eq!(choose_server(&mut cursor, &at("a:1"), now).as_deref(), Some("a:1"));
        cursor.start(StreamId(0), &"a:1".into());
        cursor.stop(now, now, true);
        assert_eq!(choose_server(&mut cursor, &at("a:1"), now).as_deref(), Some("a:1"));
        let later = now + FORWARD_AFTER;
        assert_eq!(choose_server(&mut cursor, &at("a:1"), later).as_deref(), Some("any:1"));
        cursor.on_push(Offset(3), 0);
        assert_eq!(cursor.position, StartPosition::Offset(Offset(3)));
        assert_eq!(choose_server(&mut cursor, &at("a:1"), later).as_deref(), Some("a:1"));
        assert_eq!(choose_server(&mut cursor, &LeaderLocation::NoLeader, later), None);
        assert!(cursor.needs_leader);
    }

    #[test]
    fn records_deleted_before_they_were_read_are_counted_once_the_log_start_is_known() {
        let mut cursor = earliest();
        assert_eq!(cursor.take_lost(Offset(100)), None, "nothing was to be read before");
        cursor.on_push(Offset(7), 0);
        cursor.restart(StartPosition::Earliest);
        cursor.restart(StartPosition::Earliest);
        assert_eq!(cursor.take_lost(Offset(100)), Some(Lost { from: Offset(7), records: 93 }));
        assert_eq!(cursor.take_lost(Offset(100)), None, "it is told once");
        cursor.on_push(Offset(200), 0);
        cursor.restart(StartPosition::Earliest);
        let lost = cursor.take_lost(Offset(100));
        assert_eq!(
            lost,
            Some(Lost { from: Offset(200), records: 0 }),
            "the log lost its end, and not its start"
        );
    }

    #[test]
    fn a_partition_changes_streams_only_for_a_new_leader_and_at_a_limited_rate() {
        let (mut cursor, now) = (earliest(), Instant::now());
        let open = |cursor: &mut Cursor, address: &str| {
            cursor.choose_server(&at(address), "any:1".into(), now);
            cursor.start(StreamId(0), &address.into());
        };
        open(&mut cursor, "a:1");
        cursor.on_leader(&"a:1".into());
        assert_eq!(cursor.due(now), None);
        for address in ["b:1", "a:1", "b:1"] {
            cursor.on_leader(&address.into());
            assert_eq!(cursor.due(now), Some(now));
            open(&mut cursor, address);
        }
        cursor.on_leader(&"a:1".into());
        assert_eq!(cursor.due(now), None, "these two name each other");
        cursor.on_push(Offset(1), 0);
        cursor.on_leader(&"c:1".into());
        assert_eq!(cursor.due(now), Some(now));
    }
}
