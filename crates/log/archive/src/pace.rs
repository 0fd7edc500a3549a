//! Measures how much each cold reader has read lately, which limits what is downloaded for it in advance.
//!
//! Readers have no names. A read belongs to the reader whose last read ended there.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

use crate::ObjectRecord;

/// Bytes count half after this time. A steady reader thus has about six seconds of reading to its credit.
const HALF_LIFE: Duration = Duration::from_secs(4);
/// After 15 half-lives, next to nothing is left of what a reader has read.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// A reader steps back if a batch did not fit into its response, or after a search for the marker of a transaction.
const STEP_BACK_BYTES_MAX: u64 = 4 << 20;
/// Further readers get nothing in advance.
const READERS_MAX: usize = 16 << 10;

/// The key of an object, and a position in it.
type Place = (String, u64);

#[derive(Default)]
pub(crate) struct Paces {
    readers: BTreeMap<Place, Pace>,
    node: Option<Pace>,
}

#[derive(Clone, Copy)]
struct Pace {
    bytes: u64,
    at: Instant,
}

impl Paces {
    /// Returns what all readers have read lately.
    pub(crate) fn node_bytes(&self) -> u64 {
        self.node.map_or(0, Pace::recent_bytes)
    }

    /// Returns what the reader at a position has read lately.
    pub(crate) fn reader_bytes(&self, key: &str, position: u64) -> u64 {
        self.reader(key, position).map_or(0, |(_, bytes)| bytes)
    }

    /// Counts a read from the first of `objects`, unless it is repeated. Returns what its reader has read lately.
    pub(crate) fn count(&mut self, objects: &[ObjectRecord], read: Range<u64>) -> u64 {
        let object = &objects[0];
        let at = Instant::now();
        let (reached, before) = self.reader(&object.key, read.start).unwrap_or((read.start, 0));
        if read.end <= reached {
            return before;
        }
        let new_bytes = read.end - reached;
        self.node = Some(Pace { bytes: self.node_bytes() + new_bytes, at });
        self.readers.remove(&(object.key.clone(), reached));
        let place = if read.end < object.file.size {
            Some((object.key.clone(), read.end))
        } else {
            objects.get(1).map(|next| (next.key.clone(), 0))
        };
        let bytes = before + new_bytes;
        if let Some(place) = place
            && self.readers.len() < READERS_MAX
        {
            let other_bytes = self.readers.get(&place).map_or(0, |other| other.recent_bytes());
            self.readers.insert(place, Pace { bytes: bytes.max(other_bytes), at });
        }
        bytes
    }

    pub(crate) fn forget_idle(&mut self) {
        self.readers.retain(|_, pace| pace.at.elapsed() < FORGOTTEN_AFTER);
    }

    /// Returns how far the reader has come, and what it has read lately.
    fn reader(&self, key: &str, position: u64) -> Option<(u64, u64)> {
        let near = (key.to_owned(), position)..=(key.to_owned(), position.saturating_add(STEP_BACK_BYTES_MAX));
        self.readers.range(near).next().map(|((_, reached), pace)| (*reached, pace.recent_bytes()))
    }
}

impl Pace {
    fn recent_bytes(self) -> u64 {
        (self.bytes as f64 / self.at.elapsed().div_duration_f64(HALF_LIFE).exp2()) as u64
    }
}
