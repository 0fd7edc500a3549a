//! Commands that change users, access rules, quotas and revoked certificates.

use std::sync::Arc;

use highwater_access::{
    AccessRule, AccountChange, Authority, Pattern, Quota, QuotaEntity, QuotaKind, ResourceKind, RuleUser,
    ScramCredential,
};
use highwater_types::TimestampMs;
use highwater_types::limits::{
    ACCESS_NAME_BYTES_MAX, ACCESS_RULES_MAX, CERTIFICATE_LIFETIME_MS_MAX, QUOTAS_MAX, REVOCATIONS_MAX,
    USERS_MAX,
};

use super::{Decision, Effect};
use crate::access::AccessRecords;
use crate::cluster::FeatureLevel;
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::response::Outcome;

/// Sets the credentials of a user, or deletes the user and its account if there are none.
pub(super) fn set_user(
    image: &MetadataImage,
    name: &str,
    credentials: &[ScramCredential],
) -> Result<Decision, MetadataError> {
    check_name("user", name)?;
    let mut credentials = credentials.to_vec();
    credentials.sort_by_key(|credential| credential.mechanism);
    if credentials.windows(2).any(|two| two[0].mechanism == two[1].mechanism) {
        return Err(MetadataError::InvalidAccess { reason: "a user has two credentials of one kind" });
    }
    let mut access = AccessRecords::clone(image.access());
    let name = name.to_owned();
    match credentials.is_empty() {
        true => {
            access.users.remove(&name);
            access.accounts.remove(&name);
        }
        false => drop(access.users.insert(name, credentials)),
    }
    if access.users.len() > USERS_MAX {
        return Err(MetadataError::TooManyAccessRecords { what: "users", max: USERS_MAX });
    }
    Ok(decision(image, access))
}

/// Changes accounts in order, either all of them or none.
pub(super) fn change_accounts(
    image: &MetadataImage,
    changes: &[AccountChange],
    by: Authority,
) -> Result<Decision, MetadataError> {
    let mut access = AccessRecords::clone(image.access());
    for change in changes {
        access.change_account(change, by, &|host| image.hosts().get(host).is_some())?;
    }
    Ok(decision(image, access))
}

/// Removes access rules and adds others. Removing a rule that does not exist has no effect, and neither does
/// adding one that already exists.
pub(super) fn change_rules(
    image: &MetadataImage,
    add: &[AccessRule],
    remove: &[AccessRule],
) -> Result<Decision, MetadataError> {
    let mut access = AccessRecords::clone(image.access());
    for rule in remove {
        access.rules.remove(rule);
    }
    for rule in add {
        if rule.kind == ResourceKind::TransactionalId {
            image.require(FeatureLevel::TRANSACTIONS)?;
        }
        if let RuleUser::Named(user) = &rule.user {
            check_name("user", user)?;
        }
        if let Pattern::Literal(name) | Pattern::Prefix(name) = &rule.pattern {
            check_name("resource", name)?;
        }
        access.rules.add(rule.clone());
    }
    if access.rules.count() > ACCESS_RULES_MAX {
        return Err(MetadataError::TooManyAccessRecords { what: "access rules", max: ACCESS_RULES_MAX });
    }
    Ok(decision(image, access))
}

/// Changes the limits of a quota. A quota without limits is removed.
pub(super) fn change_quota(
    image: &MetadataImage,
    entity: &QuotaEntity,
    change: Quota,
) -> Result<Decision, MetadataError> {
    if let Some(name) = &entity.name {
        let what = match entity.kind {
            QuotaKind::User => "user",
            QuotaKind::ClientId => "client",
        };
        check_name(what, name)?;
    }
    let mut access = AccessRecords::clone(image.access());
    let quota = access.quotas.remove(entity).unwrap_or_default().changed(change);
    if quota != Quota::default() {
        access.quotas.insert(entity.clone(), quota);
    }
    if access.quotas.len() > QUOTAS_MAX {
        return Err(MetadataError::TooManyAccessRecords { what: "quotas", max: QUOTAS_MAX });
    }
    Ok(decision(image, access))
}

/// Revokes all certificates of a user that were issued before `issued_before`.
pub(super) fn revoke_certificates(
    image: &MetadataImage,
    user: &str,
    issued_before: TimestampMs,
    at: TimestampMs,
) -> Result<Decision, MetadataError> {
    check_name("user", user)?;
    let mut access = AccessRecords::clone(image.access());
    for (user, before) in image.access().revocations.iter() {
        if before.0.saturating_add(CERTIFICATE_LIFETIME_MS_MAX) <= at.0 {
            access.revocations.remove(user);
        }
    }
    let latest = access.revocations.get(user).map_or(issued_before, |earlier| issued_before.max(*earlier));
    access.revocations.insert(user.to_owned(), latest);
    if access.revocations.len() > REVOCATIONS_MAX {
        let what = "users with revoked certificates";
        return Err(MetadataError::TooManyAccessRecords { what, max: REVOCATIONS_MAX });
    }
    Ok(decision(image, access))
}

fn decision(image: &MetadataImage, access: AccessRecords) -> Decision {
    if access == **image.access() {
        return Decision::unchanged(Outcome::Done);
    }
    Decision::change(Outcome::Done, Effect::Access(Arc::new(access)), MetadataChange::AccessChanged)
}

/// Checks the length and the characters of a name. The length is limited, because every snapshot contains all
/// names.
fn check_name(what: &'static str, name: &str) -> Result<(), MetadataError> {
    let is_valid = (1..=ACCESS_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    match is_valid {
        true => Ok(()),
        false => Err(MetadataError::InvalidAccessName { what, max: ACCESS_NAME_BYTES_MAX }),
    }
}
