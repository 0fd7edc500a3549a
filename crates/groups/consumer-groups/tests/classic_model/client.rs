//! A client that uses the classic protocol, and the messages it exchanges with the coordinator. All times are
//! in whole seconds.

use highwater_consumer_groups::classic::{JoinedGeneration, SyncedGeneration, assigned_partitions};
use highwater_consumer_groups::{Epoch, MemberId};

pub(crate) const SESSION: u64 = 2;
pub(crate) const REBALANCE: u64 = 3;

/// A request from a client.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Ask {
    /// `pending` is set while the request waits at the coordinator.
    Join {
        is_new: bool,
        pending: Option<Epoch>,
    },
    Sync {
        generation: Epoch,
        assignments: Vec<(MemberId, Vec<u8>)>,
    },
    Beat {
        generation: Epoch,
    },
    Leave,
    /// `owners` is the number of times that the partition had changed owners when the commit was sent.
    Commit {
        generation: Epoch,
        partition: u8,
        owners: u32,
    },
}

/// Content of a message.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Body {
    Request(Ask),
    IdIssued,
    Joined { generation: Epoch, members: Vec<MemberId> },
    Synced(Vec<u8>),
    Alive,
    Refusal(&'static str),
}

/// A message in flight.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Message {
    /// Index of the client.
    pub(crate) client: usize,
    /// Member id of the client when it sent the request.
    pub(crate) id: u32,
    /// Sequence number of the request. A client ignores responses to all but its latest request.
    pub(crate) number: u32,
    pub(crate) sent_at: u64,
    pub(crate) body: Body,
}

impl Message {
    pub(crate) fn is_request(&self) -> bool {
        matches!(self.body, Body::Request(_))
    }

    pub(crate) fn is_commit(&self) -> bool {
        matches!(self.body, Body::Request(Ask::Commit { .. }))
    }
}

/// A process that can join the group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Client {
    /// Current member id.
    pub(crate) id: u32,
    /// Whether the coordinator might already know the id.
    pub(crate) has_id: bool,
    /// Sequence number of the last request.
    pub(crate) number: u32,
    /// Whether the client is waiting for a response to its last request.
    pub(crate) is_waiting: bool,
    /// Generation that the client has joined.
    pub(crate) generation: Option<Epoch>,
    /// Partitions that the application processes.
    pub(crate) owned: Vec<u8>,
    /// The session ends at this time, unless a response extends it.
    pub(crate) session_until: Option<u64>,
    /// Time by which the client must rejoin. `None` if it does not have to.
    pub(crate) rejoin_by: Option<u64>,
    /// Group members listed in the join response, if this client is the leader. Kept until the client has
    /// received its own assignment.
    pub(crate) members: Vec<MemberId>,
    /// Whether the client has joined but has not requested its assignment yet.
    pub(crate) must_sync: bool,
}

impl Client {
    /// Returns whether the client is in the group, as far as it knows.
    pub(crate) fn is_inside(&self) -> bool {
        self.has_id
    }

    /// Starts over with a new member id and without partitions.
    pub(crate) fn restart(&mut self) {
        *self = Self { id: self.id + 1, number: self.number, ..Self::default() };
    }

    /// If a timeout has expired, restarts the client with a new member id and without partitions.
    pub(crate) fn look_at_clock(&mut self, now: u64) {
        let deadlines = [self.session_until, self.rejoin_by];
        if deadlines.into_iter().flatten().any(|deadline| deadline <= now) {
            self.restart();
        }
    }

    /// Returns the next request, if the client has anything to send.
    pub(crate) fn next_ask(&mut self, partitions: u8) -> Option<Ask> {
        if !self.has_id {
            return None;
        }
        let Some(generation) = self.generation.filter(|_| self.rejoin_by.is_none()) else {
            // The client releases all partitions before it rejoins. While the request is pending, the
            // coordinator keeps the session alive.
            self.owned.clear();
            (self.generation, self.rejoin_by, self.session_until) = (None, None, None);
            return Some(Ask::Join { is_new: false, pending: None });
        };
        if !self.must_sync {
            return Some(Ask::Beat { generation });
        }
        let members = &self.members;
        let share = |(place, member): (usize, &MemberId)| {
            let its = (0..partitions).filter(|partition| usize::from(*partition) % members.len() == place);
            (member.clone(), its.collect())
        };
        Some(Ask::Sync { generation, assignments: members.iter().enumerate().map(share).collect() })
    }

    /// Returns whether the message belongs to the client's unanswered request.
    pub(crate) fn awaits(&self, message: &Message) -> bool {
        self.is_waiting && message.id == self.id && message.number == self.number
    }

    pub(crate) fn hear(&mut self, message: &Message, now: u64) {
        if !self.awaits(message) {
            return;
        }
        self.is_waiting = false;
        match &message.body {
            Body::Request(_) => {}
            Body::IdIssued => self.has_id = true,
            Body::Joined { generation, members } => {
                (self.has_id, self.must_sync, self.generation) = (true, true, Some(*generation));
                self.members.clone_from(members);
                // The session has not expired: the coordinator kept it alive while the join request was waiting
                // for a response.
                self.session_until = Some(now + SESSION);
            }
            Body::Synced(assignment) => {
                self.must_sync = false;
                self.members.clear();
                self.owned.clone_from(assignment);
                self.session_until = Some(message.sent_at + SESSION);
            }
            Body::Alive => self.session_until = Some(message.sent_at + SESSION),
            Body::Refusal("REBALANCE_IN_PROGRESS") => {
                self.session_until = Some(message.sent_at + SESSION);
                self.rejoin_by = self.rejoin_by.or(Some(message.sent_at + REBALANCE));
                self.must_sync = false;
            }
            Body::Refusal(_) => self.restart(),
        }
        self.look_at_clock(now);
    }
}

pub(crate) fn joined(joined: &JoinedGeneration) -> Body {
    let members = joined.members.iter().map(|member| member.member.clone()).collect();
    Body::Joined { generation: joined.generation, members }
}

pub(crate) fn synced(synced: &SyncedGeneration) -> Body {
    let assigned = assigned_partitions(&synced.assignment).unwrap_or_default();
    Body::Synced(assigned.into_iter().map(|(_, index)| index.0 as u8).collect())
}
