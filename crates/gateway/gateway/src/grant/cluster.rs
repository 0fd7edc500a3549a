//! What the grants for the cluster allow: its nodes, replicas, users, rules, quotas and settings.

use std::sync::Arc;

use highwater_access::{
    AccessRule, Mechanism, Permission, Quota, QuotaEntity, QuotaKind, ScramCredential, SubjectMapping,
    check_administrators,
};
use highwater_broker::{
    AccessRecords, BrokerError, LogDirectory, MetadataQuorum, MovingPartition, NodeDescription, PartitionRef,
    PreferredElection, SettingChanges, SettingsRecords, SettingsScope, TopicDescription, TopicRef,
};
use highwater_types::dynamic_settings::{GROUPS_CLAIM, IDENTITY_SETTINGS, SUBJECT_MAPPING, SUPER_USERS};
use highwater_types::topic_config::ConfigEntry;
use highwater_types::{ErrorCode, NodeId, PartitionIndex, TimestampMs, TopicName};
use tokio::task::spawn_blocking;

use super::Outcome;
use crate::access::RANDOM_BYTES;
use crate::delegate::delegate;
use crate::{Grant, to};

/// Enough for a hundred subjects. Each denied request reads the list of administrators.
const IDENTITY_SETTING_BYTES_MAX: usize = 16 << 10;

impl<'a> Grant<'a, to::DescribeCluster> {
    delegate! { admin: Admin =>
        fn moving_partitions() -> Vec<MovingPartition>;
        async fn describe_node(node: NodeId) -> Result<NodeDescription, BrokerError>;
        async fn find_metadata_quorum() -> Result<MetadataQuorum, BrokerError>;
        async fn log_directory() -> LogDirectory;
    }

    delegate! { cluster: Cluster =>
        fn access() -> Arc<AccessRecords>;
    }
}

impl<'a> Grant<'a, to::AlterCluster> {
    delegate! { admin: Admin =>
        async fn log_directory() -> LogDirectory;
        async fn elect_preferred_leader(partition: &'a PartitionRef) -> Result<PreferredElection, BrokerError>;
        async fn assign_replicas(wanted: &'a [(PartitionRef, Vec<NodeId>)]) -> Result<(), BrokerError>;
        async fn cancel_reassignments(of: Option<Vec<PartitionRef>>) -> Result<(u64, Vec<PartitionRef>), BrokerError>;
    }

    delegate! { cluster: Cluster =>
        fn access() -> Arc<AccessRecords>;
    }

    /// See [`highwater_broker::Cluster::set_user`].
    pub fn set_user(&self, name: &'a str, credentials: Vec<ScramCredential>) -> Outcome<'a, u64> {
        let verb = if credentials.is_empty() { "delete" } else { "set" };
        self.session.rights.log_change(&format_args!("{verb} the password of {name}"));
        Box::pin(self.broker().cluster().set_user(name, credentials))
    }

    /// Removes what the next user of a name would inherit: its quota and its allow rules, under both spellings. Returns
    /// the metadata version, and the number of deny rules that stay.
    pub async fn remove_rights(&self, user: &str) -> Result<(u64, usize), BrokerError> {
        let cluster = self.broker().cluster();
        cluster.refresh().await?;
        let (records, spellings) = (cluster.access(), [user.to_owned(), format!("User:{user}")]);
        let rules = spellings.iter().flat_map(|name| records.rules.naming(name)).cloned();
        let (denials, grants): (Vec<_>, Vec<_>) = rules.partition(|rule| rule.permission == Permission::Deny);
        for name in spellings {
            let entity = QuotaEntity { kind: QuotaKind::User, name: Some(name) };
            if records.quotas.contains_key(&entity) {
                self.change_quota(entity, Quota { produce: Some(0), consume: Some(0) }, false).await?;
            }
        }
        Ok((self.change_access_rules(Vec::new(), grants).await?, denials.len()))
    }

    /// See [`highwater_broker::Cluster::change_quota`].
    pub fn change_quota(&self, entity: QuotaEntity, change: Quota, validate_only: bool) -> Outcome<'a, u64> {
        let cluster = self.broker().cluster();
        let old = cluster.access().quotas.get(&entity).copied().unwrap_or_default();
        let new = old.changed(change);
        if !validate_only && new != old {
            self.session.rights.log_change(&format_args!("set the quota of {entity} to {new}"));
        }
        Box::pin(cluster.change_quota(entity, change, validate_only))
    }

    /// See [`highwater_broker::Cluster::revoke_certificates`].
    pub fn revoke_certificates(&self, user: &'a str, issued_before: TimestampMs) -> Outcome<'a, u64> {
        self.session.rights.log_change(&format_args!("revoke the certificates of {user}"));
        Box::pin(self.broker().cluster().revoke_certificates(user, issued_before))
    }

    /// See [`highwater_broker::Cluster::change_access_rules`].
    pub fn change_access_rules(&self, add: Vec<AccessRule>, remove: Vec<AccessRule>) -> Outcome<'a, u64> {
        let rights = &self.session.rights;
        rights.warn_of_ignored_denials(&add);
        add.iter().for_each(|rule| rights.log_change(&format_args!("add the rule: {rule}")));
        remove.iter().for_each(|rule| rights.log_change(&format_args!("remove the rule: {rule}")));
        Box::pin(self.broker().cluster().change_access_rules(add, remove))
    }

    /// Describes a topic whose replicas or leaders are to be moved.
    pub fn describe_topic(&self, name: &str) -> Result<TopicDescription, BrokerError> {
        self.broker().topics().describe(name, false)
    }

    /// Returns the partitions of all topics.
    pub fn all_partitions(&self) -> Vec<PartitionRef> {
        let names = self.broker().topics().names();
        let partitions = names.iter().flat_map(|name| {
            let count = self.broker().cluster().partition_count(name.as_str()).unwrap_or_default();
            let topic = TopicRef::named(name.as_str());
            (0..count).map(move |index| PartitionRef { topic: topic.clone(), index: PartitionIndex(index) })
        });
        partitions.collect()
    }

    /// Sets a user's password, for all mechanisms. If the user has the same password already, its logins stay valid.
    pub async fn set_password(&self, user: &'a str, password: String) -> Result<u64, BrokerError> {
        if password.is_empty() {
            return Err(BrokerError::invalid_request("the password is empty"));
        }
        let current = self.access().users.get(user).cloned().unwrap_or_default();
        let mut salts = Mechanism::ALL.map(|mechanism| (mechanism, [0; RANDOM_BYTES]));
        salts.iter_mut().for_each(|(_, salt)| self.broker().random().fill(salt));
        let hash = move || {
            salts.map(|(mechanism, salt)| {
                let current = current.iter().find(|credential| credential.mechanism == mechanism);
                let same = current.filter(|credential| credential.matches(&password)).cloned();
                same.unwrap_or_else(|| ScramCredential::new(mechanism, &password, salt))
            })
        };
        let hashed = spawn_blocking(hash).await;
        let hashed = hashed.map_err(|error| BrokerError::new(ErrorCode::Internal, error.to_string()))?;
        self.set_user(user, hashed.to_vec()).await
    }

    /// Returns whether [`Self::set_password`] would leave the user as it is.
    ///
    /// # Errors
    /// Returns an error only if the node is stopping.
    pub async fn has_password(&self, user: &str, password: String) -> Result<bool, BrokerError> {
        let current = self.access().users.get(user).cloned().unwrap_or_default();
        let compare = move || {
            current.len() == Mechanism::ALL.len()
                && current.iter().all(|credential| credential.matches(&password))
        };
        spawn_blocking(compare).await.map_err(|error| BrokerError::new(ErrorCode::Internal, error.to_string()))
    }
}

impl Grant<'_, to::DescribeClusterSettings> {
    delegate! { cluster: Cluster =>
        fn settings() -> Arc<SettingsRecords>;
        fn cluster_settings() -> Vec<ConfigEntry>;
    }

    /// Returns the names of all topics, because each has settings.
    pub fn topic_names(&self) -> Vec<TopicName> {
        self.broker().topics().names()
    }
}

impl<'a> Grant<'a, to::AlterClusterSettings> {
    delegate! { cluster: Cluster =>
        fn settings() -> Arc<SettingsRecords>;
    }

    /// Changes settings of a node or of the cluster. Those that say who a client is need the right to change rules too.
    pub fn alter_settings(
        &self,
        scope: SettingsScope,
        changes: SettingChanges,
        validate_only: bool,
    ) -> Outcome<'a, u64> {
        let (rights, cluster) = (self.session.rights().clone(), self.broker().cluster());
        Box::pin(async move {
            if changes.set.keys().chain(&changes.reset).any(|name| IDENTITY_SETTINGS.contains(&name.as_str())) {
                rights.require(to::AlterCluster, "AlterIdentitySettings")?;
            }
            for (name, value) in &changes.set {
                check_identity_setting(name, value).map_err(|reason| {
                    BrokerError::new(ErrorCode::InvalidConfig, format!("{name}: {reason}"))
                })?;
            }
            if !validate_only {
                changes
                    .set
                    .iter()
                    .for_each(|(name, value)| rights.log_change(&format_args!("set {name}={value}")));
                changes.reset.iter().for_each(|name| rights.log_change(&format_args!("reset {name}")));
            }
            cluster.alter_settings(scope, changes, validate_only).await
        })
    }
}

/// The metadata does not check these, because two builds may disagree about a pattern.
fn check_identity_setting(name: &str, value: &str) -> Result<(), String> {
    match name {
        _ if IDENTITY_SETTINGS.contains(&name) && value.len() > IDENTITY_SETTING_BYTES_MAX => {
            Err(format!("it has more than {IDENTITY_SETTING_BYTES_MAX} bytes"))
        }
        GROUPS_CLAIM if value.starts_with('$') => {
            Err("it is no JSONPath: write names with dots between them, such as realm_access.roles".to_owned())
        }
        SUBJECT_MAPPING => value.parse::<SubjectMapping>().map(drop),
        SUPER_USERS => check_administrators(value),
        _ => Ok(()),
    }
}
