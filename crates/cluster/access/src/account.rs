//! Accounts: RabbitMQ's users, stored as they were given. An account never gives a right to a topic or the cluster.

use std::collections::BTreeMap;
use std::net::IpAddr;

use highwater_routing::HostName;

use crate::{ADMIN, GUEST, IMPORTED_ADMIN, PasswordHash, Permissions, ScramCredential, TopicPermissions};

/// A user in RabbitMQ's model. Its tags and permissions also apply if the user logs in with a certificate or a token.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Account {
    /// `None` allows no login with a password.
    pub password: Option<AccountPassword>,
    /// Includes those without a meaning here.
    pub tags: Vec<String>,
    /// Whether it was last stored under the name [`ADMIN`]; see [`Account::stored_name`]. No right may depend on this.
    pub is_named_admin: bool,
    /// Counted on each node.
    pub limits: AccountLimits,
    /// The account can open only these hosts.
    pub permissions: BTreeMap<HostName, Permissions>,
    /// By host and exchange. No host has an empty map.
    pub topic_permissions: BTreeMap<HostName, BTreeMap<String, TopicPermissions>>,
}

/// The hashes of one password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountPassword {
    /// Checks PLAIN and HTTP logins, and can be exported.
    pub hash: PasswordHash,
    /// Empty if the cluster has only ever seen the hash.
    pub scram: Vec<ScramCredential>,
}

/// How much an account may have open over AMQP. `None` means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AccountLimits {
    /// RabbitMQ's `max-connections`.
    pub connections_max: Option<u32>,
    /// RabbitMQ's `max-channels`, for all connections together.
    pub channels_max: Option<u32>,
}

/// What a tag allows in the management API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Using the API in the account's own hosts. Every other role includes this one.
    Management,
    /// Managing the policies of the account's own hosts.
    Policymaker,
    /// Seeing all hosts and connections.
    Monitoring,
    /// Managing hosts and accounts. Includes every other role.
    Administrator,
}

impl Account {
    /// Returns the cluster's name for a user of RabbitMQ.
    ///
    /// [`ADMIN`] has full access, so no account has that name. It is replaced where it enters, in a login or a definition.
    /// Rules, quotas, forwarded calls, stored messages and older nodes therefore cannot confuse the two users.
    pub fn stored_name(user: &str) -> &str {
        if user == ADMIN { IMPORTED_ADMIN } else { user }
    }

    /// Returns whether the password of an account works from an address by default. Everybody knows that of [`GUEST`].
    pub fn may_log_in_from(user: &str, address: Option<IpAddr>) -> bool {
        user != GUEST || address.is_some_and(|address| address.to_canonical().is_loopback())
    }

    /// Returns whether the tags give the account a role.
    pub fn has_role(&self, role: Role) -> bool {
        let has = |role: Role| self.has_tag(role.tag());
        has(role)
            || has(Role::Administrator)
            || (role == Role::Management && (has(Role::Policymaker) || has(Role::Monitoring)))
    }

    /// Returns whether the account's messages may have another user's name as their `user_id`.
    pub fn may_impersonate(&self) -> bool {
        self.has_tag("impersonator")
    }

    fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|own| own == tag)
    }
}

impl Role {
    /// Returns the tag that gives this role.
    pub fn tag(self) -> &'static str {
        match self {
            Self::Management => "management",
            Self::Policymaker => "policymaker",
            Self::Monitoring => "monitoring",
            Self::Administrator => "administrator",
        }
    }
}

impl From<PasswordHash> for AccountPassword {
    fn from(hash: PasswordHash) -> Self {
        Self { hash, scram: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guest_logs_in_only_from_loopback() {
        for address in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] {
            assert!(Account::may_log_in_from(GUEST, address.parse().ok()), "{address}");
        }
        for address in ["192.0.2.7", "::ffff:192.0.2.7", "unknown"] {
            assert!(!Account::may_log_in_from(GUEST, address.parse().ok()), "{address}");
            assert!(Account::may_log_in_from("ada", address.parse().ok()), "{address}");
        }
    }
}
