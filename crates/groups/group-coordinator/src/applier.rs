//! Applies committed entries to the consumer groups, identically on every replica.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use highwater_consumer_groups::GroupsState;
use highwater_storage::{Applied, Applier, Entry, Payload, RestoreError};
use highwater_transactions::TransactionsState;
use parking_lot::Mutex;

/// Begins the last chunk of a snapshot with transactions.
const TRANSACTIONS_MAGIC: &[u8] = b"HWTX";

/// State of one shard's consumer groups, reflecting all entries applied on this node so far. Clones share the
/// same state.
#[derive(Clone, Default)]
pub struct AppliedGroups {
    groups: Arc<Mutex<GroupsState>>,
    transactions: Arc<Mutex<TransactionsState>>,
}

impl AppliedGroups {
    /// Creates the applier for the shard's log.
    pub fn applier(&self) -> Box<dyn Applier> {
        Box::new(GroupsApplier { applied: self.clone() })
    }

    /// Returns a snapshot of the groups. This is cheap, because unchanged groups are shared rather than
    /// copied.
    pub fn now(&self) -> GroupsState {
        self.groups.lock().clone()
    }

    /// Returns the snapshot of a shard with these groups and without transactions.
    pub fn snapshot_of(groups: GroupsState) -> Bytes {
        Self { groups: Arc::new(Mutex::new(groups)), ..Self::default() }.applier().snapshot()
    }

    pub(crate) fn transactions(&self) -> TransactionsState {
        self.transactions.lock().clone()
    }
}

/// Applies committed entries from a shard's log to the groups.
struct GroupsApplier {
    applied: AppliedGroups,
}

impl Applier for GroupsApplier {
    /// # Panics
    /// Panics if this build does not support a committed entry, or if the entry contradicts the state. The
    /// replica must not skip the entry. Other replicas may already have applied it, so this replica would
    /// diverge from them.
    fn apply(&mut self, entry: &Entry) -> Applied {
        // Skip the empty entry that a new leader commits to prove its leadership.
        if let Payload::Control(records) = &entry.payload
            && !records.is_empty()
        {
            let applied = self.applied.groups.lock().apply_encoded(records).map_err(|error| error.to_string());
            applied
                .and_then(|()| {
                    self.applied.transactions.lock().apply_encoded(records).map_err(|error| error.to_string())
                })
                .unwrap_or_else(|error| {
                    panic!("entry {} of consumer groups cannot be applied by this version: {error}", entry.id)
                });
        }
        Applied::default()
    }

    fn snapshot(&self) -> Bytes {
        let state = self.applied.now();
        let mut bytes = BytesMut::new();
        let transactions =
            Some(self.applied.transactions.lock().snapshot()).filter(|records| !records.is_empty());
        for piece in
            state.snapshot().chain(transactions.map(|records| [TRANSACTIONS_MAGIC, &records].concat().into()))
        {
            bytes.put_u64(piece.len() as u64);
            bytes.put_slice(&piece);
        }
        bytes.freeze()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let (mut pieces, mut transactions) = (pieces(snapshot)?, TransactionsState::default());
        if let Some(last) = pieces.pop_if(|last| last.starts_with(TRANSACTIONS_MAGIC)) {
            transactions
                .apply_encoded(&last[TRANSACTIONS_MAGIC.len()..])
                .map_err(|error| RestoreError(error.to_string()))?;
        }
        let restored = match snapshot {
            [] => GroupsState::default(),
            _ => GroupsState::restore(pieces).map_err(|error| RestoreError(error.to_string()))?,
        };
        *self.applied.groups.lock() = restored;
        *self.applied.transactions.lock() = transactions;
        Ok(())
    }
}

/// Splits a snapshot into its chunks. An eight-byte length precedes each chunk.
fn pieces(mut bytes: &[u8]) -> Result<Vec<&[u8]>, RestoreError> {
    let cut = || RestoreError("the snapshot of consumer groups is cut short".to_owned());
    let mut pieces = Vec::new();
    while !bytes.is_empty() {
        let (length, rest) = bytes.split_first_chunk::<8>().ok_or_else(cut)?;
        let length = usize::try_from(u64::from_be_bytes(*length)).map_err(|_| cut())?;
        let (piece, rest) = rest.split_at_checked(length).ok_or_else(cut)?;
        pieces.push(piece);
        bytes = rest;
    }
    Ok(pieces)
}
