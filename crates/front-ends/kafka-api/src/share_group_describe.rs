//! `ShareGroupDescribe`: describes share groups and their members (KIP-932).

use futures_util::future::join_all;
use highwater_access::Resource;
use highwater_gateway::to;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::share_group_describe::{
    DescribedGroup, Member, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use highwater_types::ErrorCode;

use crate::authorized_operations as operations;
use crate::handler::{Call, Handler};
use crate::rejection::Rejection;
use crate::share_group_heartbeat::MEMBER_EPOCH;

/// Name of Kafka's assignor for share groups.
const ASSIGNOR: &str = "simple";

impl Handler {
    pub(crate) async fn share_group_describe(
        &self,
        call: &Call,
        request: ShareGroupDescribeRequest,
    ) -> ShareGroupDescribeResponse {
        let described = request.group_ids.into_iter().map(|group_id| async {
            let group = self.describe_share_group(call, &group_id).await;
            let mut group = group.unwrap_or_else(|Rejection { code, message }| DescribedGroup {
                error_code: code.code(),
                error_message: Some(message),
                ..Default::default()
            });
            if request.include_authorized_operations && group.error_code == Kafka::None.code() {
                group.authorized_operations = operations::allowed(call, Resource::group(&group_id));
            }
            DescribedGroup { group_id, ..group }
        });
        ShareGroupDescribeResponse { groups: join_all(described).await, ..Default::default() }
    }

    async fn describe_share_group(&self, call: &Call, group: &str) -> Result<DescribedGroup, Rejection> {
        let (grant, name) = call.group(to::DescribeGroup, group)?;
        let members = self.share_members.of_group(&name);
        let consumers = match grant.describe_share().await {
            Ok(described) => described.consumers,
            // The group is created when a member first reads a partition.
            Err(error) if error.code == ErrorCode::UnknownGroup && !members.is_empty() => members.len(),
            Err(error) => return Err(Rejection::of_group(error)),
        };
        if members.iter().any(|(_, member)| call.session.has_hidden_topics(&member.subscription)) {
            return Err(Rejection::group_with_hidden_topics());
        }
        let members = members.into_iter().map(|(id, member)| {
            let partitions = call.session.subscribed_partitions(&member.subscription);
            let topics =
                member.subscription.names().filter(|name| call.session.rights().lists_topic(name.as_str()));
            Member {
                member_id: id.as_str().to_owned(),
                member_epoch: MEMBER_EPOCH,
                client_id: member.client_id,
                client_host: format!("/{}", member.client_host),
                subscribed_topic_names: topics.map(ToString::to_string).collect(),
                assignment: self.assignment(&partitions),
                ..Default::default()
            }
        });
        Ok(DescribedGroup {
            group_state: share_state(consumers).to_owned(),
            group_epoch: MEMBER_EPOCH,
            assignment_epoch: MEMBER_EPOCH,
            assignor_name: ASSIGNOR.to_owned(),
            members: members.collect(),
            ..Default::default()
        })
    }
}

/// Returns the state of a share group.
pub(crate) fn share_state(consumers: usize) -> &'static str {
    if consumers == 0 { "Empty" } else { "Stable" }
}
