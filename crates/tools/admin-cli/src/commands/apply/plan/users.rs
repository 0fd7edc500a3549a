//! Plans the changes of passwords, rules and quotas. No password is ever shown.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_access::{
    QuotaEntity, QuotaKind, why_login_is_unmatchable, why_name_is_unmatchable, why_topic_is_unmatchable,
    why_user_is_undeniable, why_user_is_unmatchable,
};
use highwater_cli::output::{escaped, say};
use highwater_client::v1::quota::Entity;
use highwater_client::v1::{AccessRule, ResourceKind};
use highwater_client::{Admin, ClientError};

use super::{Plan, Scope};
use crate::commands::acl::sentence;
use crate::commands::apply::change::{Action, Change, Step};
use crate::commands::apply::current::{Current, CurrentUser};
use crate::commands::apply::execute::CALLS_AT_ONCE;
use crate::commands::apply::objects::{Limits, Listed, Objects, User, size_text};
use crate::commands::quota::quota_of;

pub(super) fn changes(plan: &Plan<'_>) -> impl Iterator<Item = Change> {
    let users = plan.objects.users.iter().map(|(name, listed)| user(name, listed, plan));
    users.chain(plan.objects.client_ids.iter().map(|(name, listed)| client_id(name, listed, plan)))
}

/// Returns the users whose password need not be set.
pub(super) async fn current_passwords<'a>(
    objects: &'a Objects,
    current: &Current,
    scope: Scope,
    admin: &Admin,
) -> Result<BTreeSet<&'a str>, ClientError> {
    let mut known = Vec::new();
    for (name, listed) in &objects.users {
        let has_one = current.users.get(&**name).is_some_and(|user| user.has_password);
        let password = listed.wanted.as_ref().and_then(|user| user.password.as_deref());
        known.extend(
            password.filter(|_| has_one && scope != Scope::Missing).map(|password| (&**name, password)),
        );
    }
    let ask =
        |(name, password)| async move { Ok(is_current(name, password, scope, admin).await?.then_some(name)) };
    let answers: Result<Vec<_>, ClientError> =
        stream::iter(known).map(ask).buffered(CALLS_AT_ONCE).try_collect().await;
    Ok(answers?.into_iter().flatten().collect())
}

fn client_id(name: &str, Listed { place, wanted }: &Listed<Limits>, plan: &Plan<'_>) -> Change {
    let known = plan.current.client_ids.get(name).copied();
    let old = known.unwrap_or_default();
    let new = wanted.as_deref().copied().unwrap_or_default();
    let mut change = Change::new("client id", name, action(known.is_some(), wanted.is_some()), place);
    if wanted.is_some() && new != old {
        change.refusals.extend(QuotaEntity::named(QuotaKind::ClientId, name).why_unmatchable());
    }
    set_quota(&mut change, Entity::ClientId(name.to_owned()), old, new);
    change
}

/// The cluster would refuse such a name only after other objects have been changed. What it has stored may stay.
fn why_unmatchable(name: &str, new: &User, old: Option<&CurrentUser>) -> Option<String> {
    let gets_password = new.password.is_some() && old.is_none_or(|old| !old.has_password);
    let gets_quota = new.quota != Limits::default() && old.is_none_or(|old| old.quota != new.quota);
    let mut added = new.rules.iter().filter(|rule| old.is_none_or(|old| !old.rules.contains_key(rule)));
    let of_quota = || QuotaEntity::named(QuotaKind::User, name).why_unmatchable().filter(|_| gets_quota);
    why_login_is_unmatchable(name).filter(|_| gets_password).or_else(of_quota).or_else(|| {
        added.find_map(|rule| {
            let of_user = if rule.deny { why_user_is_undeniable(name) } else { why_user_is_unmatchable(name) };
            let allows_topic = rule.resource == ResourceKind::Topic && !rule.deny;
            let of_name = if allows_topic { why_topic_is_unmatchable } else { why_name_is_unmatchable };
            of_user.or_else(|| of_name(&rule.name).filter(|_| rule.name != "*"))
        })
    })
}

fn user(name: &str, Listed { place, wanted }: &Listed<User>, plan: &Plan<'_>) -> Change {
    let known = plan.current.users.get(name);
    let (nobody, nothing) = (CurrentUser::default(), User::default());
    let (old, new) = (known.unwrap_or(&nobody), wanted.as_deref().unwrap_or(&nothing));
    // The password is set last, so a user without it is one whose creation was interrupted.
    let exists = known.is_some() && (old.has_password || new.password.is_none());
    let mut change = Change::new("user", name, action(exists, wanted.is_some()), place);
    change.refusals.extend(wanted.as_ref().and_then(|new| why_unmatchable(name, new, known)));
    if exists && plan.scope == Scope::Missing {
        return change;
    }
    let add = new.rules.iter().filter(|rule| !old.rules.contains_key(rule));
    let add: Vec<_> = add.map(|rule| rule.for_user(name)).collect();
    let remove = old.rules.iter().filter(|(rule, _)| new.rules.binary_search(rule).is_err());
    let remove: Vec<_> =
        remove.flat_map(|(rule, users)| users.iter().map(|user| rule.for_user(user))).collect();
    add.iter().for_each(|rule| _ = change.compare("rule", None, Some(shown(rule))));
    remove.iter().for_each(|rule| _ = change.compare("rule", Some(shown(rule)), None));
    change.warn_if(remove.iter().any(|rule| rule.deny), "without its deny rule, the user can gain access");
    if !add.is_empty() || !remove.is_empty() {
        change.steps.push(Step::ChangeRules { add, remove });
    }
    set_quota(&mut change, Entity::User(name.to_owned()), old.quota, new.quota);
    if let Some(password) = &new.password
        && !plan.current_passwords.contains(name)
    {
        change.compare("password", old.has_password.then(|| "(old)".to_owned()), Some("(new)".to_owned()));
        change.steps.push(Step::SetPassword(password.clone()));
    }
    change.warn_if(wanted.is_none(), "its programs lose their access");
    change.steps.extend((wanted.is_none() && old.has_password).then_some(Step::DeleteUser));
    change
}

/// Only a caller who may set passwords may test one. For others, a preview leaves it out and says so.
async fn is_current(name: &str, password: &str, scope: Scope, admin: &Admin) -> Result<bool, ClientError> {
    match admin.has_password(name, password).await {
        Err(error) if scope.does_without(&error) => {
            let name = escaped(name);
            say(&format!(
                "warning: the password of {name} is not compared, because that needs the right to alter the cluster"
            ));
            Ok(true)
        }
        answer => answer,
    }
}

fn set_quota(change: &mut Change, entity: Entity, old: Limits, new: Limits) {
    let shown = |limit: u64| (limit > 0).then(|| size_text(limit));
    change.compare("quota.produce", shown(old.produce), shown(new.produce));
    change.compare("quota.consume", shown(old.consume), shown(new.consume));
    change
        .steps
        .extend((old != new).then(|| Step::SetQuota(quota_of(entity, Some(new.produce), Some(new.consume)))));
}

fn action(exists: bool, is_wanted: bool) -> Action {
    match (exists, is_wanted) {
        (_, false) => Action::Delete,
        (true, true) => Action::Alter,
        (false, true) => Action::Create,
    }
}

/// A name that really ends with `*` would look like a prefix.
fn shown(rule: &AccessRule) -> String {
    let is_literal = !rule.prefix && rule.name.len() > 1 && rule.name.ends_with('*');
    sentence(rule) + if is_literal { " (literal)" } else { "" }
}
