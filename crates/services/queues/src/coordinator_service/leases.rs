//! Converts the gRPC messages with which nodes grant and update leases.

use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_consumer_groups::share::{LeaseAction, LeaseGrant, LeaseId, LeaseUpdate, Outcome};
use highwater_consumer_groups::{GroupName, MemberId};
use highwater_proto::internal::v1;
use highwater_proto::internal::v1::update_leases_request::Action;
use highwater_types::{LeaderEpoch, Offset};

use super::share_groups::{read_partition, read_stranded};

pub(crate) fn write_grant(grant: &LeaseGrant) -> v1::GrantLeasesRequest {
    let records = grant.records.iter().map(|(offset, epoch)| v1::Delivery {
        offset: offset.0,
        epoch: epoch.map(|epoch| epoch.0),
        ..v1::Delivery::default()
    });
    v1::GrantLeasesRequest {
        group: grant.group.as_str().to_owned(),
        consumer: grant.worker.as_str().to_owned(),
        topic_id: grant.partition.topic.0.as_bytes().to_vec().into(),
        partition: grant.partition.index.0,
        records: records.collect(),
        lease_id: grant.id.0.to_vec().into(),
        duration_ms: grant.duration.as_millis() as u64,
    }
}

pub(super) fn read_grant(request: &v1::GrantLeasesRequest) -> Result<LeaseGrant, BrokerError> {
    let records = request.records.iter().map(|record| (Offset(record.offset), record.epoch.map(LeaderEpoch)));
    Ok(LeaseGrant {
        group: GroupName::new(&request.group)?,
        worker: MemberId::new(&request.consumer)?,
        partition: read_partition(&request.topic_id, request.partition)?,
        records: records.collect(),
        id: read_id(&request.lease_id)?,
        duration: Duration::from_millis(request.duration_ms),
    })
}

pub(crate) fn write_update(update: &LeaseUpdate) -> v1::UpdateLeasesRequest {
    let action = match update.action {
        LeaseAction::Extend(duration) => Action::ExtendMs(duration.as_millis() as u64),
        LeaseAction::End(Outcome::Returned { delay }) => Action::ReturnAfterMs(delay.as_millis() as u64),
        LeaseAction::End(Outcome::Finished) => Action::Finished(true),
        LeaseAction::End(Outcome::Unseen) => Action::Unseen(true),
        LeaseAction::End(Outcome::Stranded(death)) => Action::Stranded(death as u32),
    };
    v1::UpdateLeasesRequest {
        group: update.group.as_str().to_owned(),
        topic_id: update.partition.topic.0.as_bytes().to_vec().into(),
        partition: update.partition.index.0,
        leases: write_leases(&update.leases),
        action: Some(action),
    }
}

pub(super) fn read_update(request: &v1::UpdateLeasesRequest) -> Result<LeaseUpdate, BrokerError> {
    let action = match request.action {
        Some(Action::ExtendMs(ms)) => LeaseAction::Extend(Duration::from_millis(ms)),
        Some(Action::ReturnAfterMs(ms)) => {
            LeaseAction::End(Outcome::Returned { delay: Duration::from_millis(ms) })
        }
        Some(Action::Finished(_)) => LeaseAction::End(Outcome::Finished),
        Some(Action::Unseen(_)) => LeaseAction::End(Outcome::Unseen),
        Some(Action::Stranded(death)) => LeaseAction::End(read_stranded(death)?),
        None => return Err(BrokerError::invalid_request("the field 'action' is not set")),
    };
    Ok(LeaseUpdate {
        group: GroupName::new(&request.group)?,
        partition: read_partition(&request.topic_id, request.partition)?,
        leases: read_leases(&request.leases)?,
        action,
    })
}

pub(super) fn write_leases(leases: &[(Offset, LeaseId)]) -> Vec<v1::RecordLease> {
    leases
        .iter()
        .map(|(offset, id)| v1::RecordLease { offset: offset.0, lease_id: id.0.to_vec().into() })
        .collect()
}

pub(crate) fn read_leases(leases: &[v1::RecordLease]) -> Result<Vec<(Offset, LeaseId)>, BrokerError> {
    leases.iter().map(|lease| Ok((Offset(lease.offset), read_id(&lease.lease_id)?))).collect()
}

fn read_id(bytes: &[u8]) -> Result<LeaseId, BrokerError> {
    <[u8; 16]>::try_from(bytes)
        .map(LeaseId)
        .map_err(|_| BrokerError::invalid_request("a lease id has 16 bytes"))
}
