//! `ListGroups`: lists the groups of all coordinators, sorted by name.

use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker::{BrokerError, GroupRange, LeaderHint};
use highwater_proto::v1;
use highwater_types::{ErrorCode, NamePart, limits};

use super::convert;
use crate::Session;
use crate::admin::{AdminCall, AnyUser, Call, Reply};
use crate::convert::broker_error::detail;
use crate::convert::bytes_or;
use crate::forward::Origin;
use crate::leader_calls::Effect;

/// Returns a page of groups. Clients get the groups of the whole cluster. Other nodes get only the groups
/// coordinated by this node.
impl AdminCall for v1::ListGroupsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let session = call.session;
        let limit = bytes_or(self.page_size, limits::GROUPS_PER_PAGE_MAX).min(limits::GROUPS_PER_PAGE_MAX);
        let mut patience = session.patience();
        loop {
            let page = session.list_once(&self, limit).await;
            if page.errors.is_empty() || !session.broker.groups().can_elect_all() || !patience.pause().await {
                return Ok(page);
            }
        }
    }
}

impl Session {
    async fn list_once(&self, request: &v1::ListGroupsRequest, limit: usize) -> v1::ListGroupsResponse {
        let mut here = self.list_local(request, limit).await;
        let mut errors = std::mem::take(&mut here.errors);
        let mut pages = vec![here];
        if self.origin == Origin::Client {
            let others = self.broker.groups().coordinators_elsewhere().await.unwrap_or_else(|error| {
                errors.push(detail(error));
                Vec::new()
            });
            let asked = others.iter().map(|other| self.list_remote(other, request.clone(), limit));
            for page in join_all(asked).await {
                match page {
                    Ok(mut page) => {
                        errors.append(&mut page.errors);
                        pages.push(page);
                    }
                    Err(error) => errors.push(detail(error)),
                }
            }
            let missing = self.broker.groups().leaderless_shards();
            if missing > 0 {
                let message = format!(
                    "{missing} partitions of the topic __groups have no coordinator now; their groups \
                             are missing, try again"
                );
                errors.push(detail(BrokerError::new(ErrorCode::LeaderNotAvailable, message)));
            }
        }
        let is_last = pages.iter().all(|page| page.next_page_token.is_empty());
        let mut groups: Vec<v1::GroupSummary> = pages.into_iter().flat_map(|page| page.groups).collect();
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        // While a group moves to a new coordinator, both the old and the new coordinator might list it.
        groups.dedup_by(|a, b| a.group == b.group);
        page(groups, limit, is_last, errors)
    }

    async fn list_local(&self, request: &v1::ListGroupsRequest, limit: usize) -> v1::ListGroupsResponse {
        let (_, node) = self.broker.cluster().identity();
        // One group more shows whether another page follows.
        let range = GroupRange {
            prefix: request.name_prefix.clone(),
            after: request.page_token.clone(),
            limit: limit + 1,
        };
        let (listed, unseen) = self.local_groups_in(range, NamePart::new(&request.name_contains)).await;
        let groups = listed.into_iter().map(|group| v1::GroupSummary {
            stall: self.stalls.lock().worst_of(group.name.as_str()),
            protocol: convert::protocol(group.kind).into(),
            group: group.name.as_str().to_owned(),
            state: convert::state(group.phase).into(),
            members: u32::try_from(group.members).unwrap_or(u32::MAX),
            coordinator_node_id: node.0,
        });
        let mut errors = Vec::new();
        if unseen > 0 {
            let message = format!(
                "node {node} coordinates {unseen} partitions of the topic __groups without a majority of their \
                 replicas; their groups are missing, try again"
            );
            errors.push(detail(BrokerError::new(ErrorCode::LeaderNotAvailable, message)));
        }
        page(groups.collect(), limit, true, errors)
    }

    /// Returns at least `limit` visible groups of another node, or all that it has left.
    async fn list_remote(
        &self,
        other: &LeaderHint,
        mut request: v1::ListGroupsRequest,
        limit: usize,
    ) -> Result<v1::ListGroupsResponse, BrokerError> {
        let mut groups = Vec::new();
        loop {
            let calls = self.leader_calls();
            let call = calls.ask_coordinator(other, Effect::Read, request.clone(), Duration::ZERO);
            let mut page = calls.while_reachable(other, call).await?;
            page.groups.retain(|listed| self.rights.lists_group(&listed.group));
            groups.append(&mut page.groups);
            if groups.len() >= limit || page.next_page_token.is_empty() {
                return Ok(v1::ListGroupsResponse { groups, ..page });
            }
            // Many hidden groups may follow, so ask for the largest pages.
            request.page_size = 0;
            request.page_token = page.next_page_token;
        }
    }
}

/// Truncates a sorted list of groups to one page. `is_last` is true if `groups` contains all remaining groups.
fn page(
    mut groups: Vec<v1::GroupSummary>,
    limit: usize,
    is_last: bool,
    errors: Vec<v1::ErrorDetail>,
) -> v1::ListGroupsResponse {
    let more = groups.len() > limit || !is_last;
    groups.truncate(limit);
    let last = groups.last().filter(|_| more);
    let next_page_token = last.map(|group| group.group.clone()).unwrap_or_default();
    v1::ListGroupsResponse { groups, next_page_token, errors }
}
