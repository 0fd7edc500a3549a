//! Metadata that controls access to the cluster.

mod accounts;

use std::sync::Arc;

use highwater_access::{
    AccessList, Account, Permission, Quota, QuotaEntity, ScramCredential, SharedMap, why_login_is_unmatchable,
};
use highwater_types::{NodeId, TimestampMs};

/// Users, access rules, quotas and revoked certificates of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AccessRecords {
    /// Each user's credentials, keyed by user name and sorted by mechanism.
    pub users: SharedMap<String, Vec<ScramCredential>>,
    /// RabbitMQ's users, by name. A name that is also in `users` logs in only with the password there.
    pub accounts: SharedMap<String, Arc<Account>>,
    /// Access rules.
    pub rules: AccessList,
    /// Quotas, each with at least one limit.
    pub quotas: SharedMap<QuotaEntity, Quota>,
    /// Revocation time of each user's certificates, keyed by user name. All certificates issued to the user
    /// before this time are revoked. Also contains nodes that were removed and have joined again, with the keys from
    /// [`AccessRecords::revoked_node`].
    pub revocations: SharedMap<String, TimestampMs>,
}

impl AccessRecords {
    /// Describes each stored rule, user and quota that can never match, with the reason.
    pub fn unmatchable(&self) -> impl Iterator<Item = String> {
        let rules = self.rules.iter().filter_map(|rule| Some(format!("{rule}: {}", rule.why_unmatchable()?)));
        let users = self
            .users
            .keys()
            .filter_map(|user| Some(format!("a password: {}", why_login_is_unmatchable(user)?)));
        let quotas =
            self.quotas.keys().filter_map(|entity| Some(format!("a quota: {}", entity.why_unmatchable()?)));
        rules.chain(users).chain(quotas)
    }

    /// Returns these records without the access that `later` ones no longer give: deleted users, replaced passwords,
    /// removed rights and revoked certificates. Access that was given in between is not added.
    #[must_use]
    pub fn limited_by(&self, later: &Self) -> Self {
        let mut limited = self.clone();
        for user in self.users.keys() {
            match later.users.get(user) {
                Some(credentials) => limited.users.insert(user.clone(), credentials.clone()),
                None => limited.users.remove(user),
            };
        }
        for (user, account) in self.accounts.iter() {
            let Some(later) = later.accounts.get(user) else {
                limited.accounts.remove(user);
                continue;
            };
            let mut kept = Account::clone(later);
            kept.permissions.retain(|host, _| account.permissions.contains_key(host));
            // Topic permissions are restrictions, so they go only with their host.
            kept.topic_permissions.retain(|host, _| {
                kept.permissions.contains_key(host) || account.topic_permissions.contains_key(host)
            });
            limited.accounts.insert(user.clone(), Arc::new(kept));
        }
        let mut later_rules = later.rules.clone();
        for rule in self.rules.iter().filter(|rule| rule.permission == Permission::Allow) {
            if !later_rules.remove(rule) {
                limited.rules.remove(rule);
            }
        }
        for rule in later_rules.iter().filter(|rule| rule.permission == Permission::Deny) {
            limited.rules.add(rule.clone());
        }
        limited.revocations.overlay(&later.revocations);
        limited
    }

    /// Returns the key of a node in `revocations`. It is the text that identifies the node in its certificate, so that it
    /// is not mistaken for the name of a user.
    pub fn revoked_node(node: NodeId) -> String {
        format!("highwater://node/{node}")
    }
}

#[cfg(test)]
mod tests {
    use highwater_access::QuotaKind;

    use super::*;

    #[test]
    fn a_stored_user_or_quota_is_named_even_without_a_rule() {
        let mut records = AccessRecords::default();
        for name in ["ada", "bob "] {
            records.users.insert(name.to_owned(), Default::default());
            records.quotas.insert(QuotaEntity::named(QuotaKind::User, name), Quota::default());
        }
        let reason = "the user \"bob \" would match nobody: remove the spaces around it";
        assert_eq!(
            Vec::from_iter(records.unmatchable()),
            [format!("a password: {reason}"), format!("a quota: {reason}")]
        );
    }
}
