//! `RecoverPartition`, which the node with the partition's best replica answers.

use highwater_broker::{BrokerError, Recovery};
use highwater_proto::v1;
use highwater_types::{ErrorCode, Offset};

use super::WITHIN;
use crate::forward::Origin;
use crate::leader_calls::Effect;
use crate::{Session, convert, to};

/// A node without a replica names one that has any, and that names the best.
const HINTS_MAX: usize = 2;

impl Session {
    /// Finds the survivor of a partition without a majority, and continues from it if the request consents.
    pub async fn recover_partition(
        &self,
        request: v1::RecoverPartitionRequest,
    ) -> Result<v1::RecoverPartitionResponse, BrokerError> {
        let grant = self.grant(to::AlterCluster, "RecoverPartition")?;
        let partition = convert::partition_ref(request.topic.clone(), &request.topic_id, request.partition)?;
        let accepted = request.accepted_end_offset.map(Offset);
        let mut outcome = grant.recover_partition(&partition, accepted).await.map(response);
        for _ in 0..HINTS_MAX {
            let error = outcome.as_ref().err().filter(|error| error.code == ErrorCode::NotLeader);
            let Some(node) =
                error.and_then(|error| error.leader.clone()).filter(|_| self.origin != Origin::Node)
            else {
                break;
            };
            outcome = self.forwarding.call(&node, Effect::Once, request.clone(), WITHIN).await;
        }
        outcome
    }
}

fn response(Recovery { node, survivor, metadata_version }: Recovery) -> v1::RecoverPartitionResponse {
    let found = v1::RecoverPartitionResponse { node_id: node.0, metadata_version, ..Default::default() };
    match survivor {
        None => v1::RecoverPartitionResponse { has_leader: true, ..found },
        Some(survivor) => v1::RecoverPartitionResponse {
            lost_node_ids: survivor.lost.iter().map(|node| node.0).collect(),
            end_offset: survivor.log_end.0,
            may_lack_acknowledged: survivor.may_lack_acked_entries,
            ..found
        },
    }
}
