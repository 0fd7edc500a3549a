//! Implements openraft's state machine: applies committed entries to a [`RaftLog`], and builds and installs
//! snapshots.
//!
//! Invariant: only committed entries of an intact log are applied, each gets one result, and the applied term never
//! goes back.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use highwater_storage::{AppliedEntry, BuiltSnapshot, Entry, Payload, RaftLog};
use highwater_types::{Clock, Term, limits};
use openraft::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{OptionalSend, Snapshot, SnapshotMeta, StoredMembership};
use tokio::sync::watch;

use crate::apply_retry::ApplyRetry;
use crate::follower_reservations::FollowerReservations;
use crate::membership;
use crate::openraft_adapter::convert;
use crate::openraft_adapter::type_config::{Response, Types};

/// Applies a group's committed entries.
pub(crate) struct StateMachine {
    log: Arc<RaftLog>,
    clock: Arc<dyn Clock>,
    /// Term of the last applied entry. A leader serves requests only after it has applied an entry from its
    /// own term (R18).
    ///
    /// The channel stays open while this state machine or any of its snapshot builders exists. Once it has
    /// closed, the core no longer accesses the log.
    applied_term: Arc<watch::Sender<Term>>,
    apply_retry: Arc<ApplyRetry>,
    reservations: Arc<FollowerReservations>,
}

impl StateMachine {
    pub(crate) fn new(
        log: Arc<RaftLog>,
        clock: Arc<dyn Clock>,
        applied_term: watch::Sender<Term>,
        apply_retry: Arc<ApplyRetry>,
        reservations: Arc<FollowerReservations>,
    ) -> Self {
        let (damage, lost) = (log.quarantine(), log.lost_batches());
        assert!(damage.is_none() && lost.is_empty(), "group {} starts with {damage:?} and {lost:?}", log.id());
        Self { log, clock, applied_term: Arc::new(applied_term), apply_retry, reservations }
    }

    async fn apply_chunk(&self, chunk: Vec<Result<EntryResponder<Types>, io::Error>>) -> Result<(), io::Error> {
        let mut entries = Vec::with_capacity(chunk.len());
        let mut responders: Vec<Option<ApplyResponder<Types>>> = Vec::with_capacity(chunk.len());
        for item in chunk {
            let (entry, responder) = item?;
            entries.push(convert::stored_entry(entry)?);
            responders.push(responder);
        }
        let blank: Vec<bool> = entries.iter().map(|entry| matches!(entry.payload, Payload::Blank)).collect();
        let Some(last) = entries.last().map(|entry| entry.id) else { return Ok(()) };
        debug_assert!(
            self.log.committed().is_some_and(|committed| last.index <= committed.index),
            "group {} applies {last}, but has committed {:?}",
            self.log.id(),
            self.log.committed()
        );
        let applied = self.apply_all(entries.into()).await?;
        assert_eq!(applied.len(), responders.len(), "group {} lacks results up to {last}", self.log.id());
        // Publish the term before responding, so that the group is already serving when a proposer gets its
        // response.
        self.publish_term(last.term);
        for entry in &applied {
            self.reservations.applied(entry.id.index);
        }
        for ((entry, is_blank), responder) in applied.into_iter().zip(blank).zip(responders) {
            let Some(responder) = responder else { continue };
            responder.send(match is_blank {
                // Blank entries are never proposed. This one replaced a proposal whose predecessor was
                // rejected.
                true => Response::PredecessorRejected,
                false => Response::Applied { base_offset: entry.base_offset, response: entry.response },
            });
        }
        Ok(())
    }

    fn publish_term(&self, term: Term) {
        // A leader with such a start could show it to clients, and its successor a lower one (R29).
        if self.log.unconfirmed_start().is_some() {
            return;
        }
        self.applied_term.send_if_modified(|current| {
            assert!(*current <= term, "group {} applies term {term} after {current}", self.log.id());
            std::mem::replace(current, term) != term
        });
    }

    /// Applies all entries. While the disk is full or no file descriptors are left, keeps retrying.
    async fn apply_all(&self, mut entries: VecDeque<Entry>) -> Result<Vec<AppliedEntry>, io::Error> {
        let mut applied = Vec::with_capacity(entries.len());
        let mut is_first = true;
        loop {
            let now = self.clock.now();
            // openraft does not notice a panic in this task. Convert it to an error, which stops the group and then the node.
            let mut outcome =
                catch_unwind(AssertUnwindSafe(|| self.log.apply_in_memory(&mut entries, now, &mut applied)));
            if matches!(outcome, Ok(Ok(()))) && !entries.is_empty() {
                let (log, in_use) = (Arc::clone(&self.log), Arc::clone(&self.applied_term));
                let apply = move || {
                    let _in_use = in_use;
                    let outcome =
                        catch_unwind(AssertUnwindSafe(|| log.apply_from(&mut entries, now, &mut applied)));
                    (outcome, entries, applied)
                };
                (outcome, entries, applied) = self.log.appending(apply).await;
            }
            match outcome {
                Ok(Ok(())) => break,
                Ok(Err(error)) => self.apply_retry.failed(error, is_first).await.map_err(convert::io_error)?,
                Err(_) => {
                    return Err(io::Error::other(format!("applying to group {} panicked", self.log.id())));
                }
            }
            is_first = false;
        }
        if !is_first {
            self.apply_retry.resumed();
        }
        Ok(applied)
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>), io::Error> {
        applied_state(&self.log)
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunks = entries.ready_chunks(limits::APPLIED_AT_ONCE_MAX);
        while let Some(chunk) = chunks.next().await {
            self.apply_chunk(chunk).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder { log: self.log.clone(), _applied_term: self.applied_term.clone() }
    }

    /// Installs a snapshot. The snapshot must be durable when this method returns, because openraft then purges
    /// the log up to the snapshot's last entry.
    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        snapshot: Bytes,
    ) -> Result<(), io::Error> {
        let Some(last) = meta.last_log_id.as_ref().map(convert::log_id) else { return Ok(()) };
        let mut is_first = true;
        while let Err(error) = self.log.install_snapshot(snapshot.clone()).await {
            self.apply_retry.failed(error, is_first).await.map_err(convert::io_error)?;
            is_first = false;
        }
        if !is_first {
            self.apply_retry.resumed();
        }
        assert_eq!(self.log.applied_id(), Some(last), "group {} has not installed its snapshot", self.log.id());
        self.publish_term(last.term);
        self.reservations.release_up_to(last.index);
        tracing::info!(group = %self.log.id(), %last, "the replica installed a snapshot from the leader and continues after it");
        Ok(())
    }

    /// Called by openraft once a purge is scheduled. If there is no snapshot by then, openraft stops the
    /// leader's core.
    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<Types, Bytes>>, io::Error> {
        let (purged, _) = self.log.bounds();
        let built = self.log.current_snapshot().await;
        let last = built.as_ref().map(|built| built.last);
        assert!(purged <= last, "group {} has purged {purged:?}, but offers {last:?} (R17)", self.log.id());
        built.map(raft_snapshot).transpose()
    }
}

fn applied_state(log: &RaftLog) -> Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>), io::Error> {
    let (applied, membership) = log.applied();
    Ok((applied.map(convert::raft_log_id), stored_membership(membership)?))
}

fn stored_membership(membership: Option<Entry>) -> Result<StoredMembershipOf<Types>, io::Error> {
    Ok(match membership {
        None => StoredMembership::default(),
        Some(entry) => match &entry.payload {
            Payload::Membership(bytes) => {
                StoredMembership::new(Some(convert::raft_log_id(entry.id)), membership::decode(bytes)?)
            }
            _ => {
                return Err(io::Error::other(format!(
                    "entry {} is stored as a membership but is none",
                    entry.id
                )));
            }
        },
    })
}

fn raft_snapshot(built: BuiltSnapshot) -> Result<SnapshotOf<Types, Bytes>, io::Error> {
    let last_membership = stored_membership(built.membership)?;
    let meta = SnapshotMeta { last_log_id: Some(convert::raft_log_id(built.last)), last_membership };
    Ok(Snapshot { meta, snapshot: built.bytes })
}

/// Builds the snapshot that openraft needs before it purges the start of the log. If the log contains
/// batches, the snapshot contains the state as of the purge point, not as of the last applied entry (R17).
pub(crate) struct SnapshotBuilder {
    log: Arc<RaftLog>,
    /// Keeps the channel of [`StateMachine::applied_term`] open.
    _applied_term: Arc<watch::Sender<Term>>,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types, Bytes>, io::Error> {
        match self.log.build_snapshot().await {
            Some(built) => raft_snapshot(built),
            // openraft ignores this snapshot, because it includes no entries.
            None => Ok(Snapshot { meta: SnapshotMeta::default(), snapshot: Bytes::new() }),
        }
    }
}
