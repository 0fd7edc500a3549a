//! Consumer group administration. Each method makes one idempotent API call. While the group has no
//! coordinator, the call is retried for up to 10 s.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::{
    self, CommitOffsetsRequest, DeleteGroupRequest, DeleteOffsetsRequest, DescribeGroupRequest,
    FetchOffsetsRequest, GroupOffsetResult, ListGroupsRequest, OffsetReset, ResetOffsetsRequest,
};
use highwater_types::{ErrorCode, Gather as _, Offset, PartitionIndex};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Response, Status};

use super::Admin;
use crate::connections::Server;
use crate::error::ClientError;
use crate::group::{
    CommittedOffset, CoordinatorClient, GroupDescription, GroupList, GroupStall, GroupSummary, OffsetCommit,
    TopicPartition, by_topic, outcomes,
};

/// Maximum time to wait until a group has a coordinator. Elections are usually faster.
const COORDINATOR_WAIT: Duration = Duration::from_secs(10);

impl Admin {
    /// Commits offsets on behalf of a group. Works only while the group has no members, because members commit
    /// through their [`crate::GroupConsumer`]. When this method returns, the offsets are durable on a majority
    /// of replicas. The outcomes are in request order.
    ///
    /// Not cancel-safe: if the future is dropped, the offsets may still be committed.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the whole request or is unreachable.
    pub async fn commit_offsets(
        &self,
        group: &str,
        offsets: &[OffsetCommit],
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let request = CommitOffsetsRequest {
            group: group.to_owned(),
            offsets: offsets.iter().map(|offset| offset.to_proto("")).collect(),
            ..CommitOffsetsRequest::default()
        };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.commit_offsets(request).await }
        };
        let response = self.group_call(call).await?;
        self.offset_outcomes(response.results, offsets.len())
    }

    /// Returns the group's committed offsets for `partitions`, in the same order. If `partitions` is empty,
    /// returns all committed offsets of the group. A nonexistent group has no offsets. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the whole request or is unreachable.
    pub async fn fetch_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<Vec<CommittedOffset>, ClientError> {
        let request = FetchOffsetsRequest { group: group.to_owned(), topics: by_topic(partitions) };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.groups().fetch_offsets(request).await }
        };
        Ok(self.group_call(call).await?.offsets.into_iter().map(CommittedOffset::from).collect())
    }

    /// Moves a group's committed offsets forward or backward. Members that join later start reading at the new
    /// offsets. Fails with `GROUP_NOT_EMPTY` while the group has members. An offset beyond the end of its
    /// partition is not applied, and its result is `OFFSET_OUT_OF_RANGE`. The results are in the order of
    /// `offsets`. When this method returns, the new offsets are durable on a majority of replicas.
    ///
    /// Not cancel-safe: if the future is dropped, the offsets may still be set.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the whole request or is unreachable.
    pub async fn reset_offsets(
        &self,
        group: &str,
        offsets: &[(TopicPartition, Offset)],
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let reset = |(of, offset): &(TopicPartition, Offset)| OffsetReset {
            topic: of.topic.to_string(),
            topic_id: String::new(),
            partition: of.partition.0,
            offset: offset.0,
        };
        let request =
            ResetOffsetsRequest { group: group.to_owned(), offsets: offsets.iter().map(reset).collect() };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.groups().reset_offsets(request).await }
        };
        let response = self.group_call(call).await?;
        self.offset_outcomes(response.results, offsets.len())
    }

    /// Deletes committed offsets. If a member is subscribed to a topic, the topic's offsets are kept, and their
    /// outcome is `GROUP_NOT_EMPTY`. Deleting an offset that does not exist succeeds. The outcomes are in
    /// request order.
    ///
    /// Not cancel-safe: if the future is dropped, the offsets may still be deleted.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the whole request or is unreachable.
    pub async fn delete_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let request = DeleteOffsetsRequest { group: group.to_owned(), topics: by_topic(partitions) };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.groups().delete_offsets(request).await }
        };
        let response = self.group_call(call).await?;
        self.offset_outcomes(response.results, partitions.len())
    }

    /// Lists all groups whose name starts with `prefix`, ordered by name. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable. If only some coordinators are
    /// unreachable, the call succeeds and [`GroupList::errors`] contains their errors.
    pub async fn list_groups(&self, prefix: &str) -> Result<GroupList, ClientError> {
        let (groups, errors) = self.all_groups(prefix).await?;
        Ok(GroupList { groups: groups.into_iter().map(GroupSummary::from).collect(), errors })
    }

    /// Returns the groups that make no progress and whose name starts with `prefix`, each with its most serious stall.
    /// Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable. The groups of an unreachable coordinator
    /// are missing, as in [`Admin::list_groups`].
    pub async fn stalled_groups(&self, prefix: &str) -> Result<BTreeMap<String, GroupStall>, ClientError> {
        let (groups, _) = self.all_groups(prefix).await?;
        Ok(groups.into_iter().filter_map(|listed| Some((listed.group, listed.stall?.into()))).gather())
    }

    /// Returns the partitions in which a group makes no progress. Cancel-safe.
    ///
    /// # Errors
    /// Returns the errors of [`Admin::describe_group`].
    pub async fn stalled_partitions(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, GroupStall>, ClientError> {
        let described =
            self.described(DescribeGroupRequest { group: group.to_owned(), include_lag: false }).await?;
        let stalled = |of: v1::GroupPartition| {
            Some((TopicPartition::new(of.topic, PartitionIndex(of.partition)), of.stall?.into()))
        };
        Ok(described.partitions.into_iter().filter_map(stalled).gather())
    }

    /// Returns the groups of all pages, and the errors of the coordinators whose groups are missing.
    async fn all_groups(&self, prefix: &str) -> Result<(Vec<v1::GroupSummary>, Vec<ClientError>), ClientError> {
        let mut groups = Vec::new();
        let mut errors = Vec::new();
        let mut page_token = String::new();
        loop {
            let request =
                ListGroupsRequest { name_prefix: prefix.to_owned(), page_token, ..Default::default() };
            let call = |server: Server| {
                let request = request.clone();
                async move { server.groups().list_groups(request).await }
            };
            let page = self.group_call(call).await?;
            if page.groups.is_empty() && !page.next_page_token.is_empty() {
                return Err(self.protocol("an empty page of groups that is not the last"));
            }
            groups.extend(page.groups);
            for error in page.errors.into_iter().map(ClientError::from) {
                // Add each error only once, because every page reports the same unreachable coordinators.
                if !errors.contains(&error) {
                    errors.push(error);
                }
            }
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok((groups, errors));
            }
        }
    }

    /// Describes a group with its members, partitions and offsets. If `include_lag` is true, the description
    /// includes the end offset and lag of each partition, which requires a request to every partition leader.
    /// Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request, for example with `UNKNOWN_GROUP`, or is
    /// unreachable.
    pub async fn describe_group(
        &self,
        group: &str,
        include_lag: bool,
    ) -> Result<GroupDescription, ClientError> {
        self.described(DescribeGroupRequest { group: group.to_owned(), include_lag }).await.map(Into::into)
    }

    async fn described(&self, request: DescribeGroupRequest) -> Result<v1::DescribeGroupResponse, ClientError> {
        let call = |server: Server| {
            let request = request.clone();
            async move { server.groups().describe_group(request).await }
        };
        self.group_call(call).await
    }

    /// Deletes a group and its offsets. Fails with `GROUP_NOT_EMPTY` while the group has members.
    ///
    /// Not cancel-safe: if the future is dropped, the group may still be deleted.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn delete_group(&self, group: &str) -> Result<(), ClientError> {
        let request = DeleteGroupRequest { group: group.to_owned() };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.groups().delete_group(request).await }
        };
        self.removing_call(ErrorCode::UnknownGroup, call).await
    }

    /// Removes a member that has crashed, so that the others get its partitions at once. `member` is its member id or
    /// its instance id. A member that still runs joins again. Fails with `UNKNOWN_MEMBER` if there is no such member.
    ///
    /// Not cancel-safe: if the future is dropped, the member may still be removed.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn remove_group_member(&self, group: &str, member: &str) -> Result<(), ClientError> {
        let request = v1::RemoveGroupMemberRequest { group: group.to_owned(), member: member.to_owned() };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.groups().remove_group_member(request).await }
        };
        self.removing_call(ErrorCode::UnknownMember, call).await
    }

    /// `gone` is no error for a retry, because an earlier attempt, whose response was lost, may have succeeded.
    async fn removing_call<T, F>(&self, gone: ErrorCode, call: impl Fn(Server) -> F) -> Result<(), ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let sends = Mutex::new(0_u32);
        let counted = |server: Server| {
            *sends.lock() += 1;
            call(server)
        };
        match self.group_call(counted).await {
            Err(error) if error.code() == Some(gone) && *sends.lock() > 1 => Ok(()),
            outcome => outcome.map(|_| ()),
        }
    }

    pub(super) async fn group_call<T, F>(&self, call: impl Fn(Server) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let wait = COORDINATOR_WAIT.min(self.cluster.config.request_timeout);
        CoordinatorClient::new(Arc::clone(&self.cluster)).call_until(Instant::now() + wait, call).await
    }

    fn offset_outcomes(
        &self,
        results: Vec<GroupOffsetResult>,
        asked: usize,
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        if results.len() != asked {
            return Err(self.protocol("not one result for each offset"));
        }
        Ok(outcomes(results))
    }
}
