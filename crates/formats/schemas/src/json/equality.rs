//! Finds equal keys and values by their fingerprints, without a copy of them.

use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::LazyLock;

use super::{Json, Kind};
use crate::fault::{Fault, Step};

/// A search for repeats first looks at this many fingerprints, and then at twice as many each time.
const FIRST_ROUND: usize = 1024;

/// Secret, so that nobody can choose values that collide. By chance, one pair in 2^64 does.
static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// Stands for a value within this process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Fingerprint(u64);

impl Fingerprint {
    fn of(value: impl Hash) -> Self {
        Self(KEY.hash_one(value))
    }
}

impl Json<'_> {
    /// The order of keys, escapes and the spelling of numbers make no difference.
    pub(crate) fn fingerprint(self) -> Fingerprint {
        let kind = self.kind();
        match kind {
            Kind::Null | Kind::Boolean => Fingerprint::of((kind, self.literal())),
            Kind::Number => Fingerprint::of((kind, self.as_number())),
            Kind::String => Fingerprint::of((kind, self.as_str())),
            Kind::Array => self
                .items()
                .fold(Fingerprint::of(kind), |before, item| Fingerprint::of((before, item.fingerprint()))),
            Kind::Object => {
                let members = self.members().map(|(key, value)| Fingerprint::of((value.fingerprint(), key)).0);
                Fingerprint::of((kind, members.fold(0, u64::wrapping_add)))
            }
        }
    }

    /// Fails if an object at any depth has a key twice.
    pub(crate) fn refuse_repeated_keys(self) -> Result<(), Fault> {
        if !matches!(self.kind(), Kind::Array | Kind::Object) {
            return Ok(());
        }
        let repeat = find_repeat(self.members().map(|(key, _)| Fingerprint::of(key)));
        for (position, (key, value)) in self.members().enumerate() {
            if repeat == Some(position) {
                return Err(Fault::new("the field appears twice").within(Step::Field(&key)));
            }
            value.refuse_repeated_keys().map_err(|fault| fault.within(Step::Field(&key)))?;
        }
        for (index, item) in self.items().enumerate() {
            item.refuse_repeated_keys().map_err(|fault| fault.within(Step::Item(index)))?;
        }
        Ok(())
    }
}

/// Returns the position of a fingerprint that equals an earlier one. It searches in rounds: millions of values fit
/// into a record only if they are short, and short values repeat before they take much memory.
pub(crate) fn find_repeat(all: impl Iterator<Item = Fingerprint> + Clone) -> Option<usize> {
    let mut rest = all.clone().peekable();
    let mut seen = Vec::new();
    while rest.peek().is_some() {
        seen.extend(rest.by_ref().take(seen.len().max(FIRST_ROUND)));
        seen.sort_unstable();
        if let Some(pair) = seen.windows(2).find(|pair| pair[0] == pair[1]) {
            return all.enumerate().filter(|(_, it)| *it == pair[0]).nth(1).map(|(position, _)| position);
        }
    }
    None
}
