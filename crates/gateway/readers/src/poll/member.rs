//! The calls of a polling member to its coordinator. Each can be repeated, so they ride out an election.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, TransactionFilter};
use highwater_consumer_groups::GroupName;
use highwater_proto::v1;
use highwater_types::limits::CLOCK_TOLERANCE_MS;
use highwater_types::{ErrorCode, TimestampMs};
use tokio::time::sleep;

use super::token::Token;
use crate::ReadSession;
use crate::read::{epoch_or_0, may_pass};
use highwater_gateway::convert::broker_error::from_detail;
use highwater_gateway::convert::known_epoch;
use highwater_gateway::forward::missing_result;
use highwater_gateway::to;

/// The coordinator waits this much longer than the lease, because it counts from a heartbeat before the response.
pub(super) const LEASE_SLACK_MS: u32 = 1000;
/// Pause before a waiting heartbeat. A call that finds records ends sooner, and needs none. It also keeps two
/// executions of one call from waking each other in a busy loop.
const WATCH_PAUSE: Duration = Duration::from_millis(50);
/// The coordinator lowers this to half of a short lease.
const WATCH_WAIT_MS: u32 = 3000;
/// The earlier process can join once more before it notices that it has been replaced.
const TAKEOVERS_MAX: u32 = 3;

/// Acts as the member in a token.
pub(super) struct Member<'a> {
    pub(super) session: &'a ReadSession,
    pub(super) token: &'a Token,
}

/// Why a member must not go on reading.
pub(super) enum Interruption {
    /// Its epoch or its partitions differ from those in the token.
    Changed(v1::GroupMembership),
    Failed(BrokerError),
}

/// A group's offset in a partition with its leader epoch or 0, unless it is unknown or a transaction may still change it.
pub(super) type Committed = Result<Option<(i64, u32)>, BrokerError>;

impl Interruption {
    /// Separates a change from a failure. With a change, the value is empty.
    pub(super) fn split<T: Default>(
        outcome: Result<T, Self>,
    ) -> Result<(T, Option<v1::GroupMembership>), BrokerError> {
        match outcome {
            Ok(value) => Ok((value, None)),
            Err(Self::Changed(membership)) => Ok((T::default(), Some(membership))),
            Err(Self::Failed(error)) => Err(error),
        }
    }
}

impl<'a> Member<'a> {
    pub(super) fn new(session: &'a ReadSession, token: &'a Token) -> Result<Self, BrokerError> {
        GroupName::new(&token.group)?;
        Ok(Self { session, token })
    }

    /// A process that has just started takes its instance id from whoever has it. One whose lease has expired takes it
    /// only from itself, so two processes never take turns.
    pub(super) async fn join(
        &self,
        host: Option<SocketAddr>,
        poll: &v1::PollRequest,
    ) -> Result<v1::GroupMembership, BrokerError> {
        for _ in 0..TAKEOVERS_MAX {
            match self.try_join(host, poll).await {
                Err(error) if error.code == ErrorCode::InstanceInUse => {}
                outcome => return outcome,
            }
            let Some(holder) = self.holder_of(&poll.instance_id).await? else { continue };
            if !self.token.predecessor.is_empty() && holder.member_id != self.token.predecessor {
                return Err(replaced_by(&holder));
            }
            // The group keeps the partitions for the next join with this instance id.
            let (group, member_id) = (self.token.group.clone(), holder.member_id);
            self.ask(v1::LeaveGroupRequest { group, member_id, for_a_while: true }, |session, request| {
                session.leave_group(request)
            })
            .await?;
        }
        self.try_join(host, poll).await
    }

    /// Fails if another member has this member's instance id.
    pub(super) async fn check_not_replaced(&self, instance_id: &str) -> Result<(), BrokerError> {
        match self.holder_of(instance_id).await? {
            Some(holder) if holder.member_id != self.token.member_id => Err(replaced_by(&holder)),
            _ => Ok(()),
        }
    }

    /// Returns whether the member's records may belong to a transaction, so that nothing else must commit them.
    ///
    /// A member's first transaction can fail before the group hears of it, and no request links the two. Any abort since
    /// the `Poll` therefore counts, if the user may use its transactional id. If it was another program's, the records
    /// come once more than necessary.
    pub(super) async fn may_use_transactions(&self) -> Result<bool, BrokerError> {
        if !self.token.is_manual {
            return Ok(false);
        }
        if self.members().await?.iter().any(|it| it.member_id == self.token.member_id && it.uses_transactions) {
            return Ok(true);
        }
        // The times of the `Poll` and of the abort can come from two nodes.
        let since = TimestampMs(self.token.pace.sent_at().0.saturating_sub_unsigned(CLOCK_TOLERANCE_MS));
        let Some(transactional_id) = self.ask(since, id_aborted_since).await? else { return Ok(false) };
        tracing::info!(
            group = self.token.group,
            member = self.token.member_id,
            transactional_id,
            "a member leaves after an abort that may be its own, so its last records come again"
        );
        Ok(true)
    }

    async fn holder_of(&self, instance_id: &str) -> Result<Option<v1::GroupMember>, BrokerError> {
        if instance_id.is_empty() {
            return Ok(None);
        }
        Ok(self.members().await?.into_iter().find(|member| member.instance_id == instance_id))
    }

    async fn members(&self) -> Result<Vec<v1::GroupMember>, BrokerError> {
        let described = self.ask(self.token.group.clone(), |session, group| {
            Box::pin(async move { session.grant(to::DescribeGroup, &group)?.describe_at_coordinator().await })
        });
        match described.await {
            Err(error) if error.code == ErrorCode::UnknownGroup => Ok(Vec::new()),
            described => Ok(described?.members),
        }
    }

    async fn try_join(
        &self,
        host: Option<SocketAddr>,
        poll: &v1::PollRequest,
    ) -> Result<v1::GroupMembership, BrokerError> {
        let timeout_ms = self.token.lease_ms.saturating_add(LEASE_SLACK_MS);
        let request = v1::JoinGroupRequest {
            group: self.token.group.clone(),
            member_id: self.token.member_id.clone(),
            instance_id: poll.instance_id.clone(),
            client_id: poll.client_id.clone(),
            topics: poll.topics.clone(),
            rebalance_timeout_ms: timeout_ms,
            session_timeout_ms: timeout_ms,
            ..Default::default()
        };
        let joined = self.ask((host, request), |session, (host, request)| session.join_group(host, request));
        joined.await?.membership.ok_or_else(missing_result)
    }

    /// Renews the lease. After a change, also releases the partitions that the token lacks. The topics are then
    /// repeated too, because a late call with earlier ones can have caused the change.
    pub(super) async fn report(&self, topics: &[String]) -> Result<(), Interruption> {
        let mut request = v1::HeartbeatRequest::default();
        if !self.token.is_reported {
            let owned = self.token.owned.iter().map(|owned| self.token.name_of(owned)).collect();
            (request.owned, request.topics) = (Some(v1::GroupAssignment { topics: owned }), topics.to_vec());
        }
        self.heartbeat(request).await
    }

    pub(super) async fn renew(&self) -> Result<(), Interruption> {
        self.heartbeat(v1::HeartbeatRequest::default()).await
    }

    /// Keeps renewing the lease until something changes.
    pub(super) async fn watch(&self) -> Interruption {
        // A heartbeat ends the member's waiting one, so those of several parts would wake each other for ever.
        let (pause, max_wait_ms) = match self.token.part {
            Some(part) if !part.is_first => (Duration::from_millis((self.token.lease_ms / 2).into()), 0),
            _ => (WATCH_PAUSE, WATCH_WAIT_MS),
        };
        loop {
            sleep(pause).await;
            let request = v1::HeartbeatRequest { max_wait_ms, ..Default::default() };
            if let Err(interruption) = self.heartbeat(request).await {
                return interruption;
            }
        }
    }

    async fn heartbeat(&self, request: v1::HeartbeatRequest) -> Result<(), Interruption> {
        let (member_epoch, revision) = (self.token.epoch.unwrap_or(0), self.token.revision);
        let (group, member_id) = (self.token.group.clone(), self.token.member_id.clone());
        let request = v1::HeartbeatRequest { group, member_id, member_epoch, revision, ..request };
        let heard = self.ask(request, |session, request| session.heartbeat(request)).await;
        match heard.and_then(|heard| heard.membership.ok_or_else(missing_result)) {
            Ok(now) if (now.member_epoch, now.revision) == (member_epoch, revision) => Ok(()),
            Ok(now) => Err(Interruption::Changed(now)),
            Err(error) => Err(Interruption::Failed(error)),
        }
    }

    /// Fails if any offset is refused.
    pub(super) async fn commit(
        &self,
        offsets: Vec<v1::OffsetCommit>,
        transaction: Option<v1::TransactionHandle>,
    ) -> Result<(), BrokerError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let (group, member_id) = (self.token.group.clone(), self.token.member_id.clone());
        let (member_epoch, is_in_transaction) = (self.token.epoch.unwrap_or(0), transaction.is_some());
        let request = v1::CommitOffsetsRequest { group, member_id, member_epoch, offsets, transaction };
        let results = self.ask(request, |session, request| session.commit_offsets(request)).await?.results;
        for error in results.into_iter().filter_map(|result| result.error).map(from_detail) {
            match error.code {
                // Another topic has the name now, so nobody will read these records again.
                ErrorCode::UnknownTopicId if !is_in_transaction => {}
                ErrorCode::StaleMember => return Err(BrokerError { code: ErrorCode::FencedMember, ..error }),
                _ => return Err(error),
            }
        }
        Ok(())
    }

    /// Takes one partition in each element, and returns a result for each.
    pub(super) async fn committed(
        &self,
        topics: Vec<v1::TopicPartitions>,
    ) -> Result<Vec<Committed>, BrokerError> {
        let asked = topics.len();
        if asked == 0 {
            return Ok(Vec::new());
        }
        let request = v1::FetchOffsetsRequest { group: self.token.group.clone(), topics };
        let offsets = self.ask(request, |session, request| session.fetch_offsets(request)).await?.offsets;
        if offsets.len() != asked {
            return Err(missing_result());
        }
        let convert = |found: v1::CommittedOffset| match found.error {
            // Kafka's clients can commit a negative offset, which stands for none.
            None => Ok(found
                .offset
                .filter(|offset| *offset >= 0)
                .map(|offset| (offset, epoch_or_0(known_epoch(found.leader_epoch))))),
            Some(error) => Err(from_detail(error.with_topic(found.topic).with_partition(found.partition))),
        };
        Ok(offsets.into_iter().map(convert).collect())
    }

    /// Returns whether the group is at or past these offsets.
    pub(super) async fn is_committed(&self, offsets: Vec<v1::OffsetCommit>) -> Result<bool, BrokerError> {
        let (mut partitions, mut ends) = (Vec::new(), Vec::new());
        for v1::OffsetCommit { topic, topic_id, partition, offset, .. } in offsets {
            partitions.push(v1::TopicPartitions { topic, topic_id, partitions: vec![partition] });
            ends.push(offset);
        }
        for (committed, end) in self.committed(partitions).await?.into_iter().zip(ends) {
            if committed?.is_none_or(|(offset, _)| offset < end) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) async fn leave(&self) -> Result<(), BrokerError> {
        let (group, member_id) = (self.token.group.clone(), self.token.member_id.clone());
        let request = v1::LeaveGroupRequest { group, member_id, for_a_while: false };
        self.ask(request, |session, request| session.leave_group(request)).await.map(drop)
    }

    fn ask<R: Clone + Send + Sync + 'static, T: Send + 'static>(
        &self,
        request: R,
        call: for<'s> fn(&'s ReadSession, R) -> BoxFuture<'s, Result<T, BrokerError>>,
    ) -> BoxFuture<'_, Result<T, BrokerError>> {
        let session = self.session;
        Box::pin(async move {
            let mut patience = session.leader_calls().patience();
            loop {
                match call(session, request.clone()).await {
                    Err(error)
                        if ends_soon(&error)
                            && session.rights().check_login().is_ok()
                            && patience.pause().await => {}
                    outcome => return outcome,
                }
            }
        })
    }
}

/// Finds one of the user's transactional ids whose transaction may have been aborted at or after `since`.
fn id_aborted_since(
    session: &ReadSession,
    since: TimestampMs,
) -> BoxFuture<'_, Result<Option<String>, BrokerError>> {
    Box::pin(async move {
        let mut list = session.broker.transactions().list(TransactionFilter::AbortedSince(since)).await;
        let mut aborted = list.transactions.into_iter().filter(|it| it.status.may_have_aborted_since(since));
        match aborted.find(|it| session.rights().may(to::Transact, &it.id)) {
            Some(transaction) => Ok(Some(transaction.id)),
            None => list.errors.pop().map_or(Ok(None), Err),
        }
    })
}

/// Returns whether other members may have got the member's partitions.
pub(super) fn is_fenced(error: &BrokerError) -> bool {
    matches!(error.code, ErrorCode::UnknownMember | ErrorCode::FencedMember)
}

fn replaced_by(v1::GroupMember { instance_id, client_host, .. }: &v1::GroupMember) -> BrokerError {
    let message = format!(
        "a newer process on host '{client_host}' has taken over the instance_id '{instance_id}': stop this one, or \
         give each process its own instance_id"
    );
    BrokerError::new(ErrorCode::FencedInstance, message)
}

/// A full group or a full disk needs an operator.
fn ends_soon(error: &BrokerError) -> bool {
    may_pass(error) && !matches!(error.code, ErrorCode::Throttled | ErrorCode::NoSpace)
}
