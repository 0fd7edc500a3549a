//! Which virtual hosts a client may open, and what it may manage there: by the tags of its account, or by access rules.

use std::fmt;
use std::sync::Arc;

use highwater_access::{
    Account, AccountLimits, Authority, Operation, Permission, Resource, ResourceKind, Role,
};
use highwater_broker::BrokerError;
use highwater_routing::HostName;

use super::Rights;

impl Rights {
    /// Returns the client's account while its login is valid. Without logins, no client has one.
    pub fn account(&self) -> Option<Arc<Account>> {
        let (limited, user) = (self.0.as_ref()?, self.user()?);
        let records = limited.records();
        records.accounts.get(user).filter(|_| limited.is_valid(&records)).cloned()
    }

    /// Returns how many connections and channels the client's user may have on this node.
    pub fn account_limits(&self) -> AccountLimits {
        self.account().map(|account| account.limits).unwrap_or_default()
    }

    /// Returns false for a client of a node without logins, which only stores accounts.
    pub fn enforces_accounts(&self) -> bool {
        !self.0.as_ref().is_some_and(|limited| limited.is_anonymous())
    }

    /// Returns whether the client's messages may have any `user_id`. Without logins, the name that it claims counts.
    pub fn may_impersonate(&self) -> bool {
        let Some((limited, user)) = self.0.as_ref().zip(self.claimed_user()) else { return false };
        let user = if limited.is_anonymous() { Account::stored_name(user) } else { user };
        limited.records().accounts.get(user).is_some_and(|account| account.may_impersonate())
    }

    /// Returns whether the client has a role. Logs nothing.
    pub fn has_role(&self, role: Role) -> bool {
        self.alters_cluster()
            || self.account().is_some_and(|account| account.has_role(role))
            || match role {
                // The cluster's own users see in the management API what their rules show them elsewhere.
                Role::Management if !self.is_account() => self.check_login().is_ok(),
                Role::Management | Role::Monitoring => self.allows(Operation::Describe, Resource::CLUSTER),
                Role::Policymaker | Role::Administrator => false,
            }
    }

    /// Checks that the client has a role.
    pub fn require_role(&self, role: Role) -> Result<(), BrokerError> {
        match self.has_role(role) {
            true => Ok(()),
            false => {
                Err(self
                    .denied(ResourceKind::Cluster, &format_args!("do this without the tag '{}'", role.tag())))
            }
        }
    }

    /// Checks that the client may manage hosts and accounts, and writes the change to the audit log.
    pub fn require_administrator(&self, change: &dyn fmt::Display) -> Result<Authority, BrokerError> {
        self.authority().inspect(|_| self.log_change(change))
    }

    pub(crate) fn authority(&self) -> Result<Authority, BrokerError> {
        if self.alters_cluster() {
            return Ok(Authority::Cluster);
        }
        self.require_role(Role::Administrator)?;
        // The client could otherwise create an account to which its deny rules do not apply.
        let is_restricted = self
            .0
            .as_ref()
            .zip(self.requester())
            .is_some_and(|(limited, user)| limited.records().rules.has_denial_for(user));
        match is_restricted {
            true => {
                Err(self
                    .denied(ResourceKind::Cluster, &"manage users or definitions while a deny rule names it"))
            }
            false => Ok(Authority::Administrator),
        }
    }

    /// Checks that the client may manage the policies of a host.
    pub fn require_policymaker(&self, host: &HostName) -> Result<(), BrokerError> {
        self.require_role(Role::Policymaker)?;
        match self.has_role(Role::Administrator) || self.permissions_in(host).is_some() {
            true => Ok(()),
            false => Err(self.refuse(&format_args!("access to the policies of vhost '{host}'"))),
        }
    }

    /// Returns whether the client may open a host, if it exists. An account needs permissions there. Another user may
    /// open `/`, and each host for whose topics it has a rule.
    pub fn may_use_host(&self, host: &HostName) -> bool {
        if self.permissions_in(host).is_some() || self.alters_cluster() {
            return true;
        }
        let Some((limited, user)) = self.0.as_ref().zip(self.requester()) else { return false };
        let (records, prefix) = (limited.records(), host.topic_prefix());
        let has_rule = records
            .rules
            .below(user.clone(), limited.host, &prefix)
            .any(|rule| rule.permission == Permission::Allow);
        !user.is_account && limited.is_valid(&records) && (host.is_default() || has_rule)
    }

    /// Checks that the client may open a host. The error is the same whether or not the host exists.
    pub fn require_host(&self, host: &HostName) -> Result<(), BrokerError> {
        match self.may_use_host(host) {
            true => Ok(()),
            false => Err(self.refuse(&format_args!("access to vhost '{host}'"))),
        }
    }

    /// Returns whether the client sees a host in a list.
    pub fn lists_host(&self, host: &HostName) -> bool {
        self.may_use_host(host) || self.has_role(Role::Monitoring)
    }

    fn alters_cluster(&self) -> bool {
        self.allows(Operation::Alter, Resource::CLUSTER)
    }
}
