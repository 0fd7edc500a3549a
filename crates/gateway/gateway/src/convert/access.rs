//! Converts access rules and quotas, in both directions.

use highwater_access::{
    AccessRule, AddressRange, Operation, Pattern, Permission, Quota, QuotaEntity, QuotaKind, ResourceKind,
    RuleUser,
};
use highwater_broker::BrokerError;
use highwater_proto::v1;
use highwater_proto::v1::quota::Entity;

/// Wildcard for all users, or for all resources of a kind.
const ALL: &str = "*";

pub(crate) fn read_rule(rule: v1::AccessRule) -> Result<AccessRule, BrokerError> {
    use v1::{AccessOperation as Wire, ResourceKind as Kind};
    let invalid = |message: &str| BrokerError::invalid_request(message);
    let operation = match rule.operation() {
        Wire::Unspecified => return Err(invalid("an access rule has no operation")),
        Wire::All => Operation::All,
        Wire::Read => Operation::Read,
        Wire::Write => Operation::Write,
        Wire::Create => Operation::Create,
        Wire::Delete => Operation::Delete,
        Wire::Alter => Operation::Alter,
        Wire::Describe => Operation::Describe,
        Wire::ClusterAction => Operation::ClusterAction,
        Wire::DescribeConfigs => Operation::DescribeConfigs,
        Wire::AlterConfigs => Operation::AlterConfigs,
        Wire::IdempotentWrite => Operation::IdempotentWrite,
    };
    let kind = match rule.resource() {
        Kind::Unspecified => return Err(invalid("an access rule has no resource")),
        Kind::Topic => ResourceKind::Topic,
        Kind::Group => ResourceKind::Group,
        Kind::Cluster => ResourceKind::Cluster,
        Kind::TransactionalId => ResourceKind::TransactionalId,
        Kind::Subject => ResourceKind::Subject,
    };
    let host =
        Some(rule.host).filter(|host| !host.is_empty()).map(|host| host.parse::<AddressRange>()).transpose();
    Ok(AccessRule {
        user: if rule.user == ALL { RuleUser::Everyone } else { RuleUser::Named(rule.user) },
        host: host.map_err(|error| invalid(&error.to_string()))?,
        operation,
        permission: if rule.deny { Permission::Deny } else { Permission::Allow },
        kind,
        pattern: match (kind, rule.prefix) {
            (ResourceKind::Cluster, _) => Pattern::Any,
            (_, false) if rule.name == ALL => Pattern::Any,
            (_, false) => Pattern::Literal(rule.name),
            (_, true) => Pattern::Prefix(rule.name),
        },
    })
}

pub(crate) fn write_rule(rule: &AccessRule) -> v1::AccessRule {
    use v1::{AccessOperation as Wire, ResourceKind as Kind};
    let operation = match rule.operation {
        Operation::All => Wire::All,
        Operation::Read => Wire::Read,
        Operation::Write => Wire::Write,
        Operation::Create => Wire::Create,
        Operation::Delete => Wire::Delete,
        Operation::Alter => Wire::Alter,
        Operation::Describe => Wire::Describe,
        Operation::ClusterAction => Wire::ClusterAction,
        Operation::DescribeConfigs => Wire::DescribeConfigs,
        Operation::AlterConfigs => Wire::AlterConfigs,
        Operation::IdempotentWrite => Wire::IdempotentWrite,
    };
    let resource = match rule.kind {
        ResourceKind::Topic => Kind::Topic,
        ResourceKind::Group => Kind::Group,
        ResourceKind::Cluster => Kind::Cluster,
        ResourceKind::TransactionalId => Kind::TransactionalId,
        ResourceKind::Subject => Kind::Subject,
    };
    let (name, prefix) = match &rule.pattern {
        Pattern::Any => (ALL.to_owned(), false),
        Pattern::Literal(name) => (name.clone(), false),
        Pattern::Prefix(name) => (name.clone(), true),
    };
    v1::AccessRule {
        user: match &rule.user {
            RuleUser::Everyone => ALL.to_owned(),
            RuleUser::Named(user) => user.clone(),
        },
        host: rule.host.map(|host| host.to_string()).unwrap_or_default(),
        operation: operation.into(),
        deny: rule.permission == Permission::Deny,
        resource: resource.into(),
        name,
        prefix,
    }
}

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
