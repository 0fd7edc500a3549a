//! Tests classic groups that use Kafka's protocol: how members join, sync, send heartbeats and leave, and how
//! tools see the groups.

use std::time::Duration;

use bytes::Bytes;
use highwater_harness::{eventually, soon};
use highwater_kafka_wire::messages::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use highwater_kafka_wire::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup,
};
use highwater_kafka_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use highwater_kafka_wire::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use highwater_kafka_wire::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};
use highwater_kafka_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use highwater_kafka_wire::messages::sync_group::{
    SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse,
};
use highwater_kafka_wire::{Api, ErrorCode};

use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, with_kafka};

const GROUP: &str = "connect-cluster";

/// A member of a classic group that distributes work other than partitions, such as a Kafka Connect worker.
struct Member {
    client: KafkaClient,
    id: String,
    generation: i32,
}

impl Member {
    async fn connect(node: &TestNode) -> Self {
        Self { client: KafkaClient::connect(node).await, id: String::new(), generation: -1 }
    }

    async fn try_join(&mut self) -> JoinGroupResponse {
        let protocol =
            JoinGroupRequestProtocol { name: "eager".to_owned(), metadata: Bytes::from_static(b"url") };
        let request = JoinGroupRequest {
            group_id: GROUP.to_owned(),
            session_timeout_ms: 600_000,
            rebalance_timeout_ms: 60_000,
            member_id: self.id.clone(),
            protocol_type: "connect".to_owned(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let joined: JoinGroupResponse = self.client.call(Api::JoinGroup, &request).await;
        self.id.clone_from(&joined.member_id);
        self.generation = joined.generation_id;
        joined
    }

    /// Joins, first without a member id and then with the id from the response.
    async fn join(&mut self) -> JoinGroupResponse {
        soon("the member joins", async {
            loop {
                let joined = self.try_join().await;
                if joined.error_code == ErrorCode::None.code() {
                    return joined;
                }
                let is_expected = [ErrorCode::MemberIdRequired, ErrorCode::CoordinatorNotAvailable]
                    .map(ErrorCode::code)
                    .contains(&joined.error_code);
                assert!(is_expected, "{joined:?}");
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await
    }

    /// Requests the member's assignment. If this member is the group's leader, `members` contains the ids of
    /// all members. The leader then assigns each member its own id as its assignment.
    async fn sync(&mut self, members: &[String]) -> SyncGroupResponse {
        let assign = |id: &String| SyncGroupRequestAssignment {
            member_id: id.clone(),
            assignment: Bytes::from(id.clone().into_bytes()),
        };
        let request = SyncGroupRequest {
            group_id: GROUP.to_owned(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            protocol_type: Some("connect".to_owned()),
            protocol_name: Some("eager".to_owned()),
            assignments: members.iter().map(assign).collect(),
            ..Default::default()
        };
        self.client.call(Api::SyncGroup, &request).await
    }

    async fn beat(&mut self) -> i16 {
        let request = HeartbeatRequest {
            group_id: GROUP.to_owned(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            ..Default::default()
        };
        let response: HeartbeatResponse = self.client.call(Api::Heartbeat, &request).await;
        response.error_code
    }

    async fn leave(&mut self) -> LeaveGroupResponse {
        let member = MemberIdentity { member_id: self.id.clone(), ..Default::default() };
        let request =
            LeaveGroupRequest { group_id: GROUP.to_owned(), members: vec![member], ..Default::default() };
        self.client.call(Api::LeaveGroup, &request).await
    }

    async fn describe(&mut self) -> DescribedGroup {
        let request = DescribeGroupsRequest { groups: vec![GROUP.to_owned()], ..Default::default() };
        let mut described: DescribeGroupsResponse = self.client.call(Api::DescribeGroups, &request).await;
        described.groups.remove(0)
    }

    async fn list(&mut self, state: &str) -> ListGroupsResponse {
        let request = ListGroupsRequest { states_filter: vec![state.to_owned()], ..Default::default() };
        self.client.call(Api::ListGroups, &request).await
    }
}

fn members_of(joined: &JoinGroupResponse) -> Vec<String> {
    joined.members.iter().map(|member| member.member_id.clone()).collect()
}

#[tokio::test]
async fn the_leader_assigns_and_a_new_member_waits_until_the_others_have_rejoined() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
    let (mut first, mut second) = (Member::connect(&node).await, Member::connect(&node).await);
    let joined = first.join().await;
    assert_eq!((joined.leader.as_str(), members_of(&joined)), (first.id.as_str(), vec![first.id.clone()]));
    assert_eq!(first.sync(&members_of(&joined)).await.assignment, first.id.as_bytes());

    let waiting = tokio::spawn(async move {
        let joined = second.join().await;
        (second, joined)
    });
    eventually("the first member has to rejoin", async || {
        first.beat().await == ErrorCode::RebalanceInProgress.code()
    })
    .await;
    assert_eq!(first.describe().await.group_state, "PreparingRebalance");
    let joined = first.join().await;
    assert_eq!(members_of(&joined).len(), 2);
    let (mut second, follower) = waiting.await.expect("the second member joins");
    assert_eq!((follower.generation_id, follower.members.len()), (joined.generation_id, 0));
    let members = members_of(&joined);
    let (assigned, received) = tokio::join!(first.sync(&members), second.sync(&[]));
    assert_eq!(
        (&assigned.assignment, &received.assignment),
        (&first.id.clone().into(), &second.id.clone().into())
    );

    let described = first.describe().await;
    assert_eq!((described.group_state.as_str(), described.protocol_type.as_str()), ("Stable", "connect"));
    assert_eq!((described.protocol_data.as_str(), described.members.len()), ("eager", 2));
    assert_eq!(first.leave().await.members[0].error_code, ErrorCode::None.code());
    assert_eq!(second.beat().await, ErrorCode::RebalanceInProgress.code());
    assert_eq!(first.beat().await, ErrorCode::UnknownMemberId.code());
}

#[tokio::test]
async fn groups_are_listed_by_state_and_deleted_once_empty() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
    let mut member = Member::connect(&node).await;
    let joined = member.join().await;
    member.sync(&members_of(&joined)).await;
    let listed = member.list("stable").await.groups;
    let [group] = listed.as_slice() else { panic!("{listed:?}") };
    assert_eq!((group.group_type.as_str(), group.protocol_type.as_str()), ("classic", "connect"));
    assert_eq!(member.list("Empty").await.groups, []);

    let request = DeleteGroupsRequest { groups_names: vec![GROUP.to_owned()] };
    let refused: DeleteGroupsResponse = member.client.call(Api::DeleteGroups, &request).await;
    assert_eq!(refused.results[0].error_code, ErrorCode::NonEmptyGroup.code());
    member.leave().await;
    let empty = member.describe().await;
    assert_eq!((empty.group_state.as_str(), empty.protocol_type.as_str()), ("Empty", "connect"));
    assert_eq!(member.list("Empty").await.groups[0].protocol_type, "connect");
    let deleted: DeleteGroupsResponse = member.client.call(Api::DeleteGroups, &request).await;
    assert_eq!(deleted.results[0].error_code, ErrorCode::None.code());
    assert_eq!(member.describe().await.error_code, ErrorCode::GroupIdNotFound.code());
}
