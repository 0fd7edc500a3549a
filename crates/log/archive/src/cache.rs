//! Decides which downloads of cold readers start, and which parts leave the memory for them.
//!
//! - Half of the memory is for parts that readers have asked for, and 3/8 for reading ahead. One part may exceed the half.
//! - A fetch asks for all its partitions, and its client may never come back. So the node downloads only a quarter of what has
//!   been read lately before somebody reads it.
//! - A reader that gets nothing waits for its turn, which starts one download despite that limit. It then gives up its other
//!   waits, so a reader of 1,000 partitions gets as many turns as a reader of one.
//! - Only a turn evicts a part that a reader has asked for. Otherwise, a wide reader would evict its own parts.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_types::Offset;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::bookmarks::Bookmarks;
use crate::pace::Paces;
use crate::parts::{Name, Outcome, Part, Parts, Span, Stage};
use crate::{Archive, Read};

/// For this many bytes read, one is downloaded in advance. A reader that stops has then cost 1.25 times what it has read.
pub(crate) const ADVANCE_ONE_IN: u64 = 4;
/// Lets readers begin on an idle node.
const ASKED_BYTES_MIN: u64 = 512 << 10;
/// A reader that waits for a part has usually taken it by then.
const ASKED_FOR: Duration = Duration::from_secs(1);
/// Kafka's consumers may pause for this long by default.
const HELD_FOR: Duration = Duration::from_secs(5 * 60);
/// By then, the reads that have paid for the part hardly count, so they cannot pay for it a second time.
const AHEAD_FOR: Duration = Duration::from_secs(20);
/// An idle node keeps this part of the memory for the blocks of paused readers, and as much for indexes. A reader of a
/// compacted topic cannot read exactly, so it would download them again after each pause.
const IDLE_ONE_IN: u64 = 8;
/// Three times [`HELD_FOR`], so that an idle node frees a part only when its reader has most likely left.
const DROPPED_AFTER: Duration = Duration::from_secs(15 * 60);
/// Readers get the same error for this long, so that their retries do not flood the bucket.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A reader that gets records of another partition within this time needs no turn.
const TURN_AFTER: Duration = Duration::from_millis(50);
/// Lets the reader that had the last turn give up its other waits.
const TURN_INTERVAL: Duration = Duration::from_millis(2);
/// A reader that never waits gets a turn if it is refused for this long, and nobody reads.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// Bounds the memory for refusals. One remembered refusal is enough to end a stall.
const REFUSALS_MAX: usize = 1024;

pub(crate) struct Cache {
    parts: Mutex<Parts>,
    pub(crate) paces: Mutex<Paces>,
    pub(crate) bookmarks: Mutex<Bookmarks>,
    /// When each part was first refused since the last read.
    refusals: Mutex<BTreeMap<Name, Instant>>,
    /// Tokio's lock is first come, first served.
    turn: tokio::sync::Mutex<()>,
    bytes_max: u64,
}

/// Why a part is wanted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// A reader is about to reach it.
    Soon,
    /// A reader waits for it.
    Now,
    /// Its index has kept room for it.
    Reserved,
    /// Its reader has waited for a turn, so the download may evict another part.
    Turn,
}

/// A part that has arrived.
pub(crate) struct Found {
    pub(crate) span: Arc<Span>,
    pub(crate) bytes: Bytes,
    pub(crate) is_wanted: bool,
}

/// A download that a reader needs, or its wait for a turn. A download that has started goes on if this is dropped.
pub struct Download(Wait);

enum Wait {
    Outcome(Outcome),
    Turn(Arc<Archive>, Arc<Span>),
}

impl Download {
    /// Waits until it is worth repeating the read. Cancel-safe. A reader of several partitions must cancel its other waits
    /// when one ends, or it takes the turns of other readers.
    pub async fn wait(self) {
        match self.0 {
            Wait::Outcome(mut outcome) => {
                let is_shutting_down = outcome.wait_for(Option::is_some).await.is_err();
                if is_shutting_down {
                    sleep(RETRY_AFTER).await;
                }
            }
            Wait::Turn(archive, span) => {
                sleep(TURN_AFTER).await;
                let _turn = archive.cache.turn.lock().await;
                sleep(TURN_INTERVAL).await;
                while archive.cache.start(&archive, &span, Need::Turn).is_none() {
                    sleep(TURN_AFTER).await;
                }
            }
        }
    }
}

impl fmt::Debug for Download {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Download").finish_non_exhaustive()
    }
}

impl Cache {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            parts: Mutex::default(),
            paces: Mutex::default(),
            bookmarks: Mutex::default(),
            refusals: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            bytes_max,
        }
    }

    /// Returns the size of a part that leaves room for about 30 other readers.
    pub(crate) fn asked_bytes_max(&self) -> u64 {
        self.bytes_max / 64
    }

    /// Returns how far to read ahead of a reader that has lately read so much. The limit falls as the memory fills, until all
    /// fast readers have the same share.
    pub(crate) fn window_bytes(&self, recent_bytes: u64) -> u64 {
        let mut parts = self.parts.lock();
        age(&mut parts);
        let free_bytes = self.ahead_bytes_max().saturating_sub(parts.bytes(Stage::Ahead));
        (recent_bytes / ADVANCE_ONE_IN).min(3 * free_bytes).min(self.ahead_bytes_max())
    }

    /// Returns the part that has `offset`, or `None` if it has to be asked for.
    pub(crate) fn find(&self, key: &str, offset: Offset) -> Result<Option<Found>, Read> {
        let mut parts = self.parts.lock();
        let Some(part) = parts.first_after(key, offset).filter(|part| part.span.offsets.contains(&offset))
        else {
            return Ok(None);
        };
        let span = Arc::clone(&part.span);
        let outcome = part.outcome.borrow().clone();
        if part.failed_at.is_some_and(|at| at.elapsed() >= RETRY_AFTER) {
            parts.remove(&span.name());
            return Ok(None);
        }
        match outcome {
            None => Err(Download(Wait::Outcome(part.outcome.clone())).into()),
            Some(Ok(bytes)) => Ok(Some(Found { span, bytes, is_wanted: part.is_wanted() })),
            Some(Err(error)) => {
                parts.update(&span.name(), fail);
                Err(error.into())
            }
        }
    }

    /// Returns the object's first part that ends after `offset`, even if it has not arrived.
    pub(crate) fn span_after(&self, key: &str, offset: Offset) -> Option<Arc<Span>> {
        self.parts.lock().first_after(key, offset).map(|part| Arc::clone(&part.span))
    }

    /// Like [`Cache::start`], but a reader that is refused can wait for its turn.
    pub(crate) fn ask(&self, archive: &Arc<Archive>, span: Arc<Span>, need: Need) -> Download {
        let mut outcome = self.start(archive, &span, need);
        if outcome.is_none() && self.refuse(&span) >= STALLED_AFTER {
            self.refusals.lock().clear();
            outcome = self.start(archive, &span, Need::Turn);
        }
        Download(outcome.map_or_else(|| Wait::Turn(Arc::clone(archive), span), Wait::Outcome))
    }

    /// Starts a download if there is room. Returns another reader's instead, if they would overlap.
    pub(crate) fn start(&self, archive: &Arc<Archive>, span: &Arc<Span>, need: Need) -> Option<Outcome> {
        let mut parts = self.parts.lock();
        let next = parts.first_after(&span.key, span.offsets.start);
        if let Some(other) = next.filter(|next| next.span.offsets.start < span.offsets.end) {
            return Some(other.outcome.clone());
        }
        age(&mut parts);
        while !self.has_room(&parts, span, need) {
            if need != Need::Turn {
                return None;
            }
            parts.remove_oldest(Stage::Held, ASKED_FOR)?;
        }
        let (sender, outcome) = watch::channel(None);
        let archive = Arc::clone(archive);
        let span = Arc::clone(span);
        parts.insert(Part {
            span: Arc::clone(&span),
            outcome: outcome.clone(),
            stage: if need == Need::Soon { Stage::Ahead } else { Stage::Asked },
            since: Instant::now(),
            failed_at: None,
        });
        self.evict_unused(&mut parts);
        tokio::spawn(async move {
            sender.send_replace(Some(archive.get(&span.key, Some(span.positions.clone())).await));
        });
        Some(outcome)
    }

    /// Notes a read from a part, which the reader needs until [`Cache::finish`].
    pub(crate) fn hold(&self, span: &Span) {
        self.refusals.lock().clear();
        self.parts.lock().update(&span.name(), |part| {
            if part.stage != Stage::Ahead {
                part.stage = Stage::Held;
            }
        });
    }

    /// Notes that a reader has passed the part that ends at `next`, if there is one.
    pub(crate) fn finish(&self, key: &str, next: Offset) {
        self.parts.lock().update(&(key.into(), next), |part| {
            if part.outcome.borrow().is_some() {
                part.stage = Stage::Spare;
            }
        });
    }

    /// Notes the use of an index, and frees the room that it has kept.
    pub(crate) fn use_index(&self, span: &Span) {
        self.parts.lock().update(&span.name(), |part| part.stage = Stage::Index);
    }

    /// Lets a part with a wrong checksum be downloaded again.
    pub(crate) fn distrust(&self, span: &Span) {
        self.parts.lock().update(&span.name(), fail);
    }

    /// Drops a part that serves no reader.
    pub(crate) fn discard(&self, span: &Span) {
        self.parts.lock().remove(&span.name());
    }

    pub(crate) fn drop_idle(&self) {
        self.paces.lock().forget_idle();
        let mut parts = self.parts.lock();
        age(&mut parts);
        let idle_bytes = self.bytes_max / IDLE_ONE_IN;
        for (stage, kept_bytes) in [(Stage::Spare, 0), (Stage::Paused, idle_bytes), (Stage::Index, idle_bytes)]
        {
            while parts.bytes(stage) > kept_bytes && parts.remove_oldest(stage, DROPPED_AFTER).is_some() {}
        }
    }

    fn ahead_bytes_max(&self) -> u64 {
        self.bytes_max / 8 * 3
    }

    fn has_room(&self, parts: &Parts, span: &Span, need: Need) -> bool {
        match need {
            Need::Soon => parts.bytes(Stage::Ahead) + span.bytes() <= self.ahead_bytes_max(),
            Need::Now => {
                let advance_bytes = self.paces.lock().node_bytes() / ADVANCE_ONE_IN;
                let unread_bytes = parts.bytes(Stage::Asked) + parts.bytes(Stage::Ahead) + span.bytes();
                let is_earned = parts.bytes(Stage::Asked) < ASKED_BYTES_MIN || unread_bytes <= advance_bytes;
                // The rest of the half stays free, so that a turn seldom has to evict.
                is_earned && parts.wanted_bytes() <= self.bytes_max / 3
            }
            Need::Reserved | Need::Turn => parts.wanted_bytes() <= self.bytes_max / 2,
        }
    }

    /// Indexes and the parts of paused readers are the likelier to be needed again, but a reader that steps back needs the
    /// newest spare parts.
    fn evict_unused(&self, parts: &mut Parts) {
        let order = [
            (Stage::Index, 2),
            (Stage::Spare, 16),
            (Stage::Paused, 8),
            (Stage::Index, 16),
            (Stage::Paused, u64::MAX),
        ];
        for (stage, kept_one_in) in order {
            while parts.total_bytes() > self.bytes_max && parts.bytes(stage) > self.bytes_max / kept_one_in {
                if parts.remove_oldest(stage, Duration::ZERO).is_none() {
                    break;
                }
            }
        }
    }

    /// Returns for how long the part has been refused without anybody reading.
    fn refuse(&self, span: &Span) -> Duration {
        let mut refusals = self.refusals.lock();
        if refusals.len() >= REFUSALS_MAX {
            refusals.pop_last();
        }
        refusals.entry(span.name()).or_insert_with(Instant::now).elapsed()
    }
}

fn fail(part: &mut Part) {
    part.failed_at.get_or_insert_with(Instant::now);
    part.stage = Stage::Spare;
}

/// Lets the parts of slow or absent readers make way for other readers.
fn age(parts: &mut Parts) {
    let overdue: Vec<_> = parts.older_than(Stage::Asked, ASKED_FOR).map(|part| part.span.name()).collect();
    for name in overdue {
        parts.update(&name, |part| part.stage = Stage::Held);
    }
    for (stage, kept_for, next) in
        [(Stage::Held, HELD_FOR, Stage::Paused), (Stage::Ahead, AHEAD_FOR, Stage::Spare)]
    {
        while let Some(part) = parts.remove_oldest(stage, kept_for) {
            // An old error says nothing about the bucket.
            let is_usable = matches!(*part.outcome.borrow(), Some(Ok(_)));
            if is_usable {
                parts.insert(Part { stage: next, since: Instant::now(), ..part });
            }
        }
    }
}
