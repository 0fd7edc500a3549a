//! Keeps a session's client in its group: sends the join request and the heartbeats to the group's coordinator,
//! which might be another node.
//!
//! [`Membership`] decides what to send. This module provides the clock, the calls and the retries.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_consumer_groups::membership::{Ask, Change, MemberRequest, Sent, Verdict};
use highwater_consumer_groups::{Epoch, MemberAnswer, MemberId, Membership, PartitionSet, Revision, Uptime};
use highwater_gateway::calls::authorize::Authorize as _;
use highwater_gateway::forward::missing_result;
use highwater_gateway::{BrokerError, Session};
use highwater_proto::v1;
use highwater_types::{Backoff, ErrorCode, Random};
use tokio::time::{Instant, sleep_until, timeout};

use super::COORDINATOR_RETRY;
use super::topic_names::TopicNames;

/// Maximum number of requests in flight: a heartbeat that waits for changes, a heartbeat that reports
/// released partitions, and a retry of a request that got no response.
const OPEN_REQUESTS_MAX: usize = 3;
/// Grace period for a response, in addition to the wait time in the request. When it expires, the member
/// retries the request, because another node might have become the coordinator.
const ANSWER_GRACE: Duration = Duration::from_secs(1);
/// Timeout for joining the group. If it expires, the session fails.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for leaving the group. If it expires, the member remains in the group until its session timeout.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of quick, empty responses in a row before the next heartbeat is delayed. Two sessions with
/// the same member id cause such responses: each heartbeat from one session triggers an empty response to the
/// other session's waiting heartbeat.
const EMPTY_ANSWERS_MAX: u32 = 3;
/// Delay before the next heartbeat after more than [`EMPTY_ANSWERS_MAX`] quick, empty responses in a row. A
/// response is quick if it arrives within this time after its request.
const EMPTY_ANSWER_WAIT: Duration = Duration::from_millis(100);

/// A change in the membership.
pub(super) enum MemberEvent {
    /// The client has joined the group and must now be sent its member id.
    Joined,
    /// Partitions were assigned, revoked or lost.
    Changed(Change),
    /// The client cannot be a member of the group.
    Failed(BrokerError),
}

type Answer = Result<v1::GroupMembership, BrokerError>;
type AnswerFuture = Pin<Box<dyn Future<Output = (Sent, Answer)> + Send>>;

/// Group membership of one session.
pub(super) struct SessionMember {
    caller: Session,
    host: Option<SocketAddr>,
    join: v1::JoinGroupRequest,
    random: Arc<dyn Random>,
    /// Start of the session. [`Membership`] measures time from this point.
    began: Instant,
    membership: Membership,
    names: TopicNames,
    open_requests: FuturesUnordered<AnswerFuture>,
    /// Time of the next request, unless [`Membership`] needs one earlier.
    next_at: Instant,
    heartbeat_interval: Duration,
    session_timeout: Duration,
    backoff: Backoff,
    empty_answers: u32,
    /// Time at which the session's latest attempt to join the group started.
    not_member_since: Instant,
    is_id_reported: bool,
    events: VecDeque<MemberEvent>,
}

impl SessionMember {
    /// Creates a member that joins with the given request. Generates a random member id if the request has
    /// none.
    pub(super) fn new(
        caller: Session,
        host: Option<SocketAddr>,
        mut join: v1::JoinGroupRequest,
        rebalance_timeout: Duration,
        random: Arc<dyn Random>,
    ) -> Self {
        if join.member_id.is_empty() {
            join.member_id = MemberId::draw(&*random).as_str().to_owned();
        }
        let now = Instant::now();
        Self {
            caller,
            host,
            join,
            began: now,
            membership: Membership::new(rebalance_timeout),
            names: TopicNames::default(),
            open_requests: FuturesUnordered::new(),
            next_at: now,
            heartbeat_interval: Duration::ZERO,
            session_timeout: Duration::ZERO,
            backoff: Backoff::new(COORDINATOR_RETRY.0, COORDINATOR_RETRY.1, Arc::clone(&random)),
            random,
            empty_answers: 0,
            not_member_since: now,
            is_id_reported: false,
            events: VecDeque::new(),
        }
    }

    /// Returns the client's member id.
    pub(super) fn member_id(&self) -> &str {
        &self.join.member_id
    }

    /// Returns the group and the topics that the client has asked for.
    pub(super) fn request(&self) -> &v1::JoinGroupRequest {
        &self.join
    }

    /// Returns the member's epoch, or `None` while the client is not a member.
    pub(super) fn epoch(&self) -> Option<Epoch> {
        self.membership.epoch()
    }

    /// Returns how long the member can go without a heartbeat before it loses its partitions.
    pub(super) fn session_timeout(&self) -> Duration {
        self.session_timeout
    }

    /// Returns the time left to release revoked partitions.
    pub(super) fn release_within(&self) -> Duration {
        let until = self.membership.release_by().map_or(Duration::ZERO, |until| until.0);
        until.saturating_sub(self.began.elapsed())
    }

    /// Returns the names of the topics in the assignment.
    pub(super) fn names(&self) -> &TopicNames {
        &self.names
    }

    /// Marks revoked partitions as released. The member then reports them to the coordinator immediately. If
    /// the coordinator has meanwhile assigned some of them to this member again, returns those as newly
    /// assigned.
    pub(super) fn released(&mut self, partitions: &PartitionSet) -> Change {
        self.membership.released(partitions)
    }

    /// Returns the next change in the membership. Cancel-safe.
    pub(super) async fn next(&mut self) -> MemberEvent {
        loop {
            if let Some(event) = self.events.pop_front() {
                return event;
            }
            let may_send = self.open_requests.len() < OPEN_REQUESTS_MAX;
            if may_send && (self.membership.is_due() || self.next_at <= Instant::now()) {
                self.send_request();
                continue;
            }
            let deadline = self.membership.deadline().map(|deadline| self.began + deadline.0);
            tokio::select! {
                biased;
                Some((sent, answer)) = self.open_requests.next() => self.on_answer(sent, answer),
                () = sleep_until(deadline.unwrap_or(self.next_at)), if deadline.is_some() => {
                    let change = self.membership.tick(self.uptime());
                    self.rejoin();
                    self.push_change(change);
                }
                () = sleep_until(self.next_at), if may_send => {}
            }
        }
    }

    /// Leaves the group. A static member is expected to return after a restart, so it keeps its partitions
    /// until the session timeout.
    pub(super) async fn leave(mut self) {
        if !self.membership.is_member() && !self.open_requests.is_empty() {
            // Wait for a join in progress. If it completed after the leave request, the group would keep a
            // member without a client.
            let _ = timeout(LEAVE_TIMEOUT, self.open_requests.next()).await;
        }
        self.open_requests.clear();
        let request = v1::LeaveGroupRequest {
            group: self.join.group.clone(),
            member_id: self.join.member_id.clone(),
            for_a_while: !self.join.instance_id.is_empty(),
        };
        let leave = async {
            while let Err(error) = self.caller.leave_group(request.clone()).await {
                if !error.code.is_retriable() {
                    tracing::debug!(%error, group = self.join.group, "a member could not leave");
                    return;
                }
                tokio::time::sleep(self.backoff.next_wait()).await;
            }
        };
        if timeout(LEAVE_TIMEOUT, leave).await.is_err() {
            let (group, member) = (&self.join.group, &self.join.member_id);
            tracing::info!(
                group,
                member,
                "a member could not leave its group in time; its partitions move after its session timeout"
            );
        }
    }

    fn uptime(&self) -> Uptime {
        Uptime(self.began.elapsed())
    }

    fn wait_max(&self) -> Duration {
        self.membership.wait_max(self.heartbeat_interval)
    }

    fn send_request(&mut self) {
        let MemberRequest { sent, ask } = self.membership.request(self.uptime());
        self.next_at = Instant::now() + self.wait_max() + ANSWER_GRACE;
        let caller = self.caller.clone();
        let future: AnswerFuture = match ask {
            Ask::Join => {
                let (host, join) = (self.host, self.join.clone());
                Box::pin(async move {
                    let joined = caller.join_group(host, join).await;
                    (sent, joined.and_then(|joined| joined.membership.ok_or_else(missing_result)))
                })
            }
            Ask::Heartbeat { epoch, seen, owned } => {
                let heartbeat = self.heartbeat(epoch, seen, owned);
                // The client might have lost access to a topic since the last heartbeat.
                let allowed = self.join.authorize(&caller);
                Box::pin(async move {
                    let heard = match allowed {
                        Ok(()) => caller.heartbeat(heartbeat).await,
                        Err(error) => Err(error),
                    };
                    (sent, heard.and_then(|heard| heard.membership.ok_or_else(missing_result)))
                })
            }
        };
        self.open_requests.push(future);
    }

    fn heartbeat(&self, epoch: Epoch, seen: Revision, owned: Option<PartitionSet>) -> v1::HeartbeatRequest {
        v1::HeartbeatRequest {
            group: self.join.group.clone(),
            member_id: self.join.member_id.clone(),
            instance_id: self.join.instance_id.clone(),
            member_epoch: epoch.0,
            revision: seen.0,
            owned: owned.map(|owned| v1::GroupAssignment { topics: self.names.group(&owned) }),
            topics: Vec::new(),
            max_wait_ms: u32::try_from(self.wait_max().as_millis()).unwrap_or(u32::MAX),
        }
    }

    fn on_answer(&mut self, sent: Sent, answer: Answer) {
        match answer.and_then(|membership| self.apply_answer(sent, membership)) {
            Ok(()) => {}
            Err(error) => match self.membership.refused(sent, error.code) {
                Verdict::Outdated => {}
                Verdict::Again if self.caller.rights().check_login().is_ok() => self.retry_later(error),
                Verdict::JoinAs { is_new_id, lost } => {
                    if is_new_id {
                        self.join.member_id = MemberId::draw(&*self.random).as_str().to_owned();
                        self.is_id_reported = false;
                    }
                    self.rejoin();
                    self.push_change(Change { lost, ..Change::default() });
                }
                Verdict::Again | Verdict::PlaceTaken | Verdict::Fatal => {
                    self.events.push_back(MemberEvent::Failed(error))
                }
            },
        }
    }

    fn retry_later(&mut self, error: BrokerError) {
        self.next_at = Instant::now() + self.backoff.next_wait();
        let has_waited_enough =
            error.code == ErrorCode::Throttled || self.not_member_since.elapsed() > JOIN_TIMEOUT;
        if !self.membership.is_member() && has_waited_enough {
            self.events.push_back(MemberEvent::Failed(error));
        }
    }

    fn apply_answer(&mut self, sent: Sent, membership: v1::GroupMembership) -> Result<(), BrokerError> {
        let says_nothing = membership.assignment.is_none();
        let assignment = membership.assignment.map(|assignment| self.names.learn(assignment)).transpose()?;
        let answer = MemberAnswer {
            epoch: Epoch(membership.member_epoch),
            revision: Revision(membership.revision),
            assignment,
            is_to_give_up: membership.is_to_give_up,
            heartbeat_interval: Duration::from_millis(membership.heartbeat_interval_ms.into()),
            session_timeout: Duration::from_millis(membership.session_timeout_ms.into()),
        };
        self.heartbeat_interval = answer.heartbeat_interval;
        self.session_timeout = answer.session_timeout;
        let now = self.uptime();
        let was_member = self.membership.is_member();
        let change = self.membership.answered(sent, now, &answer);
        self.backoff.reset();
        let came_at_once = now.0.saturating_sub(sent.at.0) < EMPTY_ANSWER_WAIT;
        self.empty_answers = if says_nothing && came_at_once { self.empty_answers + 1 } else { 0 };
        if was_member && !self.membership.is_member() {
            self.rejoin();
        } else if self.open_requests.is_empty() {
            let pause = if self.empty_answers > EMPTY_ANSWERS_MAX { EMPTY_ANSWER_WAIT } else { Duration::ZERO };
            self.next_at = Instant::now() + pause;
        }
        if self.membership.is_member() && !self.is_id_reported {
            self.is_id_reported = true;
            self.events.push_back(MemberEvent::Joined);
        }
        self.push_change(change);
        self.names.keep(&self.membership.owned());
        Ok(())
    }

    /// Queues an assignment change for the session. Ignores an empty change.
    fn push_change(&mut self, change: Change) {
        if !change.is_empty() {
            self.events.push_back(MemberEvent::Changed(change));
        }
    }

    /// Schedules an immediate request to rejoin the group after the membership was lost.
    fn rejoin(&mut self) {
        self.not_member_since = Instant::now();
        self.next_at = self.not_member_since;
        self.empty_answers = 0;
    }
}
