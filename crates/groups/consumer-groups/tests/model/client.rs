//! A client built on the real member state machine, and the messages it exchanges with the coordinator. All
//! times are in whole seconds.

use std::time::Duration;

use highwater_consumer_groups::membership::{Ask as MemberAsk, Change, Sent, Verdict};
use highwater_consumer_groups::{Epoch, MemberAnswer, Membership, PartitionSet, Revision, Uptime};
use highwater_types::{ErrorCode, PartitionId};

pub(crate) const SESSION: u64 = 3;
pub(crate) const REBALANCE: u64 = 2;

/// A request from a client.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Ask {
    /// A request created by the member state machine.
    Member(MemberAsk),
    Leave,
    /// A commit. `owners` is the number of times that the partition had changed owners when the commit was
    /// sent.
    Commit {
        epoch: Epoch,
        partition: PartitionId,
        owners: u32,
    },
}

/// Content of a message.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Body {
    Request(Ask),
    Answer(Told),
    Refusal(&'static str),
}

/// A response to a member.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Told {
    epoch: Epoch,
    revision: Revision,
    assignment: Option<PartitionSet>,
    is_to_give_up: bool,
}

/// A message in flight.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Message {
    /// Index of the client in [`World::clients`](super::world::World::clients).
    pub(crate) client: usize,
    /// Member id of the client when it sent the request.
    pub(crate) id: u32,
    pub(crate) sent: Sent,
    pub(crate) body: Body,
}

/// A process that can join the group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Client {
    /// Current member id.
    pub(crate) id: u32,
    /// Member state machine. `None` before the client joins and after it leaves.
    pub(crate) membership: Option<Membership>,
    /// Last request created by the member state machine.
    pub(crate) last: Option<Sent>,
    /// Partitions that the application is processing: those that were assigned and have not since been released
    /// or lost. Derived from the changes that the member state machine reports.
    pub(crate) processes: Vec<PartitionId>,
}

impl Client {
    /// Returns whether the client is a member, as far as it knows.
    pub(crate) fn is_member(&self) -> bool {
        self.membership.as_ref().is_some_and(Membership::is_member)
    }

    /// Returns all partitions that the client owns, from its own point of view.
    pub(crate) fn owned(&self) -> PartitionSet {
        self.membership.as_ref().map(Membership::owned).unwrap_or_default()
    }

    /// Returns the revoked partitions that the client is still processing.
    pub(crate) fn giving_up(&self) -> PartitionSet {
        self.membership.as_ref().map(Membership::giving_up).unwrap_or_default()
    }

    /// Returns whether the message belongs to the client's current membership.
    pub(crate) fn is_mine(&self, message: &Message) -> bool {
        let is_life = |membership: &Membership| membership.life() == message.sent.life;
        message.id == self.id && self.membership.as_ref().is_some_and(is_life)
    }

    /// Returns the next request from the member state machine. Creates the state machine if necessary.
    pub(crate) fn request(&mut self, now: u64) -> (Sent, Ask) {
        let new = || Membership::new(Duration::from_secs(REBALANCE));
        let request = self.membership.get_or_insert_with(new).request(uptime(now));
        self.last = Some(request.sent);
        (request.sent, Ask::Member(request.ask))
    }

    /// Stops processing all revoked partitions.
    pub(crate) fn give_up(&mut self) {
        let giving_up = self.giving_up();
        let Some(membership) = &mut self.membership else { return };
        let change = membership.released(&giving_up);
        self.processes.retain(|partition| !giving_up.contains(*partition));
        self.follow(&change);
    }

    /// Replaces the process with a new one that has a new member id.
    pub(crate) fn go(&mut self) {
        *self = Self { id: self.id + 1, ..Self::default() };
    }

    /// Handles timeouts that have expired by the client's own clock.
    pub(crate) fn look_at_clock(&mut self, now: u64) {
        if let Some(membership) = &mut self.membership {
            let change = membership.tick(uptime(now));
            self.follow(&change);
        }
    }

    pub(crate) fn hear(&mut self, message: &Message, now: u64) {
        let Some(membership) = self.membership.as_mut().filter(|_| message.id == self.id) else { return };
        let change = match &message.body {
            Body::Answer(told) => membership.answered(message.sent, uptime(now), &answer_of(told)),
            Body::Refusal(code) => {
                match membership.refused(message.sent, ErrorCode::from_name(code).unwrap()) {
                    Verdict::JoinAs { is_new_id, lost } => {
                        self.id += u32::from(is_new_id);
                        Change { lost, ..Change::default() }
                    }
                    Verdict::Outdated => return,
                    verdict => panic!("{verdict:?}"),
                }
            }
            Body::Request(_) => return,
        };
        self.follow(&change);
    }

    fn follow(&mut self, change: &Change) {
        self.processes.retain(|partition| !change.lost.contains(*partition));
        for partition in change.assigned.iter() {
            assert!(!self.processes.contains(&partition), "{partition} begins twice");
            self.processes.push(partition);
        }
        self.processes.sort_unstable();
        let revoked_too_early = change.revoked.iter().find(|partition| !self.processes.contains(partition));
        assert_eq!(revoked_too_early, None, "revoked though it was never begun");
    }
}

fn uptime(seconds: u64) -> Uptime {
    Uptime(Duration::from_secs(seconds))
}

/// Converts a response to message content.
pub(crate) fn body_of(answer: &MemberAnswer) -> Body {
    Body::Answer(Told {
        epoch: answer.epoch,
        revision: answer.revision,
        assignment: answer.assignment.clone(),
        is_to_give_up: answer.is_to_give_up,
    })
}

fn answer_of(told: &Told) -> MemberAnswer {
    MemberAnswer {
        epoch: told.epoch,
        revision: told.revision,
        assignment: told.assignment.clone(),
        is_to_give_up: told.is_to_give_up,
        heartbeat_interval: Duration::from_secs(SESSION) / 5,
        session_timeout: Duration::from_secs(SESSION),
    }
}
