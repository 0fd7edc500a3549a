//! The member side of the protocol: decides what to send next and how to react to each response.
//!
//! [`Membership`] is the state machine of one member. It runs in whichever process acts as that member: a
//! client, or a node on its behalf. It performs no I/O and never blocks. The caller passes in the current time,
//! and each response along with the [`Sent`] value of its request.
//!
//! ```text
//!            ┌─────────────── lost: timeout expired or request rejected ◀───────────┐
//!            ▼                                                                      │
//!         joining ── request ─▶ Join ── answered ─▶ member ── request ─▶ Heartbeat ─┘
//!                                                     │  ▲
//!                            Change.revoked: finish   ▼  │ released: report immediately
//!                                                  releasing
//! ```
//!
//! **Choosing an id when rejoining.** A member that was fenced, or whose timeout expired by its own clock,
//! rejoins with the *same* id. If the coordinator has not removed the member yet, the member keeps its
//! partitions. With a new id, the member would get the partitions back only after its old session has expired.
//! Requests from before the rejoin that arrive late are harmless, because the coordinator ignores or rejects
//! them. Their revision is outdated if the member was never removed, and their epoch is outdated if it was.
//!
//! A member that is *unknown* to the coordinator, or that has left, rejoins with a new id. Nothing is reserved
//! for the old id, and the member cannot tell why it was removed. Another process might have sent a leave
//! request for it, possibly in the same epoch in which the member would now join. With the old id, the
//! coordinator could not tell such late requests from new ones.
//!
//! Invariant: a process that is not a member owns nothing.
//!
//! A member owns the partitions in its latest assignment and those it is still releasing. If it gets one of the latter
//! back, only [`Membership::released`] lets it resume.

mod change;

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_types::{ErrorCode, Gather as _, PartitionId, mutant};

pub use change::{Ask, Change, MemberRequest, Sent, Verdict};

use crate::{Epoch, MemberAnswer, PartitionSet, Revision, Uptime};

/// State of one member, as seen by the member itself.
#[derive(Debug, Clone)]
pub struct Membership {
    rebalance_timeout: Duration,
    /// Incremented whenever the member has to rejoin. Responses to requests sent before the last increment are
    /// ignored.
    life: u32,
    /// Number of requests created.
    request_count: u32,
    /// End of the session. `None` while this process is not a member.
    session_until: Option<Uptime>,
    /// Send time of the request whose response revoked partitions. `None` if nothing is revoked, or if the
    /// coordinator has already confirmed the release.
    revocation_started_at: Option<Uptime>,
    epoch: Epoch,
    seen: Revision,
    assigned: BTreeSet<PartitionId>,
    giving_up: BTreeSet<PartitionId>,
    /// Whether the next heartbeat must list the owned partitions. This is necessary if the member has released
    /// partitions, or was told to release partitions that it does not have.
    must_report_owned: bool,
    /// Number of the first request that contained the current list of owned partitions. `None` if that list has
    /// not been sent yet.
    reported_in: Option<u32>,
}

impl Membership {
    /// Creates the state of a process that has not joined yet. `rebalance_timeout` is the time limit for
    /// releasing partitions, as stated in the join request.
    pub fn new(rebalance_timeout: Duration) -> Self {
        Self {
            rebalance_timeout,
            life: 0,
            request_count: 0,
            session_until: None,
            revocation_started_at: None,
            epoch: Epoch::default(),
            seen: Revision::default(),
            assigned: BTreeSet::new(),
            giving_up: BTreeSet::new(),
            must_report_owned: false,
            reported_in: None,
        }
    }

    /// Returns the next request. Send it within one heartbeat interval of the previous one, or immediately if
    /// [`is_due`](Membership::is_due) returns true.
    ///
    /// With long polling, the coordinator delays each response until it has something to report. The next
    /// request must then follow as soon as the previous one is answered.
    pub fn request(&mut self, now: Uptime) -> MemberRequest {
        assert!(
            self.is_member() || (self.assigned.is_empty() && self.giving_up.is_empty()),
            "a process that is no member owns partitions: {self:?}"
        );
        self.request_count = self.request_count.saturating_add(1);
        let ask = match self.is_member() {
            false => Ask::Join,
            true => {
                let owned = self.must_report_owned.then(|| self.owned());
                if self.must_report_owned {
                    self.reported_in.get_or_insert(self.request_count);
                }
                Ask::Heartbeat { epoch: self.epoch, seen: self.seen, owned }
            }
        };
        MemberRequest { sent: Sent { life: self.life, number: self.request_count, at: now }, ask }
    }

    /// Handles the response to a request and returns the resulting changes to the member's assignment. Ignores
    /// stale responses, and responses that arrive after the member's timeout has expired.
    pub fn answered(&mut self, sent: Sent, now: Uptime, answer: &MemberAnswer) -> Change {
        let late = self.tick(now);
        let sent = if mutant!(TimeFromHearing) { Sent { at: now, ..sent } } else { sent };
        let is_outdated = answer.revision < self.seen || answer.epoch < self.epoch;
        let until = sent.at.plus(answer.session_timeout);
        let comes_too_late = !self.is_member() && until <= now;
        if sent.life != self.life || is_outdated || comes_too_late {
            return late;
        }
        let before = self.owned();
        self.session_until = self.session_until.max(Some(until));
        self.epoch = answer.epoch;
        let is_newly_asked = self.track_revocation(sent, answer);
        let mut change = match &answer.assignment {
            Some(assignment) => self.assign(assignment),
            None => Change::default(),
        };
        self.seen = answer.revision;
        if self.reported_in.is_some_and(|reported_in| reported_in <= sent.number) {
            (self.must_report_owned, self.reported_in) = (false, None);
        }
        // If the response that assigned the revoked partitions was lost, the member never received them. It
        // must then report that it does not own them.
        self.must_report_owned |= is_newly_asked && self.giving_up.is_empty();
        if self.is_over(now) {
            self.reset();
            change = Change { lost: before, ..Change::default() };
        }
        change
    }

    /// Handles a rejected request and returns what the member must do next.
    pub fn refused(&mut self, sent: Sent, code: ErrorCode) -> Verdict {
        // Only a rejection of the latest request counts. A rejection of an earlier request might be based on
        // stale state.
        if sent.life != self.life || sent.number != self.request_count {
            return Verdict::Outdated;
        }
        match code {
            ErrorCode::UnknownMember => Verdict::JoinAs { is_new_id: true, lost: self.reset() },
            ErrorCode::FencedMember => Verdict::JoinAs { is_new_id: false, lost: self.reset() },
            ErrorCode::InstanceInUse => Verdict::PlaceTaken,
            code if code.is_retriable() => Verdict::Again,
            _ => Verdict::Fatal,
        }
    }

    /// Marks revoked partitions as released. Call this once the application has stopped processing them.
    /// Ignores partitions that are not being released. If the coordinator has since assigned some of them to
    /// this member again, returns those as new partitions.
    pub fn released(&mut self, partitions: &PartitionSet) -> Change {
        let freed: Vec<PartitionId> =
            partitions.iter().filter(|partition| self.giving_up.remove(partition)).collect();
        if !freed.is_empty() {
            (self.must_report_owned, self.reported_in) = (true, None);
        }
        let assigned = freed.into_iter().filter(|partition| self.assigned.contains(partition)).collect();
        Change { assigned, ..Change::default() }
    }

    /// Checks the member's timeouts. If the session has expired, or revoked partitions were not released in
    /// time, the member loses all its partitions.
    pub fn tick(&mut self, now: Uptime) -> Change {
        let lost = match self.is_over(now) {
            true => self.reset(),
            false => PartitionSet::default(),
        };
        Change { lost, ..Change::default() }
    }

    /// Returns the time at which [`Membership::tick`] must be called if no response arrives before then.
    pub fn deadline(&self) -> Option<Uptime> {
        self.session_until.into_iter().chain(self.release_by()).min()
    }

    /// Returns the time at which the session ends. Each response extends the session. Returns `None` while this
    /// process is not a member.
    pub fn session_until(&self) -> Option<Uptime> {
        self.session_until
    }

    /// Returns the time by which the coordinator must learn that the revoked partitions have been released.
    /// Returns `None` if no partitions are revoked, or if the coordinator has already confirmed their release.
    pub fn release_by(&self) -> Option<Uptime> {
        Some(self.revocation_started_at?.plus(self.rebalance_timeout))
    }

    /// Returns true if the coordinator is waiting for a report that has not been sent yet. In that case, send a
    /// heartbeat immediately, even if another one is in flight.
    pub fn is_due(&self) -> bool {
        self.must_report_owned && self.reported_in.is_none()
    }

    /// Returns the maximum time that the coordinator may delay a heartbeat response while it has nothing to
    /// report. `heartbeat_interval` is the interval requested by the coordinator.
    ///
    /// The result is at most half the rebalance timeout, because a delay leaves less time to release the
    /// partitions that the response revokes.
    pub fn wait_max(&self, heartbeat_interval: Duration) -> Duration {
        heartbeat_interval.min(self.rebalance_timeout / 2)
    }

    /// Returns whether this process is a member, as far as it knows.
    pub fn is_member(&self) -> bool {
        self.session_until.is_some()
    }

    /// Returns a counter that is incremented whenever the member has to rejoin. Responses to requests sent
    /// before the last increment are ignored.
    pub fn life(&self) -> u32 {
        self.life
    }

    /// Returns the epoch to use in commits, or `None` while this process is not a member.
    pub fn epoch(&self) -> Option<Epoch> {
        self.is_member().then_some(self.epoch)
    }

    /// Returns the latest revision that the member has received.
    pub fn seen(&self) -> Revision {
        self.seen
    }

    /// Returns all partitions that the member owns, including those it is still releasing. The member can
    /// commit offsets for all of these partitions.
    pub fn owned(&self) -> PartitionSet {
        self.assigned.union(&self.giving_up).copied().collect()
    }

    /// Returns whether the member owns the partition.
    pub fn owns(&self, partition: PartitionId) -> bool {
        self.assigned.contains(&partition) || self.giving_up.contains(&partition)
    }

    /// Returns the revoked partitions that the application is still processing.
    pub fn giving_up(&self) -> PartitionSet {
        self.giving_up.iter().copied().collect()
    }

    /// If this response announces a new revocation, starts the release deadline and returns true. A late
    /// response to a revocation that has already ended has an old revision and does not restart the deadline.
    fn track_revocation(&mut self, sent: Sent, answer: &MemberAnswer) -> bool {
        let is_newly_asked = answer.is_to_give_up && answer.revision != self.seen;
        if !answer.is_to_give_up {
            self.revocation_started_at = None;
        } else if is_newly_asked {
            self.revocation_started_at = Some(sent.at);
        }
        is_newly_asked
    }

    /// Applies a new assignment. The assignment may give back a partition that the member is still releasing.
    /// The release must then finish first, because the application has already been told to stop processing the
    /// partition.
    fn assign(&mut self, assignment: &PartitionSet) -> Change {
        let assigned: BTreeSet<PartitionId> = assignment.iter().gather();
        let begun = assigned.difference(&self.assigned).filter(|partition| !self.giving_up.contains(partition));
        let begun = begun.copied().collect();
        let gone: Vec<PartitionId> = self.assigned.difference(&assigned).copied().collect();
        let revoked = gone.into_iter().filter(|partition| self.giving_up.insert(*partition)).collect();
        self.assigned = assigned;
        Change { assigned: begun, revoked, ..Change::default() }
    }

    fn is_over(&self, now: Uptime) -> bool {
        self.deadline().is_some_and(|deadline| deadline <= now)
    }

    /// Resets a member that has lost all its partitions and has to rejoin. Returns those partitions.
    fn reset(&mut self) -> PartitionSet {
        let lost = self.owned();
        let (life, request_count) = (self.life.saturating_add(1), self.request_count);
        *self = Self { life, request_count, ..Self::new(self.rebalance_timeout) };
        lost
    }
}
