//! Converts quotas to and from messages of the `AccessService`.

use highwater_access::{Quota, QuotaEntity, QuotaKind};
use highwater_gateway::BrokerError;
use highwater_proto::v1;
use highwater_proto::v1::quota::Entity;

pub(crate) fn read_quota(quota: Option<v1::Quota>) -> Result<(QuotaEntity, Quota), BrokerError> {
    let quota = quota.unwrap_or_default();
    let entity = match &quota.entity {
        Some(Entity::User(user)) => QuotaEntity::named(QuotaKind::User, user),
        Some(Entity::ClientId(id)) => QuotaEntity::named(QuotaKind::ClientId, id),
        None => return Err(BrokerError::invalid_request("the quota has neither a user nor a client id")),
    };
    let limits = Quota { produce: quota.produce_bytes_per_second, consume: quota.consume_bytes_per_second };
    Ok((entity, limits))
}

pub(crate) fn write_quota((entity, quota): (&QuotaEntity, &Quota)) -> v1::Quota {
    let name = entity.name.as_deref().unwrap_or(QuotaEntity::DEFAULT).to_owned();
    v1::Quota {
        entity: Some(match entity.kind {
            QuotaKind::User => Entity::User(name),
            QuotaKind::ClientId => Entity::ClientId(name),
        }),
        produce_bytes_per_second: quota.produce,
        consume_bytes_per_second: quota.consume,
    }
}
