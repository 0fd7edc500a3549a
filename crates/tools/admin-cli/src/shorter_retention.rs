//! Asks before a change of settings lets retention delete records that it has kept so far.

use highwater_cli::error::CliError;
use highwater_cli::output::escaped;
use highwater_client::v1::{ConfigSource, TopicDescription};
use highwater_client::{Admin, PartitionIndex};
use highwater_types::{Clock as _, ConfigOverrides, SystemClock, TimestampMs, TopicConfig};

use crate::commands::topic::is_keyed;
use crate::confirm::confirm;

const SETTINGS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
/// Keeps the question on the screen.
const TOPICS_SHOWN_MAX: usize = 20;

/// What a command sets and resets.
#[derive(Clone, Copy)]
pub(crate) struct SettingChanges<'a> {
    pub(crate) set: &'a [(String, String)],
    pub(crate) reset: &'a [String],
}

impl SettingChanges<'_> {
    fn concern_retention(self) -> bool {
        self.set.iter().map(|(name, _)| name).chain(self.reset).any(|name| SETTINGS.contains(&name.as_str()))
    }
}

/// Asks if a topic's new settings delete records. Returns whether it has asked.
pub(crate) async fn confirm_for_topic(
    admin: &Admin,
    name: &str,
    changes: SettingChanges<'_>,
) -> Result<bool, CliError> {
    if !changes.concern_retention() {
        return Ok(false);
    }
    // A user may be allowed to change a topic without describing it. Any other error ends the change too.
    let Ok(topic) = admin.describe_topic(name, true).await else { return Ok(false) };
    let defaults = admin.cluster_settings().await.unwrap_or_default();
    let mut after = retention_settings(&topic);
    for name in changes.reset {
        after.remove(name);
        let default = defaults.iter().find(|entry| entry.name == *name && !is_keyed(&topic));
        after.extend(default.map(|entry| (name.clone(), entry.value.clone())));
    }
    after.extend(changes.set.iter().cloned());
    ask(Vec::from_iter(loss(admin, &topic, after).await))
}

/// Asks if the cluster's new defaults delete records.
pub(crate) async fn confirm_for_cluster(admin: &Admin, changes: SettingChanges<'_>) -> Result<(), CliError> {
    if !changes.concern_retention() {
        return Ok(());
    }
    let names: Vec<String> = admin.list_topics("", false).await?.into_iter().map(|topic| topic.name).collect();
    let mut losses = Vec::new();
    // The defaults never remove the records of a keyed topic.
    for topic in admin.describe_topics_with_offsets(&names).await?.iter().filter(|topic| !is_keyed(topic)) {
        let follows = |name: &String| {
            !topic.configs.iter().any(|it| it.name == *name && it.source() == ConfigSource::Topic)
        };
        let mut after = retention_settings(topic);
        after.retain(|name, _| !(changes.reset.contains(name) && follows(name)));
        after.extend(changes.set.iter().filter(|(name, _)| follows(name)).cloned());
        losses.extend(loss(admin, topic, after).await);
    }
    ask(losses).map(drop)
}

fn ask(mut losses: Vec<String>) -> Result<bool, CliError> {
    if losses.len() > TOPICS_SHOWN_MAX {
        let more = losses.drain(TOPICS_SHOWN_MAX..).count();
        losses.push(format!("  and records of {more} more topics"));
    }
    confirm(&format!("The shorter retention permanently deletes\n{}", losses.join("\n")), losses.is_empty())?;
    Ok(!losses.is_empty())
}

fn retention_settings(topic: &TopicDescription) -> ConfigOverrides {
    let settings = topic.configs.iter().filter(|entry| SETTINGS.contains(&entry.name.as_str()));
    settings.map(|entry| (entry.name.clone(), entry.value.clone())).collect()
}

fn compacts(settings: &ConfigOverrides) -> bool {
    settings.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}

/// Returns the limits in time and in bytes. Returns `None` for an invalid value, which the cluster explains.
fn limits(mut settings: ConfigOverrides) -> Option<[u64; 2]> {
    settings.retain(|name, _| SETTINGS.contains(&name.as_str()));
    let config = TopicConfig::from_overrides(&settings).ok()?;
    let limits = [config.retention_ms.map(i64::unsigned_abs), config.retention_bytes];
    Some(limits.map(|limit| limit.filter(|_| config.cleanup_policy.deletes_segments()).unwrap_or(u64::MAX)))
}

/// Says which records the new settings delete at once. A partition that does not answer may have such records.
async fn loss(admin: &Admin, topic: &TopicDescription, after: ConfigOverrides) -> Option<String> {
    let begins_to_compact = compacts(&after) && !compacts(&retention_settings(topic));
    let ([old_ms, old_bytes], [new_ms, new_bytes]) = (limits(retention_settings(topic))?, limits(after)?);
    let name = escaped(&topic.name);
    let has_records = topic
        .partitions
        .iter()
        .any(|it| it.offsets.is_none_or(|log| log.high_watermark > log.log_start_offset));
    if begins_to_compact && has_records {
        return Some(format!("  the records of {name} that are not the latest of their key"));
    }
    if new_ms < old_ms {
        let oldest_kept = TimestampMs(SystemClock.now().0.saturating_sub_unsigned(new_ms).max(0));
        let indexes: Vec<_> =
            topic.partitions.iter().map(|partition| PartitionIndex(partition.partition)).collect();
        let first_kept = admin.offsets_for_time(&topic.name, &indexes, oldest_kept).await.unwrap_or_default();
        let loses = topic.partitions.iter().enumerate().any(|(index, partition)| {
            let Some((log, kept)) = partition.offsets.zip(first_kept.get(index)) else { return true };
            kept.map_or(log.high_watermark, |kept| kept.0) > log.log_start_offset
        });
        if loses {
            return Some(format!("  the records of {name} from before {}", oldest_kept.date()));
        }
    }
    let is_too_large =
        topic.partitions.iter().any(|it| it.offsets.is_none_or(|log| log.size_bytes > new_bytes));
    (new_bytes < old_bytes && is_too_large).then(|| format!("  the oldest records of {name}"))
}
