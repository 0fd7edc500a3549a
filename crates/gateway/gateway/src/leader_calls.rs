//! Takes a call to the leader of a partition or to the coordinator of a group. Finds that node, gives it up once it has
//! been replaced, and repeats what is harmless.
//!
//! A paused node neither answers nor closes its connections. For example, node 1 sends a read to node 3, which has just
//! been paused. After 0.7 s, node 2 leads the partition. Node 1 notices that at its next check, and asks node 2.
//!
//! The calls take and return the broker's types, and check no rights. Only a call to another node becomes protobuf.
//!
//! Invariants:
//! - A call with [`Effect::Once`] is repeated only after an error that says that it has had no effect.
//! - Only the node that a client has called repeats a call.

mod append;
mod delete_records;
mod fetch;
mod list_offsets;
mod read_key;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker::{Broker, BrokerError, LeaderHint};
use highwater_consumer_groups::GroupName;
use highwater_proto::{UnaryCall, v1};
use highwater_types::limits::{ELECTION_PATIENCE, GROUP_CALL_TIMEOUT_MS};
use highwater_types::{Backoff, ErrorCode, NodeId, PartitionIndex};
use tokio::time::{Instant, sleep};

pub use self::append::{BatchTerms, Payload};
pub use self::fetch::{FetchFormat, PartitionFetch};
pub(crate) use self::fetch::{LocalFetch, fetch_here};
pub use self::read_key::KeyRead;
use crate::Session;
use crate::forward::{
    Forwarding, LeaderPart, Origin, Within, missing_result, response_lost, split_by_leader, timed_out,
};

/// Time until the first look at whether a silent node still leads, and the longest between later ones. Most calls are
/// answered before the first, and a long poll should cost little.
const CHECKS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_millis(400));
/// Shortest and longest pause before a call is repeated. A transfer of leadership takes a few milliseconds.
const PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(200));

/// Pause of a lasting task, such as a queue's consumer, before it asks a leader or a coordinator again.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How often a stream looks for new leaders. A paused leader cannot report its successor.
pub const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What a call changes. That decides what may happen if its answer is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Changes nothing.
    Read,
    /// A second call changes nothing more than the first, even if one of them arrives late.
    Idempotent,
    /// A second call could have another effect, so only the client can decide whether to repeat it.
    Once,
}

impl Effect {
    fn allows_repeat_after(self, code: ErrorCode) -> bool {
        match code {
            ErrorCode::NotLeader
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::Unavailable => true,
            ErrorCode::Timeout => self != Self::Once,
            _ => false,
        }
    }
}

/// Whose leader executes a call.
#[derive(Debug, Clone, Copy)]
pub enum Place<'a> {
    /// A partition, by the name of its topic and its index.
    Partition(&'a str, u32),
    /// A consumer group or a share group.
    Group(&'a GroupName),
}

/// Calls leaders for one sender. A leader of `None` is this node, which also says why if no leader is known.
#[derive(Clone, Copy)]
pub struct LeaderCalls<'a> {
    pub(crate) broker: &'a Broker,
    forwarding: &'a Forwarding,
    origin: Origin,
    reads_followers: bool,
}

/// Decides for how long one call is repeated.
pub struct Patience<'a> {
    calls: LeaderCalls<'a>,
    /// Most calls never fail, so they need neither the time nor the pauses.
    ends_at: Option<Instant>,
    backoff: Option<Backoff>,
}

impl Session {
    /// Returns the patience for work of this sender that consists of several calls.
    pub fn patience(&self) -> Patience<'_> {
        self.leader_calls().patience()
    }

    /// Returns what calls leaders for this sender.
    pub(crate) fn leader_calls(&self) -> LeaderCalls<'_> {
        LeaderCalls::new(&self.broker, &self.forwarding, self.origin)
    }
}

impl<'a> LeaderCalls<'a> {
    /// A call from another node is executed here, and is not repeated.
    pub fn new(broker: &'a Broker, forwarding: &'a Forwarding, origin: Origin) -> Self {
        Self { broker, forwarding, origin, reads_followers: false }
    }

    /// Decides whether a fetch at this node may also be served by its follower of the partition.
    pub fn reading_followers(self, reads_followers: bool) -> Self {
        Self { reads_followers, ..self }
    }

    /// Returns the calls that this node makes for itself.
    pub fn of_node(broker: &'a Broker, forwarding: &'a Forwarding) -> Self {
        Self::new(broker, forwarding, Origin::ThisNode)
    }

    /// Makes a call, and repeats it through an election as far as its effect allows. Cancel-safe if `attempt` is.
    pub async fn call<T, F>(
        self,
        place: Place<'_>,
        effect: Effect,
        mut attempt: impl FnMut(Option<LeaderHint>) -> F,
    ) -> Result<T, BrokerError>
    where
        F: Future<Output = Result<T, BrokerError>>,
    {
        let (mut patience, mut earlier) = (self.patience(), None);
        loop {
            let leader = self.leader(place).await?;
            let error = match self.while_leading(place, leader.as_ref(), effect, attempt(leader.clone())).await
            {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            let is_repeated = self.may_repeat(place, effect, error.code);
            let error = after(earlier.take(), error);
            if !(is_repeated && patience.pause().await) {
                return Err(error);
            }
            earlier = Some(error);
        }
    }

    /// Repeats work that consists of several calls after any retriable error, for at most `limit`. It goes on while the
    /// node stops, because such work can give back what a client has held.
    pub async fn repeat<T, F>(self, limit: Duration, mut attempt: impl FnMut() -> F) -> Result<T, BrokerError>
    where
        F: Future<Output = Result<T, BrokerError>>,
    {
        let (ends_at, mut backoff) = (Instant::now() + limit, self.backoff());
        loop {
            match attempt().await {
                Err(error) if error.code.is_retriable() && Instant::now() < ends_at => {
                    sleep(backoff.next_wait()).await
                }
                outcome => return outcome,
            }
        }
    }

    /// Sends one request to another node that coordinates a group, and may hold back its answer for `wait`.
    pub async fn ask_coordinator<R: UnaryCall>(
        self,
        node: &LeaderHint,
        effect: Effect,
        request: R,
        wait: Duration,
    ) -> Result<R::Response, BrokerError> {
        let within = Within { work: Duration::from_millis(GROUP_CALL_TIMEOUT_MS), wait };
        self.forwarding.call(node, effect, request, within).await
    }

    /// Like [`LeaderCalls::call`], for several partitions of a topic. `attempt` gets the positions in `partitions` that one
    /// node leads, and returns an outcome for each. Only those that have failed are repeated.
    ///
    /// # Errors
    /// Fails as a whole if the request is invalid, or if this node refuses all of it.
    async fn call_each<T, F>(
        self,
        topic: &str,
        partitions: &[u32],
        effect: Effect,
        attempt: impl Fn(Option<LeaderHint>, Vec<usize>) -> F,
    ) -> Result<Vec<Result<T, BrokerError>>, BrokerError>
    where
        F: Future<Output = Result<Vec<Result<T, BrokerError>>, BrokerError>>,
    {
        let place = |position: usize| Place::Partition(topic, partitions[position]);
        let mut outcomes: Vec<Option<Result<T, BrokerError>>> = partitions.iter().map(|_| None).collect();
        let (mut open, mut patience): (Vec<usize>, _) = ((0..partitions.len()).collect(), self.patience());
        loop {
            let mut calls = Vec::new();
            for LeaderPart { leader, indexes } in
                split_by_leader(open.iter().map(|position| self.partition_leader(topic, partitions[*position])))
            {
                let positions: Vec<usize> = indexes.into_iter().map(|index| open[index]).collect();
                let (first, call) = (place(positions[0]), attempt(leader.clone(), positions.clone()));
                calls.push(async move {
                    (self.while_leading(first, leader.as_ref(), effect, call).await, leader, positions)
                });
            }
            open.clear();
            for (answer, leader, positions) in join_all(calls).await {
                let is_all_here = leader.is_none() && positions.len() == partitions.len();
                let (mut answers, otherwise) = match answer {
                    Ok(answers) => (answers.into_iter(), missing_result()),
                    Err(error) if is_all_here || error.code == ErrorCode::InvalidRequest => return Err(error),
                    Err(error) => (Vec::new().into_iter(), error),
                };
                for position in positions {
                    let index = PartitionIndex(partitions[position]);
                    let outcome =
                        answers.next().unwrap_or_else(|| Err(otherwise.clone().with_partition(index)));
                    if outcome.as_ref().is_err_and(|error| self.may_repeat(place(position), effect, error.code))
                    {
                        open.push(position);
                    }
                    let earlier = outcomes[position].take().and_then(Result::err);
                    outcomes[position] = Some(outcome.map_err(|error| after(earlier, error)));
                }
            }
            open.sort_unstable();
            if open.is_empty() || !patience.pause().await {
                return Ok(outcomes.into_iter().map(|outcome| outcome.expect("each was asked")).collect());
            }
        }
    }

    /// Returns the node that must execute a call. For a group, waits briefly if there is none.
    pub async fn leader(self, place: Place<'_>) -> Result<Option<LeaderHint>, BrokerError> {
        match place {
            Place::Partition(topic, index) => Ok(self.partition_leader(topic, index)),
            Place::Group(_) if self.origin == Origin::Node => Ok(None),
            Place::Group(group) => self.broker.groups().coordinator_elsewhere(group).await,
        }
    }

    /// Like [`LeaderCalls::leader`], for a partition.
    pub fn partition_leader(self, topic: &str, index: u32) -> Option<LeaderHint> {
        match self.origin {
            Origin::Client | Origin::ThisNode => {
                self.broker.partitions().leader_elsewhere(topic, PartitionIndex(index))
            }
            Origin::Node => None,
        }
    }

    /// Waits for the answer to one attempt, unless it can no longer be expected from `leader`.
    pub async fn while_leading<T>(
        self,
        place: Place<'_>,
        leader: Option<&LeaderHint>,
        effect: Effect,
        call: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        let Some(asked) = leader else { return call.await };
        let lost = async {
            match (effect, place) {
                // A leader that has handed over still answers, and nobody else knows what has become of the call.
                (Effect::Once, _) => {
                    self.until_replaced(place, leader).await;
                    self.until_unreachable(asked.node).await;
                }
                (Effect::Read, Place::Partition(topic, index)) => {
                    let is_replaced = || self.partition_leader(topic, index).as_ref() != leader;
                    until(|| is_replaced() || !self.broker.cluster().is_reachable(asked.node)).await;
                }
                (Effect::Read | Effect::Idempotent, _) => self.until_replaced(place, leader).await,
            }
        };
        tokio::select! {
            biased;
            answer = call => answer,
            () = lost => Err(response_lost(asked, effect, "it no longer leads, or does not respond")),
        }
    }

    /// Gives up work that depends on a partition's leader, even on this node, as soon as there is another one.
    pub async fn unless_replaced<T>(
        self,
        topic: &str,
        index: u32,
        work: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        let asked = self.partition_leader(topic, index);
        tokio::select! {
            biased;
            outcome = work => outcome,
            () = self.until_replaced(Place::Partition(topic, index), asked.as_ref()) => {
                Err(BrokerError::new(ErrorCode::LeaderNotAvailable, "the partition has a new leader; try again"))
            }
        }
    }

    /// Completes once `leader` no longer leads. Cancel-safe.
    pub async fn until_replaced(self, place: Place<'_>, leader: Option<&LeaderHint>) {
        match place {
            Place::Partition(topic, index) => {
                until(|| self.partition_leader(topic, index).as_ref() != leader).await
            }
            Place::Group(group) => {
                // This node's views of who leads can differ for a moment, so a healthy coordinator gets time to answer.
                sleep(CHECKS.0).await;
                // No polling, because thousands of idle consumers each have a call.
                let before = leader.map_or(self.broker.cluster().node(), |leader| leader.node);
                self.broker.groups().coordinator_changed(group, before).await;
            }
        }
    }

    /// Waits for a read of what one node knows, as long as that node answers pings.
    pub async fn while_reachable<T>(
        self,
        node: &LeaderHint,
        read: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        tokio::select! {
            biased;
            answer = read => answer,
            () = self.until_unreachable(node.node) => Err(timed_out(node, Effect::Read)),
        }
    }

    async fn until_unreachable(self, node: NodeId) {
        until(|| !self.broker.cluster().is_reachable(node)).await;
    }

    /// Returns whether a call that has failed with this code is harmless to repeat, and may soon succeed. Without a majority
    /// of the replicas, there will be no election, and the client should hear of it at once.
    pub(crate) fn may_repeat(self, place: Place<'_>, effect: Effect, code: ErrorCode) -> bool {
        effect.allows_repeat_after(code)
            && match place {
                Place::Partition(topic, index) => {
                    self.broker.partitions().can_elect(topic, PartitionIndex(index))
                }
                Place::Group(group) => self.broker.groups().can_elect(group),
            }
    }

    /// Like [`LeaderCalls::may_repeat`], for a read of groups or transactions whose coordinators the broker finds itself.
    pub(crate) fn may_ask_coordinators_again(self, code: ErrorCode) -> bool {
        Effect::Read.allows_repeat_after(code) && self.broker.groups().can_elect_all()
    }

    /// Returns the patience for a call that its caller repeats itself. An election is counted from the first failure.
    pub fn patience(self) -> Patience<'a> {
        Patience { calls: self, ends_at: None, backoff: None }
    }

    /// Like [`LeaderCalls::patience`], with a deadline.
    pub fn patience_until(self, ends_at: Instant) -> Patience<'a> {
        Patience { ends_at: Some(ends_at), ..self.patience() }
    }

    /// Returns the pauses between the attempts to reach a leader.
    pub fn backoff(self) -> Backoff {
        Backoff::new(PAUSES.0, PAUSES.1, Arc::clone(self.broker.random()))
    }
}

impl Patience<'_> {
    /// Like [`Patience::pause`], if a read has failed at a partition that may soon have a leader again.
    pub async fn pause_after_read(&mut self, error: &v1::ErrorDetail) -> bool {
        let may_repeat =
            |(index, code)| self.calls.may_repeat(Place::Partition(&error.topic, index), Effect::Read, code);
        error.partition.zip(error.error_code()).is_some_and(may_repeat) && self.pause().await
    }

    /// Waits for the next attempt. Returns false at once if there is none.
    pub async fn pause(&mut self) -> bool {
        let calls = self.calls;
        let ends_at = *self.ends_at.get_or_insert_with(|| Instant::now() + ELECTION_PATIENCE);
        if calls.origin == Origin::Node || Instant::now() >= ends_at || calls.broker.partitions().is_stopping()
        {
            return false;
        }
        sleep(self.backoff.get_or_insert_with(|| calls.backoff()).next_wait()).await;
        true
    }
}

/// Returns what the client should hear after two failures. An unknown outcome stays, because a later error that invites
/// another try would say that nothing has happened.
pub(crate) fn after(earlier: Option<BrokerError>, error: BrokerError) -> BrokerError {
    earlier.filter(|unknown| unknown.code == ErrorCode::Timeout && error.code.is_retriable()).unwrap_or(error)
}

/// Converts a time for a request. Another node would not wait at all for a fraction of a millisecond.
fn whole_ms(time: Duration) -> u32 {
    time.as_micros().div_ceil(1000).try_into().unwrap_or(u32::MAX)
}

async fn until(holds: impl Fn() -> bool) {
    let mut pause = CHECKS.0;
    loop {
        sleep(pause).await;
        if holds() {
            return;
        }
        pause = CHECKS.1.min(pause * 2);
    }
}
