//! Coordinates a set of consumer groups. Runs on the leader of the log that stores them. Each call takes a
//! request and the current time, and returns records, a response and wake-ups.
//!
//! The coordinator has its own copy of the replicated state. This copy already includes every record that the
//! coordinator has returned. Deadlines are not replicated. A new leader creates a new coordinator from the
//! state that it has applied, and the former leader discards the old one.
//!
//! ```text
//! request, now ─▶ Coordinator ─▶ Decision { records, answer, wakes }
//!                      │                       │       │       └─ sent once the records have a log position
//!                      │                       │       └─ sent once the records are durable
//!                      │                       └─▶ log ─▶ every replica: GroupsState::apply_encoded
//!                      └─ applied here immediately
//! ```

mod assignment;
mod classic;
mod commit_offsets;
mod decision_builder;
mod describe_share;
mod expire_offsets;
mod group_lifecycle;
mod member_timeouts;
mod membership;
mod share;
mod static_members;
mod timers;
mod topic_changes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use highwater_types::limits::SHARE_TAKE_RECORDS_MAX;
use highwater_types::{LeaderEpoch, Offset, PartitionId, TopicId, mutant};

use self::classic::Rebalance;
use self::decision_builder::DecisionBuilder;
use crate::classic::{ClassicHeartbeat, ClassicJoin, ClassicJoinAnswer, ClassicLeave, ClassicSync, SyncAnswer};
use crate::config::GroupsConfig;
use crate::deadlines::{Deadlines, Due};
use crate::decision::{Decision, MemberAnswer};
use crate::error::GroupsError;
use crate::ids::{GroupName, MemberId};
use crate::record::GroupRecord;
use crate::request::{CommitRequest, HeartbeatRequest, JoinRequest, LeaveRequest, OffsetCommit};
use crate::share::{
    CheckedOffsets, Dispatcher, PartitionLog, ShareBacklog, ShareCopies, ShareDelivery, ShareJoin, ShareRank,
    ShareSettle, ShareTake, ShareWithdraw, Unfinished, Withdrawn, key_reader_member, upkeep_member,
};
use crate::state::GroupsState;
use crate::time::{Now, Uptime};
use crate::topics::{TopicCatalog, TopicsChange};

/// Coordinator of all groups in one [`GroupsState`].
#[derive(Debug, Clone)]
pub struct Coordinator {
    state: GroupsState,
    config: GroupsConfig,
    deadlines: Deadlines,
    /// Time at which this coordinator last computed each group's assignment.
    assigned_at: BTreeMap<GroupName, Uptime>,
    /// Rebalances of classic groups.
    rebalances: BTreeMap<GroupName, Rebalance>,
    /// Maps each share group to its consumers and the records that they hold.
    shares: BTreeMap<GroupName, Dispatcher>,
}

impl Coordinator {
    /// Creates a coordinator for the groups in `state`. The times of the last heartbeats and responses are not
    /// replicated. Every member therefore gets its full session timeout, and the full time to release revoked
    /// partitions. The first call to [`Coordinator::tick`] computes pending assignments.
    pub fn take_over(state: GroupsState, config: GroupsConfig, now: Uptime) -> Self {
        let mut deadlines = Deadlines::default();
        deadlines.set(Due::OffsetsCheck, now.plus(config.offsets_check_interval));
        let mut rebalances = BTreeMap::new();
        for (name, group) in state.groups() {
            if group.is_classic() {
                rebalances.insert(name.clone(), Rebalance::take_over(name, group, &mut deadlines, now));
            } else if group.members().len() > 0 || group.assignment_epoch() < group.epoch() {
                deadlines.set(Due::Assignment(name.clone()), now);
            }
            for member in group.members() {
                let (id, own) = (&member.description.member, member.description.session_timeout);
                let session = config.session_timeout_of(&member.description);
                deadlines.set(Due::Session(name.clone(), id.clone()), now.plus(session));
                if !member.current.revoking.is_empty() {
                    let session = own.unwrap_or(config.session_timeout);
                    let until = now.plus(member.description.rebalance_timeout.max(session));
                    deadlines.set(Due::Revocation(name.clone(), id.clone()), until);
                }
            }
        }
        let mut shares = BTreeMap::new();
        let claim_period = if mutant!(ClaimsIgnored) { Duration::ZERO } else { share::CLAIM_PERIOD };
        for (name, group) in state.share_groups() {
            let dispatcher = share::take_over(name, group, &mut deadlines, now.plus(config.session_timeout));
            shares.insert(name.clone(), dispatcher);
            deadlines.set(Due::ShareClaims(name.clone()), now.plus(claim_period));
        }
        Self { state, config, deadlines, assigned_at: BTreeMap::new(), rebalances, shares }
    }

    /// Returns the current state of the groups, including changes whose records are not durable yet.
    pub fn state(&self) -> &GroupsState {
        &self.state
    }

    /// Returns the operator settings, some of which are sent to members.
    pub fn config(&self) -> &GroupsConfig {
        &self.config
    }

    /// Returns the time at which [`Coordinator::tick`] must be called next. Every decision can change it.
    pub fn next_deadline(&self) -> Option<Uptime> {
        self.deadlines.next()
    }

    /// Handles a request to join a group. Clients repeat the request if they get no response.
    pub fn join(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &JoinRequest,
    ) -> Decision<MemberAnswer> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.join(request);
        builder.finish_for_member(&request.group, &request.member, answer)
    }

    /// Handles a member's heartbeat.
    pub fn heartbeat(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &HeartbeatRequest,
    ) -> Decision<MemberAnswer> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.heartbeat(request);
        builder.finish_for_member(&request.group, &request.member, answer)
    }

    /// Handles a member's request to leave.
    pub fn leave(&mut self, now: Now, topics: &dyn TopicCatalog, request: &LeaveRequest) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.leave(request);
        builder.finish(answer)
    }

    /// Handles a request to join a classic group.
    pub fn join_classic(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &ClassicJoin,
    ) -> Decision<ClassicJoinAnswer> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.join_classic(request);
        builder.finish_for_member(&request.group, &request.member, answer)
    }

    /// Handles a classic group member's request for its assignment.
    pub fn sync_classic(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &ClassicSync,
    ) -> Decision<SyncAnswer> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.sync_classic(request);
        builder.finish_for_member(&request.group, &request.member, answer)
    }

    /// Handles a heartbeat from a member of a classic group.
    pub fn heartbeat_classic(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &ClassicHeartbeat,
    ) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.heartbeat_classic(request);
        builder.finish(answer)
    }

    /// Removes members from a classic group. Returns one result per member, in order.
    pub fn leave_classic(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &ClassicLeave,
    ) -> Decision<Vec<Result<(), GroupsError>>> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.leave_classic(request);
        builder.finish(answer)
    }

    /// Commits offsets. Returns one result per offset, in order.
    pub fn commit(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &CommitRequest,
    ) -> Decision<Vec<Result<(), GroupsError>>> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.commit(request);
        builder.finish(answer)
    }

    /// Checks the offsets of a transaction like [`Coordinator::commit`], but does not store them.
    pub fn check_transactional_commit(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &CommitRequest,
    ) -> Decision<Vec<Result<(), GroupsError>>> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.check_transactional_commit(request);
        builder.finish(answer)
    }

    /// Stores the offsets of a committed transaction, whoever holds their partitions by now.
    pub fn store_transactional_offsets(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        offsets: &[(GroupName, OffsetCommit)],
    ) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        offsets.iter().for_each(|(group, commit)| builder.store_transactional_offset(group, commit));
        builder.finish(Ok(()))
    }

    /// Moves committed offsets forward or backward. Members that join later resume from the new offsets.
    /// Allowed only while the group has no members. Existing members would ignore the new offsets and continue
    /// from their own positions. Returns one result per offset, in order.
    pub fn reset_offsets(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        offsets: &[(PartitionId, Offset)],
    ) -> Decision<Vec<Result<(), GroupsError>>> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.reset_offsets(group, offsets);
        builder.finish(answer)
    }

    /// Deletes committed offsets. Returns one result per partition, in order. A partition fails if any member
    /// subscribes to its topic. Deleting an offset that does not exist succeeds.
    pub fn delete_offsets(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        partitions: &[PartitionId],
    ) -> Decision<Vec<Result<(), GroupsError>>> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.delete_offsets(group, partitions);
        builder.finish(answer)
    }

    /// Deletes a group and its offsets. Allowed only while the group has no members.
    pub fn delete_group(&mut self, now: Now, topics: &dyn TopicCatalog, group: &GroupName) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.delete_group(group);
        builder.finish(answer)
    }

    /// Adds a consumer to a share group, and returns its first records.
    pub fn join_share(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &ShareJoin,
    ) -> Decision<Vec<ShareDelivery>> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.join_share(request);
        builder.finish_for_member(&request.group, &request.consumer, answer)
    }

    /// Returns the next records for a consumer of a share group.
    pub fn take(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &ShareTake,
    ) -> Decision<Vec<ShareDelivery>> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.take(request);
        builder.finish_for_member(&request.group, &request.consumer, answer)
    }

    /// Stores the outcomes that a consumer of a share group reports for its records.
    pub fn settle(&mut self, now: Now, topics: &dyn TopicCatalog, request: &ShareSettle) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        builder.settle(request);
        builder.finish(Ok(()))
    }

    /// Stores the outcomes that a consumer of a share group reports for its records, and returns its next records. Both
    /// requests must come from the same consumer. Unlike two separate calls, this needs only one log entry and one
    /// response.
    pub fn settle_and_take(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        settle: &ShareSettle,
        take: &ShareTake,
    ) -> Decision<Vec<ShareDelivery>> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.settle_and_take(settle, take);
        // If some of the new records may not fit into the response, the consumer's pending request returns them.
        match answer.as_ref().is_ok_and(|records| records.len() >= SHARE_TAKE_RECORDS_MAX) {
            true => builder.finish(answer),
            false => builder.finish_for_member(&take.group, &take.consumer, answer),
        }
    }

    /// Removes a consumer from a share group. The records that it still holds are delivered to other consumers. `received`
    /// is the number of the last delivery that it has received. The next delivery of later ones does not count as a
    /// redelivery. If the number is unknown, the consumer may have received everything in the responses to it.
    pub fn leave_share(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        consumer: &MemberId,
        received: Option<u64>,
    ) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        builder.remove_share_consumer(group, consumer, received);
        builder.finish(Ok(()))
    }

    /// Lets a share group without consumers begin again at these offsets. They must not be beyond the ends of their logs.
    pub fn reset_share(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        starts: &[(PartitionId, Offset)],
    ) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.reset_share(group, starts);
        builder.finish(answer)
    }

    /// Forgets the progress of a share group without consumers in some topics.
    pub fn forget_share(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        forgotten: &BTreeSet<TopicId>,
    ) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.forget_share(group, Some(forgotten));
        builder.finish(answer)
    }

    /// Marks all records of a share group as finished, except those held by a consumer. Returns the number of
    /// records marked.
    pub fn purge(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        logs: &[PartitionLog],
    ) -> Decision<u64> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.purge(group, logs);
        builder.finish(answer)
    }

    /// Withdraws records from a queue before any consumer receives them.
    pub fn withdraw(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &ShareWithdraw,
    ) -> Decision<Withdrawn> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.withdraw(request);
        builder.finish_for_member(&request.group, &upkeep_member(), answer)
    }

    /// Finishes offsets of a queue that have no message. Returns the offset to check next.
    pub fn finish_gaps(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        log: PartitionLog,
        checked: &CheckedOffsets,
    ) -> Decision<Option<Offset>> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.finish_gaps(group, log, checked);
        builder.finish(answer)
    }

    /// Sets the priorities or keys of new records in a queue. Returns the offset of the next record to read.
    pub fn rank(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &ShareRank,
    ) -> Decision<Option<Offset>> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.rank(request);
        let is_ordered = builder.is_ordered(&request.group, request.log.partition);
        let asker = if is_ordered { key_reader_member() } else { upkeep_member() };
        builder.finish_for_member(&request.group, &asker, answer)
    }

    /// Returns the unfinished records of a share group within a range, and where their copies are. This is a decision, so
    /// that the answer waits until it is durable that the other records are finished.
    pub fn unfinished(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        partition: PartitionId,
        offsets: Range<Offset>,
    ) -> Decision<Unfinished> {
        let builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.unfinished(group, partition, offsets);
        builder.finish(Ok(answer))
    }

    /// Stores where the copies of unfinished records are. These records then outlast their deletion from the log.
    pub fn store_copies(&mut self, now: Now, topics: &dyn TopicCatalog, request: &ShareCopies) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.store_copies(request);
        builder.finish(answer)
    }

    /// Counts the records of a share group. If one of its members asks for this, that member is not woken.
    pub fn backlog(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        logs: &[PartitionLog],
        asker: Option<&MemberId>,
    ) -> Decision<ShareBacklog> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.backlog(group, logs);
        match asker {
            Some(asker) => builder.finish_for_member(group, asker, answer),
            None => builder.finish(answer),
        }
    }

    /// Returns the number of consumers of a share group.
    pub fn share_consumers(&self, group: &GroupName) -> usize {
        self.shares.get(group).map_or(0, Dispatcher::consumers)
    }

    /// Delivers new records to a share group's consumers. Call this after appending records to the group's
    /// partitions.
    pub fn logs_grew(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        logs: &[PartitionLog],
    ) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        let answer = builder.logs_grew(group, logs);
        builder.finish(answer)
    }

    /// Continues with a log that has a new leader epoch. The coordinator rejects such a log with
    /// [`GroupsError::NewLeaderEpoch`] until this call. `end` is where the records of the epoch in this error end in
    /// the log (exclusive). If the log has lost the records that followed, the group forgets them.
    pub fn end_epoch(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        group: &GroupName,
        log: &PartitionLog,
        ended: LeaderEpoch,
        end: Offset,
    ) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        builder.end_epoch(group, log, ended, end);
        builder.finish(Ok(()))
    }

    /// Handles a change to the cluster's topics. `topics` must already include the change.
    pub fn topics_changed(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        change: &TopicsChange,
    ) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        builder.topics_changed(change);
        builder.finish(Ok(()))
    }

    /// Like [`Coordinator::topics_changed`], if only share groups are concerned. Visits no consumer group.
    pub fn shared_topics_deleted(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        deleted: impl IntoIterator<Item = TopicId>,
    ) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        deleted.into_iter().for_each(|topic| builder.forget_shared_topic(topic));
        builder.finish(Ok(()))
    }

    /// Handles expired deadlines: ends sessions, computes delayed assignments and deletes expired offsets.
    pub fn tick(&mut self, now: Now, topics: &dyn TopicCatalog) -> Decision<()> {
        let mut builder = DecisionBuilder::new(self, now, topics);
        builder.run_due_timers();
        builder.finish(Ok(()))
    }

    /// Applies a record to this coordinator's copy of the state.
    fn apply(&mut self, record: &GroupRecord) {
        let applied = self.state.apply(record);
        assert!(applied.is_ok(), "a decision contradicts the state: {applied:?}");
    }

    /// Clears all deadlines of a member.
    fn forget_member(&mut self, group: &GroupName, member: &MemberId) {
        self.deadlines.clear(Due::Session(group.clone(), member.clone()));
        self.deadlines.clear(Due::Revocation(group.clone(), member.clone()));
    }
}
