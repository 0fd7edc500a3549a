//! Keeps a member in its group, even if the application is slow. This task always has a heartbeat pending at
//! the coordinator. [`Membership`] interprets the responses, and the task immediately stores the result in
//! [`Member`].

mod requests;

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_group_member::membership::{Ask, Change, MemberRequest, Sent, Verdict};
use highwater_group_member::{Epoch, MemberAnswer, Membership, PartitionSet, Revision, Uptime};
use highwater_proto::v1;
use highwater_types::{Backoff, ErrorCode, Gather as _, PartitionId, PartitionIndex, Random, TopicId};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::error::ClientError;
use crate::group::member::{Identity, Member, Phase};

/// Maximum number of heartbeats in flight. The coordinator holds one until there is a change to report. The
/// others report released partitions in the meantime.
const IN_FLIGHT_MAX: usize = 4;
/// Time allowed for a response, on top of the time for which the coordinator may hold the heartbeat.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Interval between log messages while another process is using the instance id.
const TAKEN_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A request and its response.
type Answered = (Sent, Result<v1::GroupMembership, ClientError>);

/// A request in flight.
type PendingRequest = Pin<Box<dyn Future<Output = Answered> + Send>>;

/// Heartbeat task of one member.
pub(crate) struct HeartbeatTask {
    member: Arc<Member>,
    membership: Membership,
    member_id: String,
    /// Creation time of the task. [`Uptime`] values are relative to it.
    origin: Instant,
    heartbeat_interval: Duration,
    session_timeout: Duration,
    in_flight: FuturesUnordered<PendingRequest>,
    /// Earliest time for the next request after a failure.
    retry_at: Option<Instant>,
    backoff: Backoff,
    /// When this task last logged that another process is using the instance id. `None` if no other process
    /// is using it.
    taken_logged_at: Option<Instant>,
    failed: mpsc::Sender<ClientError>,
}

impl HeartbeatTask {
    /// Creates the task for a new member. Permanent failures are sent to `failed`.
    pub(crate) fn new(member: Arc<Member>, failed: mpsc::Sender<ClientError>) -> Self {
        let config = &member.cluster.config;
        Self {
            membership: Membership::new(member.config.rebalance_timeout),
            member_id: draw_id(&*config.random),
            origin: Instant::now(),
            heartbeat_interval: Duration::ZERO,
            session_timeout: ANSWER_MAX,
            in_flight: FuturesUnordered::new(),
            retry_at: None,
            backoff: config.backoff(),
            taken_logged_at: None,
            failed,
            member,
        }
    }

    /// Runs until the member has left, or until the membership fails permanently.
    pub(crate) async fn run(mut self) {
        let member = Arc::clone(&self.member);
        loop {
            let changed = member.changed.notified();
            if let Phase::Drained { for_a_while } = member.phase() {
                self.leave(for_a_while).await;
                break;
            }
            let released = member.state().rebalance.take_released();
            let change = self.membership.released(&released.into_iter().collect());
            self.apply(&change);
            let change = self.membership.tick(self.uptime());
            self.apply(&change);
            self.send_if_due();
            let wake = self.wake();
            tokio::select! {
                Some((sent, outcome)) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    if let Err(error) = self.on_outcome(sent, outcome) {
                        tracing::error!(group = member.config.group, %error, "this consumer cannot be a member of its group");
                        // Ignore a failed send, because nobody receives the error if the consumer was
                        // dropped.
                        let _ = self.failed.try_send(error);
                        break;
                    }
                }
                () = changed => {}
                () = tokio::time::sleep_until(wake.unwrap_or(self.origin)), if wake.is_some() => {}
            }
        }
        member.phase.send_replace(Phase::Left);
        member.changed.notify_waiters();
    }

    fn uptime(&self) -> Uptime {
        Uptime(self.origin.elapsed())
    }

    /// Returns the time at which the task must act next, unless an event wakes it earlier.
    fn wake(&self) -> Option<Instant> {
        let deadline = self.membership.deadline().map(|Uptime(at)| self.origin + at);
        // Ignore the retry time if no request has to be sent, for example because one is already in flight. Otherwise,
        // a retry time in the past would cause a busy loop until the response arrives.
        let retry_at = self.retry_at.filter(|_| self.wants_request());
        deadline.into_iter().chain(retry_at).min()
    }

    /// Returns whether another request must be sent to the coordinator, either now or after the backoff.
    fn wants_request(&self) -> bool {
        self.in_flight.is_empty() || (self.membership.is_due() && self.in_flight.len() < IN_FLIGHT_MAX)
    }

    fn send_if_due(&mut self) {
        if self.wants_request() && self.retry_at.is_none_or(|at| at <= Instant::now()) {
            self.retry_at = None;
            let MemberRequest { sent, ask } = self.membership.request(self.uptime());
            let request = match ask {
                Ask::Join => self.join(sent),
                Ask::Heartbeat { epoch, seen, owned } => self.heartbeat(sent, epoch, seen, owned),
            };
            self.in_flight.push(request);
        }
    }

    /// Processes a response or an error.
    ///
    /// # Errors
    /// Returns an error if the failure is permanent.
    fn on_outcome(
        &mut self,
        sent: Sent,
        outcome: Result<v1::GroupMembership, ClientError>,
    ) -> Result<(), ClientError> {
        match outcome {
            Ok(membership) => self.on_answer(sent, &membership),
            Err(error) => self.on_refusal(sent, error),
        }
    }

    fn on_answer(&mut self, sent: Sent, membership: &v1::GroupMembership) -> Result<(), ClientError> {
        self.backoff.reset();
        self.taken_logged_at = None;
        self.member.state().coordinator_error = None;
        self.heartbeat_interval = Duration::from_millis(membership.heartbeat_interval_ms.into());
        self.session_timeout = Duration::from_millis(membership.session_timeout_ms.into());
        let answer = MemberAnswer {
            epoch: Epoch(membership.member_epoch),
            revision: Revision(membership.revision),
            assignment: membership.assignment.as_ref().map(|told| self.take_assignment(told)).transpose()?,
            is_to_give_up: membership.is_to_give_up,
            heartbeat_interval: self.heartbeat_interval,
            session_timeout: self.session_timeout,
        };
        let now = self.uptime();
        let change = self.membership.answered(sent, now, &answer);
        self.apply(&change);
        Ok(())
    }

    /// Returns the partitions of an assignment and stores the names of their topics. Forgets the names of
    /// topics in which the member no longer owns partitions.
    fn take_assignment(&self, told: &v1::GroupAssignment) -> Result<PartitionSet, ClientError> {
        let mut partitions = Vec::new();
        let owned: BTreeSet<TopicId> = self.membership.owned().iter().map(|owned| owned.topic).gather();
        let names = &mut self.member.state().names;
        names.retain(|id, _| owned.contains(id));
        for topic in &told.topics {
            let id = topic.topic_id.parse().map(TopicId);
            let id = id.map_err(|_| self.member.cluster.protocol("an assignment without a topic's id"))?;
            // The coordinator sends an empty name for a deleted topic. If the member already owns partitions of this
            // topic, keep the known name. Otherwise, ignore the topic: its partitions contain no records and will soon
            // be removed from the assignment.
            if !topic.topic.is_empty() {
                names.insert(id, Arc::from(topic.topic.as_str()));
            } else if !names.contains_key(&id) {
                continue;
            }
            let of = |index: &u32| PartitionId { topic: id, index: PartitionIndex(*index) };
            partitions.extend(topic.partitions.iter().map(of));
        }
        Ok(partitions.into())
    }

    fn on_refusal(&mut self, sent: Sent, error: ClientError) -> Result<(), ClientError> {
        let code = match &error {
            _ if error.is_retriable() => ErrorCode::Unavailable,
            error => error.code().unwrap_or(ErrorCode::Internal),
        };
        let now = Instant::now();
        match self.membership.refused(sent, code) {
            Verdict::Outdated => {}
            Verdict::Again => {
                tracing::debug!(group = self.member.config.group, %error, "no response from the group's coordinator; retrying");
                self.retry_at = Some(now + self.backoff.next_wait());
                self.member.state().coordinator_error = Some(error);
            }
            Verdict::JoinAs { is_new_id, lost } => {
                tracing::warn!(group = self.member.config.group, member = self.member_id, %error, "joining the group again");
                if is_new_id {
                    self.member_id = draw_id(&*self.member.cluster.config.random);
                }
                self.retry_at = Some(now + self.backoff.next_wait());
                self.apply(&Change { lost, ..Change::default() });
            }
            Verdict::PlaceTaken => {
                if self.taken_logged_at.is_none_or(|told| told + TAKEN_LOG_INTERVAL <= now) {
                    tracing::warn!(group = self.member.config.group, %error, "another process uses this instance id; waiting for it to leave");
                    self.taken_logged_at = Some(now);
                }
                self.retry_at = Some(now + self.backoff.longest_wait());
            }
            Verdict::Fatal => {
                let lost = self.membership.owned();
                self.apply(&Change { lost, ..Change::default() });
                self.member.state().identity = None;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Applies an assignment change and updates the member's identity and deadlines.
    fn apply(&mut self, change: &Change) {
        if !change.lost.is_empty() {
            // The member has lost its partitions and is rejoining the group, so any requests in flight are
            // obsolete.
            self.in_flight.clear();
        }
        let at = |uptime: Option<Uptime>| uptime.map(|Uptime(at)| self.origin + at);
        let session_expires_at = at(self.membership.session_until());
        let revoke_deadline = at(self.membership.release_by());
        let identity =
            self.membership.epoch().map(|Epoch(epoch)| Identity { member_id: self.member_id.clone(), epoch });
        {
            let mut state = self.member.state();
            state.session_expires_at = session_expires_at;
            state.revoke_deadline = revoke_deadline;
            state.identity = identity;
        }
        self.member.apply(change);
    }
}

/// Returns a random 128-bit id, which is unique in practice.
fn draw_id(random: &dyn Random) -> String {
    format!("{:016x}{:016x}", random.next_u64(), random.next_u64())
}
