//! Encoding of users, access rules, quotas and revoked certificates, for both commands and snapshots.

use std::num::NonZeroU32;

use highwater_access::{
    AccessRule, Mechanism, Operation, Pattern, Permission, Quota, QuotaEntity, QuotaKind, ResourceKind,
    RuleUser, ScramCredential,
};

use super::{Reader, wire};
use crate::error::MetadataError;

/// Encoded number of each operation. The numbers never change.
const OPERATIONS: [(i32, Operation); 11] = [
    (1, Operation::All),
    (2, Operation::Read),
    (3, Operation::Write),
    (4, Operation::Create),
    (5, Operation::Delete),
    (6, Operation::Alter),
    (7, Operation::Describe),
    (8, Operation::ClusterAction),
    (9, Operation::DescribeConfigs),
    (10, Operation::AlterConfigs),
    (11, Operation::IdempotentWrite),
];
/// Encoded number of each resource kind. The numbers never change.
const KINDS: [(i32, ResourceKind); 5] = [
    (1, ResourceKind::Topic),
    (2, ResourceKind::Group),
    (3, ResourceKind::Cluster),
    (4, ResourceKind::TransactionalId),
    (5, ResourceKind::Subject),
];
/// Encoded number of each SCRAM mechanism. The numbers never change.
const MECHANISMS: [(i32, Mechanism); 2] = [(1, Mechanism::Sha256), (2, Mechanism::Sha512)];

fn number<T: PartialEq + Copy, const N: usize>(numbers: [(i32, T); N], value: T) -> i32 {
    let found = numbers.into_iter().find(|(_, known)| *known == value);
    found.expect("every value has a number").0
}

fn value<T: Copy, const N: usize>(
    reader: Reader,
    numbers: [(i32, T); N],
    number: i32,
) -> Result<T, MetadataError> {
    let found = numbers.into_iter().find(|(known, _)| *known == number).map(|(_, value)| value);
    found.ok_or_else(|| reader.malformed(format!("an access record has the unknown number {number}")))
}

pub(super) fn write_user(name: &str, credentials: &[ScramCredential]) -> wire::User {
    let credentials = credentials.iter().map(|credential| wire::Credential {
        mechanism: number(MECHANISMS, credential.mechanism),
        salt: credential.salt.clone(),
        iterations: credential.iterations.get(),
        stored_key: credential.stored_key.clone(),
        server_key: credential.server_key.clone(),
    });
    wire::User { name: name.to_owned(), credentials: credentials.collect() }
}

pub(super) fn read_user(
    reader: Reader,
    user: wire::User,
) -> Result<(String, Vec<ScramCredential>), MetadataError> {
    let credential = |credential: wire::Credential| {
        Ok(ScramCredential {
            mechanism: value(reader, MECHANISMS, credential.mechanism)?,
            salt: credential.salt,
            iterations: reader.present(NonZeroU32::new(credential.iterations), "iterations")?,
            stored_key: credential.stored_key,
            server_key: credential.server_key,
        })
    };
    let credentials = user.credentials.into_iter().map(credential).collect::<Result<_, MetadataError>>()?;
    Ok((user.name, credentials))
}

pub(super) fn write_rule(rule: &AccessRule) -> wire::AccessRule {
    let (prefix, name) = match &rule.pattern {
        Pattern::Any => (false, None),
        Pattern::Literal(name) => (false, Some(name.clone())),
        Pattern::Prefix(name) => (true, Some(name.clone())),
    };
    wire::AccessRule {
        user: match &rule.user {
            RuleUser::Everyone => None,
            RuleUser::Named(user) => Some(user.clone()),
        },
        host: rule.host.map(|host| host.to_string()),
        operation: number(OPERATIONS, rule.operation),
        denies: rule.permission == Permission::Deny,
        kind: number(KINDS, rule.kind),
        name,
        prefix,
    }
}

pub(super) fn read_rule(reader: Reader, rule: wire::AccessRule) -> Result<AccessRule, MetadataError> {
    let host = rule.host.map(|host| host.parse()).transpose();
    Ok(AccessRule {
        user: rule.user.map_or(RuleUser::Everyone, RuleUser::Named),
        host: host.map_err(|_| reader.malformed("the host of an access rule is no address or range"))?,
        operation: value(reader, OPERATIONS, rule.operation)?,
        permission: if rule.denies { Permission::Deny } else { Permission::Allow },
        kind: value(reader, KINDS, rule.kind)?,
        pattern: match (rule.name, rule.prefix) {
            (None, _) => Pattern::Any,
            (Some(name), false) => Pattern::Literal(name),
            (Some(name), true) => Pattern::Prefix(name),
        },
    })
}

pub(super) fn write_quota(entity: &QuotaEntity, quota: Quota) -> wire::Quota {
    wire::Quota {
        is_for_client_id: entity.kind == QuotaKind::ClientId,
        name: entity.name.clone(),
        produce: quota.produce,
        consume: quota.consume,
    }
}

pub(super) fn read_quota(quota: wire::Quota) -> (QuotaEntity, Quota) {
    let kind = if quota.is_for_client_id { QuotaKind::ClientId } else { QuotaKind::User };
    let limits = Quota { produce: quota.produce, consume: quota.consume };
    (QuotaEntity { kind, name: quota.name }, limits)
}
