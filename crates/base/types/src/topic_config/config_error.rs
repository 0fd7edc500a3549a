//! Errors for rejected settings, with suggestions on what to do instead.

const NODE_SETTINGS: &str = "; `highwater serve --example` shows the settings of a node's configuration file";

/// Reason for rejecting a setting or its value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The setting does not exist.
    #[error("unknown topic setting '{name}'{}", suggest(*.nearest))]
    Unknown {
        /// The name as entered.
        name: String,
        /// Most similar known name, if there is a close match.
        nearest: Option<&'static str>,
    },
    /// The setting exists in Kafka, but would have no effect in Highwater.
    #[error("'{name}' is a Kafka setting that is not supported here: {reason}")]
    Unsupported {
        /// Name of the setting.
        name: &'static str,
        /// Why it is not supported, and what to use instead.
        reason: &'static str,
    },
    /// The setting has another name here, and maybe another unit.
    #[error(
        "there is no setting '{name}'; use '{instead}'{}",
        if instead.ends_with(".ms") { ", which is in milliseconds" } else { "" }
    )]
    Renamed {
        /// The name as entered.
        name: String,
        /// Name of the topic setting.
        instead: &'static str,
    },
    /// One of Kafka's broker settings, which has another name here and belongs in a node's configuration.
    #[error(
        "'{name}' cannot change while the cluster runs; set '{instead}' in each node's configuration, and \
         restart the node"
    )]
    OfNodeConfiguration {
        /// The name as entered.
        name: String,
        /// Name in the node's configuration.
        instead: &'static str,
    },
    /// The name is unknown, or belongs in a node's configuration.
    #[error(
        "'{name}' is not a setting that can change while the cluster runs{}",
        if nearest.is_some() { suggest(*.nearest) } else { NODE_SETTINGS.to_owned() }
    )]
    NotDynamic {
        /// The name as entered.
        name: String,
        /// Most similar known name, if there is a close match.
        nearest: Option<&'static str>,
    },
    /// Groups have no such setting.
    #[error("groups have no setting '{name}'{}", suggest(*.nearest))]
    NoGroupSetting {
        /// The name as entered.
        name: String,
        /// Most similar known name, if there is a close match.
        nearest: Option<&'static str>,
    },
    /// The topic setting's default cannot be changed.
    #[error("the default of {name} cannot be changed: {reason}")]
    FixedDefault {
        /// Name of the setting.
        name: &'static str,
        /// What to do instead.
        reason: &'static str,
    },
    /// Kafka supports the value, but Highwater does not.
    #[error("{name}={value} is not supported: only '{supported}' is")]
    UnsupportedValue {
        /// Name of the setting.
        name: &'static str,
        /// The value as entered.
        value: String,
        /// The only supported value.
        supported: &'static str,
    },
    /// The value is not a whole number.
    #[error("{name}='{value}' is not a whole number")]
    NotANumber {
        /// Name of the setting.
        name: &'static str,
        /// The value as entered.
        value: String,
    },
    /// The value is not a number from 0 to 1.
    #[error("{name}='{value}' is not a number from 0 to 1")]
    NotARatio {
        /// Name of the setting.
        name: &'static str,
        /// The value as entered.
        value: String,
    },
    /// The value cannot name a cluster.
    #[error(
        "{name}='{value}' must have up to {max} letters, digits, '-', '_' and '.', start with a letter or digit, and be no UUID",
        max = crate::cluster_name::BYTES_MAX
    )]
    NotAName {
        /// Name of the setting.
        name: &'static str,
        /// The value as entered.
        value: String,
    },
    /// The value is not a list of replicas.
    #[error("{name}='{value}' is neither '*' nor a list of partitions and brokers, such as '0:1,0:2'")]
    NotReplicas {
        /// Name of the setting.
        name: &'static str,
        /// The value as entered.
        value: String,
    },
    /// The value is out of range.
    #[error("{name}={value} is out of range: it must be from {min} to {max}")]
    OutOfRange {
        /// Name of the setting.
        name: &'static str,
        /// The value as entered.
        value: i64,
        /// Minimum, inclusive.
        min: i64,
        /// Maximum, inclusive.
        max: i64,
    },
    /// The value is not one of the allowed values.
    #[error("{name}='{value}' is not possible: it must be one of {}", words(allowed))]
    NotAChoice {
        /// Name of the setting.
        name: &'static str,
        /// The value as entered.
        value: String,
        /// Allowed values.
        allowed: &'static [&'static str],
    },
    /// `min.insync.replicas` exceeds the majority that every write waits for.
    #[error(
        "min.insync.replicas={requested} is not possible with replication factor {replication_factor}: \
         every write waits for a majority, which is {majority}; leave the setting out, or add replicas"
    )]
    BeyondMajority {
        /// Requested value of `min.insync.replicas`.
        requested: u32,
        /// Number of replicas that a write waits for.
        majority: u32,
        /// Number of replicas per partition.
        replication_factor: u32,
    },
}

/// Formats the suggestion that is appended to the error message for an unknown name.
fn suggest(nearest: Option<&str>) -> String {
    nearest.map(|name| format!("; did you mean '{name}'?")).unwrap_or_default()
}

/// Lists the allowed values of a setting. A value may be empty, or contain a comma.
fn words(allowed: &[&str]) -> String {
    allowed.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(", ")
}
