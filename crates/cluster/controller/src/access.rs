//! Metadata that controls access to the cluster.

mod accounts;

use std::sync::Arc;

use highwater_access::{AccessList, Account, Quota, QuotaEntity, ScramCredential, SharedMap};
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
    /// Returns the key of a node in `revocations`. It is the text that identifies the node in its certificate, so that it
    /// is not mistaken for the name of a user.
    pub fn revoked_node(node: NodeId) -> String {
        format!("highwater://node/{node}")
    }
}
