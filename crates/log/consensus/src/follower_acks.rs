//! Tracks the acknowledgements that this node receives from the other members of a group while it leads the
//! group.
//!
//! The acknowledgements determine:
//! - whether a follower needs another heartbeat
//! - whether the group can be parked: every live follower must know that the whole log is committed (R13)
//! - whether a node's promise of support counts for this group: the node's replica must have acknowledged the
//!   current leader (R14)
//! - which members are reported to operators as not following the leader
//!
//! During a leadership transfer, [`FollowerAcks::supports`] counts no acknowledgement for the old leader, whenever it
//! was sent. Followers may already vote for the successor while their earlier acknowledgements are still in flight.
//!
//! A new incarnation of a member inherits no acknowledgement from the old one.
//!
//! Invariant: only an elected leader has acknowledgements or a transfer, and each request in flight is counted.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_storage::{LogId, Vote};
use highwater_types::{Incarnation, NodeId};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::liveness::SupportRun;
use crate::message::Member;

/// An acknowledgement that a member has sent, or that the leader still needs from a member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ack {
    /// The leader's vote.
    pub(crate) vote: Vote,
    /// The member's log matches the leader's up to this entry. `None` if only the vote is acknowledged.
    pub(crate) stored: Option<LogId>,
    /// Commit index in the acknowledged request.
    pub(crate) committed: Option<LogId>,
    /// Period of support in which the acknowledged request was sent. `None` if the member's node did not
    /// support this node at that time.
    pub(crate) run: Option<SupportRun>,
}

/// Acknowledgements received from the other members of one group.
#[derive(Default)]
pub(crate) struct FollowerAcks {
    known: Mutex<Known>,
    /// Notified when a leadership transfer is cancelled, and when a member acknowledges a leader for the first
    /// time in a period of support.
    gained: watch::Sender<()>,
}

#[derive(Default)]
struct Known {
    /// The incarnation of each member that all else here is about.
    incarnations: BTreeMap<NodeId, Incarnation>,
    members: BTreeMap<NodeId, Ack>,
    /// Commit index in the newest in-flight request to each member, and the number of requests in flight.
    commits_in_flight: BTreeMap<NodeId, (Option<LogId>, usize)>,
    /// For each member whose latest request failed, the time of the first failure since its last success.
    failing: BTreeMap<NodeId, Instant>,
    /// Vote of the leader that is transferring its leadership.
    transferring: Option<Vote>,
}

impl FollowerAcks {
    /// Notes a member before any request is sent to it. Returns whether its incarnation is new.
    pub(crate) fn meet(&self, member: Member) -> bool {
        let mut known = self.known.lock();
        let is_new = known.incarnations.insert(member.node, member.incarnation) != Some(member.incarnation);
        if is_new {
            known.members.remove(&member.node);
        }
        is_new
    }

    /// Stores an acknowledgement from a member, unless another incarnation has replaced that member since.
    pub(crate) fn record(&self, Member { node: member, incarnation }: Member, ack: Ack) {
        assert!(ack.vote.committed, "node {member} acknowledges {:?}, which is no leader", ack.vote);
        let mut known = self.known.lock();
        let current = known.incarnations.get(&member);
        assert!(
            current.is_some(),
            "node {member} acknowledges a request that was sent to no known incarnation"
        );
        if current != Some(&incarnation) {
            return;
        }
        known.failing.remove(&member);
        let is_gain = match known.members.get_mut(&member) {
            Some(before) if before.vote == ack.vote => {
                before.stored = before.stored.max(ack.stored);
                before.committed = before.committed.max(ack.committed);
                std::mem::replace(&mut before.run, ack.run) != ack.run
            }
            _ => {
                known.members.insert(member, ack);
                true
            }
        };
        drop(known);
        if is_gain {
            self.gained.send_replace(());
        }
    }

    /// Returns a receiver that is notified whenever [`FollowerAcks::supports`] may have changed to `true`.
    pub(crate) fn gains(&self) -> watch::Receiver<()> {
        self.gained.subscribe()
    }

    /// Removes the acknowledgements of a member that has reported a higher vote than this leader's.
    pub(crate) fn forget(&self, member: NodeId) {
        self.known.lock().members.remove(&member);
    }

    /// Records that the leader identified by `vote` has started to transfer its leadership. Acknowledgements no
    /// longer count as support for this leader, because members may now vote for the successor regardless of
    /// their nodes' promises.
    pub(crate) fn begin_transfer(&self, vote: Vote) {
        assert!(vote.committed, "{vote:?} has no leadership to transfer");
        self.known.lock().transferring = Some(vote);
    }

    /// Records that a leadership transfer was cancelled because the successor never accepted the request.
    /// Acknowledgements count again as support for the leader identified by `vote`.
    pub(crate) fn cancel_transfer(&self, vote: Vote) {
        let transferring = &mut self.known.lock().transferring;
        if *transferring == Some(vote) {
            *transferring = None;
            self.gained.send_replace(());
        }
    }

    /// Returns whether the leader identified by `vote` has started to transfer its leadership.
    pub(crate) fn is_transferring(&self, vote: Vote) -> bool {
        self.known.lock().transferring == Some(vote)
    }

    /// Records that a request to the member failed or has an unknown outcome.
    pub(crate) fn failed(&self, member: NodeId) {
        self.known.lock().failing.entry(member).or_insert_with(Instant::now);
    }

    /// Returns how long requests to the member have been failing. Zero if the latest request succeeded.
    pub(crate) fn failing_for(&self, member: NodeId) -> Duration {
        self.known.lock().failing.get(&member).map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Returns the last entry that the member has acknowledged, if any.
    pub(crate) fn stored(&self, member: NodeId) -> Option<LogId> {
        self.known.lock().members.get(&member)?.stored
    }

    /// Returns whether the member has acknowledged all entries up to `last` to the leader identified by
    /// `vote`.
    pub(crate) fn has_stored(&self, member: NodeId, vote: Vote, last: Option<LogId>) -> bool {
        let known = self.known.lock();
        known.members.get(&member).is_some_and(|ack| ack.vote == vote && ack.stored >= last)
    }

    /// Returns whether the member has acknowledged everything in `wanted`: the entries, the commit index, the
    /// leader's vote and the period of support.
    pub(crate) fn covers(&self, member: NodeId, wanted: Ack) -> bool {
        let known = self.known.lock();
        let has_all = |ack: &Ack| ack.stored >= wanted.stored && ack.committed >= wanted.committed;
        let lasts = |ack: &Ack| ack.vote == wanted.vote && wanted.run.is_some() && ack.run == wanted.run;
        let ack = known.members.get(&member);
        // After a failure, the member's state is unknown until its next response.
        let is_valid = known.transferring != Some(wanted.vote) && !known.failing.contains_key(&member);
        is_valid && ack.is_some_and(|ack| has_all(ack) && lasts(ack))
    }

    /// Like [`FollowerAcks::covers`], but treats a commit index in an in-flight request as acknowledged. A
    /// heartbeat with the same commit index would only queue up behind that request.
    pub(crate) fn will_cover(&self, member: NodeId, wanted: Ack) -> bool {
        let in_flight = self.known.lock().commits_in_flight.get(&member).and_then(|(committed, _)| *committed);
        let committed = wanted.committed.filter(|committed| Some(*committed) > in_flight);
        self.covers(member, Ack { committed, ..wanted })
    }

    /// Records that a request with this commit index is in flight to the member until the returned guard is
    /// dropped.
    pub(crate) fn send_commit(&self, member: NodeId, committed: Option<LogId>) -> impl Drop {
        let mut known = self.known.lock();
        let (newest, requests) = known.commits_in_flight.entry(member).or_default();
        (*newest, *requests) = (committed, *requests + 1);
        CommitInFlight { acks: self, member }
    }

    pub(crate) fn has_append_in_flight(&self, member: NodeId) -> bool {
        self.known.lock().commits_in_flight.contains_key(&member)
    }

    /// Returns whether the member has acknowledged the commit index `committed` to the leader identified by
    /// `vote`.
    pub(crate) fn knows_commit(&self, member: NodeId, vote: Vote, committed: Option<LogId>) -> bool {
        let known = self.known.lock();
        known.members.get(&member).is_some_and(|ack| ack.vote == vote && ack.committed >= committed)
    }

    /// Returns whether the member acknowledged the leader identified by `vote` during `run`, a period of
    /// support from the member's node.
    pub(crate) fn supports(&self, member: NodeId, vote: Vote, run: SupportRun) -> bool {
        let known = self.known.lock();
        let ack = known.members.get(&member);
        known.transferring != Some(vote) && ack.is_some_and(|ack| ack.vote == vote && ack.run == Some(run))
    }
}

struct CommitInFlight<'a> {
    acks: &'a FollowerAcks,
    member: NodeId,
}

impl Drop for CommitInFlight<'_> {
    fn drop(&mut self) {
        let in_flight = &mut self.acks.known.lock().commits_in_flight;
        match in_flight.get_mut(&self.member) {
            Some((_, requests @ 2..)) => *requests -= 1,
            _ => {
                let removed = in_flight.remove(&self.member);
                assert!(
                    matches!(removed, Some((_, 1))),
                    "the last request to node {} finds {removed:?}",
                    self.member
                );
            }
        }
    }
}
