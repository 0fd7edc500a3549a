//! Settings of single groups. A group without a value of its own uses the settings of its coordinator.

use std::time::Duration;

use highwater_consumer_groups::GroupName;
use highwater_controller::SettingsScope;
use highwater_node_runtime::cluster::SettingChanges;
use highwater_node_runtime::error::BrokerError;
use highwater_types::dynamic_settings::{
    CONSUMER_ASSIGNMENT_INTERVAL, CONSUMER_HEARTBEAT_INTERVAL, CONSUMER_SESSION_TIMEOUT,
    SHARE_HEARTBEAT_INTERVAL, SHARE_SESSION_TIMEOUT,
};
use highwater_types::{ConfigOverrides, ErrorCode};

use super::ConsumerGroups;

/// Time that a member of a share group has to acknowledge a record. The same as Kafka's default.
const RECORD_LOCK_DURATION: Duration = Duration::from_secs(30);

impl ConsumerGroups {
    /// Returns the value of a group's setting, such as `consumer.session.timeout.ms`.
    pub fn duration(&self, group: &GroupName, setting: &str) -> Duration {
        let own = self.cluster.image().settings().duration_of_group(group.as_str(), setting);
        own.unwrap_or_else(|| self.default_duration(setting))
    }

    /// Returns the value for groups that have none of their own.
    fn default_duration(&self, setting: &str) -> Duration {
        match setting {
            CONSUMER_ASSIGNMENT_INTERVAL => self.config.assignment_interval,
            CONSUMER_HEARTBEAT_INTERVAL | SHARE_HEARTBEAT_INTERVAL => self.config.heartbeat_interval,
            CONSUMER_SESSION_TIMEOUT | SHARE_SESSION_TIMEOUT => self.config.session_timeout,
            _ => RECORD_LOCK_DURATION,
        }
    }

    /// Changes settings of a group. The group does not have to exist. If `validate_only` is set, validates the change
    /// without applying it. Returns the metadata version that includes the change.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid, or if the metadata cannot be changed.
    pub async fn alter_settings(
        &self,
        group: &GroupName,
        changes: SettingChanges,
        validate_only: bool,
    ) -> Result<u64, BrokerError> {
        let scope = SettingsScope::Group(group.as_str().to_owned());
        let mut settings = self.cluster.settings().get(&scope).clone();
        settings.extend(changes.set.clone());
        settings.retain(|name, _| !changes.reset.contains(name));
        let version = self.cluster.alter_settings(scope.clone(), changes.clone(), true).await?;
        self.check_heartbeats(&settings)?;
        match validate_only {
            true => Ok(version),
            false => self.cluster.alter_settings(scope, changes, false).await,
        }
    }

    /// Checks that a member can send several heartbeats before its session expires.
    fn check_heartbeats(&self, settings: &ConfigOverrides) -> Result<(), BrokerError> {
        for (interval, timeout) in [
            (CONSUMER_HEARTBEAT_INTERVAL, CONSUMER_SESSION_TIMEOUT),
            (SHARE_HEARTBEAT_INTERVAL, SHARE_SESSION_TIMEOUT),
        ] {
            let milliseconds = |name: &str| {
                let own = settings.get(name).and_then(|value| value.trim().parse().ok());
                own.unwrap_or_else(|| self.default_duration(name).as_millis())
            };
            let (interval_ms, timeout_ms) = (milliseconds(interval), milliseconds(timeout));
            if timeout_ms < 2 * interval_ms {
                let message = format!(
                    "{timeout}={timeout_ms} is too low: it must be at least twice {interval}, which is {interval_ms}"
                );
                return Err(BrokerError::new(ErrorCode::InvalidConfig, message));
            }
        }
        Ok(())
    }
}
