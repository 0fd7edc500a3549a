//! Keeps RabbitMQ's accounts apart from the cluster's own users, with whom they share their names.
//!
//! Invariants:
//! - The password of an account opens an access rule only if that rule was added while the account had a password.
//! - Permissions name only hosts that exist.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_access::{
    ADMIN, Account, AccountChange, AccountError, AccountPassword, Authority, PasswordHash, Permission,
    SharedMap,
};
use highwater_routing::HostName;
use highwater_types::Gather as _;
use highwater_types::limits::USERS_MAX;

use super::AccessRecords;

/// Permissions and topic permissions of all accounts together. Each node keeps their compiled patterns.
const PERMISSIONS_MAX: usize = 50_000;

impl AccessRecords {
    /// Changes an account. A change without an effect is always allowed, so that an import can be repeated.
    ///
    /// # Errors
    /// Returns an error, and changes nothing, if the change is invalid or reaches a user of the cluster.
    pub fn change_account(
        &mut self,
        change: &AccountChange,
        by: Authority,
        has_host: &dyn Fn(&HostName) -> bool,
    ) -> Result<(), AccountError> {
        let user = change.user.clone();
        let before = self.accounts.get(&user).map(Arc::as_ref);
        let after = change.applied_to(before.cloned(), has_host)?;
        if after.as_ref() == before {
            return Ok(());
        }
        if !self.is_managed_by(&user, by) {
            return Err(AccountError::Protected { user });
        }
        let Some(after) = after else {
            self.accounts.remove(&user);
            return Ok(());
        };
        let sets_password =
            after.password.is_some() && before.is_none_or(|before| before.password != after.password);
        if sets_password && self.is_taken(&user) && self.account_password(&user).is_none() {
            return Err(AccountError::NameTaken { user });
        }
        if before.is_none() && self.accounts.len() >= USERS_MAX {
            return Err(AccountError::TooMany { what: "users", max: USERS_MAX });
        }
        if permission_count(&after) > before.map_or(0, permission_count)
            && self.accounts.values().map(|account| permission_count(account)).sum::<usize>() >= PERMISSIONS_MAX
        {
            return Err(AccountError::TooMany { what: "permissions", max: PERMISSIONS_MAX });
        }
        let mut hosts = after.permissions.keys().chain(after.topic_permissions.keys());
        debug_assert!(hosts.all(has_host), "user {user} has permissions in a host that does not exist");
        self.accounts.insert(user, Arc::new(after));
        Ok(())
    }

    /// Returns the password of an account, unless one in [`AccessRecords::users`] has replaced it.
    pub fn account_password(&self, user: &str) -> Option<&AccountPassword> {
        self.accounts.get(user)?.password.as_ref().filter(|_| !self.users.contains_key(user))
    }

    /// Returns the hash for a list or an export. It is quick to guess from, so only those see it who could replace it.
    pub fn shown_password(&self, user: &str, to: Authority) -> Option<&PasswordHash> {
        self.account_password(user).filter(|_| self.is_managed_by(user, to)).map(|password| &password.hash)
    }

    /// Removes all permissions in a host, so that a new host of the same name starts without any.
    pub(crate) fn remove_host(&mut self, host: &HostName) {
        for (user, account) in self.accounts.clone().iter() {
            if account.permissions.contains_key(host) || account.topic_permissions.contains_key(host) {
                let mut account = Account::clone(account);
                account.permissions.remove(host);
                account.topic_permissions.remove(host);
                self.accounts.insert(user.clone(), Arc::new(account));
            }
        }
    }

    /// Returns the name under which RabbitMQ's tools see a user. No right may depend on the result.
    pub fn shown_name<'a>(&self, user: &'a str) -> &'a str {
        if self.accounts.get(user).is_some_and(|account| account.is_named_admin) { ADMIN } else { user }
    }

    /// Returns the accounts after a restore, in which the current ones take precedence. A password is dropped if the
    /// other side has a user of that name, whose rules it would open.
    pub(crate) fn accounts_merged_with(&self, saved: &Self) -> SharedMap<String, Arc<Account>> {
        let mut merged: BTreeMap<_, _> =
            saved.accounts.iter().map(|(user, account)| (user.clone(), Arc::clone(account))).gather();
        for (user, current) in self.accounts.iter() {
            let account = Arc::make_mut(merged.entry(user.clone()).or_default());
            (account.tags, account.limits) = (current.tags.clone(), current.limits);
            account.is_named_admin = current.is_named_admin;
            account.permissions.extend(current.permissions.clone());
            for (host, permissions) in current.topic_permissions.clone() {
                account.topic_permissions.entry(host).or_default().extend(permissions);
            }
        }
        for (user, account) in &mut merged {
            let password = |side: &Self| side.accounts.get(user)?.password.clone();
            let kept = |side: &Self, other: &Self| {
                password(side).filter(|own| {
                    !other.is_taken(user) || password(other).is_some_and(|known| known.hash == own.hash)
                })
            };
            Arc::make_mut(account).password = kept(self, saved).or_else(|| kept(saved, self));
        }
        merged.into_iter().collect()
    }

    /// Returns whether a name has rights or a login apart from its account. Only a revocation shows a certificate.
    fn is_taken(&self, user: &str) -> bool {
        self.users.contains_key(user)
            || self.revocations.contains_key(user)
            || self.rules.naming(user).any(|rule| rule.permission == Permission::Allow)
    }

    fn is_managed_by(&self, user: &str, authority: Authority) -> bool {
        authority == Authority::Cluster || (!self.is_taken(user) && self.rules.naming(user).next().is_none())
    }
}

fn permission_count(account: &Account) -> usize {
    account.permissions.len() + account.topic_permissions.values().map(BTreeMap::len).sum::<usize>()
}
