//! Plans the changes of topics, and decides which of them can delete records.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::v1::{self, ConfigSource, TopicDescription};
use highwater_client::{Admin, ClientError};
use highwater_types::topic_config::{DELETION_PROTECTION, KEYED};
use highwater_types::topic_name::collision_key;
use highwater_types::{ConfigOverrides, Durability, TopicConfig};

use super::{Plan, Scope, is_tighter};
use crate::commands::apply::change::{Action, Change, Step};
use crate::commands::apply::current::{Current, overrides};
use crate::commands::apply::objects::{Listed, Objects, Topic, config_text};

pub(super) async fn plan(
    objects: &Objects,
    current: &Current,
    scope: Scope,
    admin: &Admin,
    plan: &mut Plan,
) -> Result<(), ClientError> {
    let (mut defaults, mut keys) = (None, BTreeMap::new());
    for (name, Listed { place, wanted }) in &objects.topics {
        let change = |action| Change::new("topic", name, action, place);
        match (current.topics.get(name), wanted) {
            (None, None) => {}
            (None, Some(wanted)) => {
                if name.contains(['.', '_'])
                    && let Some(other) = keys.insert(collision_key(name), name)
                {
                    plan.refuse(
                        place,
                        format!("{name} and {other} differ only in '.' and '_'; rename one of them"),
                    );
                }
                plan.add(create(change(Action::Create), wanted));
            }
            (Some(_), _) if scope == Scope::Missing => {}
            (Some(_), _) if let Some(queue) = staying_queue(name, objects, current) => plan.refuse(
                place,
                format!("topic {name} belongs to queue {queue}; list that under `queues`, or use `highwater topic alter`"),
            ),
            (Some(topic), None) => {
                if topic.configs.iter().any(|entry| entry.name == DELETION_PROTECTION && entry.value == "true")
                {
                    plan.refuse(
                        place,
                        format!("topic {name} is protected; first apply {DELETION_PROTECTION} = false"),
                    );
                }
                let steps = vec![Step::DeleteTopic { topic_id: topic.topic_id.clone() }];
                plan.add(Change {
                    steps,
                    dangers: vec!["its records are deleted"],
                    ..change(Action::Delete)
                });
            }
            (Some(topic), Some(wanted)) => {
                let (mut change, own) = (change(Action::Alter), overrides(&topic.configs, ConfigSource::Topic));
                if is_keyed(&own) != is_keyed(&wanted.overrides()) {
                    let state = if is_keyed(&own) { "keyed" } else { "not keyed" };
                    let advice = "correct config.keyed, or create another topic";
                    plan.refuse(place, format!("topic {name} is {state}, and that cannot change; {advice}"));
                    continue;
                }
                resize(&mut change, topic, is_keyed(&own), wanted, plan);
                let config = as_if_created(&wanted.overrides(), &own);
                if own != config {
                    if defaults.is_none() {
                        defaults = Some(cluster_defaults(scope, admin).await?);
                    }
                    reconfigure(&mut change, topic, &own, &config);
                    let mut defaults = defaults.clone().expect("just read");
                    defaults.extend(overrides(&topic.configs, ConfigSource::Cluster));
                    warn(&mut change, defaults, &own, &config);
                }
                plan.add(change);
            }
        }
    }
    Ok(())
}

/// A preview that may not read them judges a removed setting by the built-in default.
async fn cluster_defaults(scope: Scope, admin: &Admin) -> Result<ConfigOverrides, ClientError> {
    match admin.cluster_settings().await {
        Err(error) if scope.does_without(&error) => Ok(ConfigOverrides::new()),
        settings => Ok(overrides(&settings?, ConfigSource::Cluster)),
    }
}

/// Returns the queue for which a topic was created, unless the files delete it.
fn staying_queue<'a>(topic: &str, objects: &Objects, current: &'a Current) -> Option<&'a String> {
    let is_staying = |queue: &&String| objects.queues.get(*queue).is_none_or(|listed| listed.wanted.is_some());
    current.queue_topics.get(topic).filter(is_staying)
}

fn create(mut change: Change, wanted: &Topic) -> Change {
    crate::commands::topic::warn_of_two_replicas(&change.name, wanted.replicas.unwrap_or(0));
    change.compare("partitions", None, wanted.partitions.map(|count| count.to_string()));
    change.compare("replicas", None, wanted.replicas.map(|count| count.to_string()));
    for (name, value) in wanted.config.iter() {
        change.compare(name, None, Some(config_text(name, value)));
    }
    change.steps = vec![Step::CreateTopic(wanted.clone())];
    change
}

fn is_keyed(config: &ConfigOverrides) -> bool {
    config.get(KEYED.name).is_some_and(|value| value == "true")
}

/// Returns the settings that a topic must have. A keyed topic is created with `retention.ms=-1` unless the file names
/// another retention, so that is what its absence means. `keyed` stays as it is, even if it only repeats the default.
fn as_if_created(wanted: &ConfigOverrides, own: &ConfigOverrides) -> ConfigOverrides {
    let mut config = wanted.clone();
    config.remove(KEYED.name);
    config.extend(own.get(KEYED.name).map(|value| (KEYED.name.to_owned(), value.clone())));
    if is_keyed(own) {
        config.entry("retention.ms".to_owned()).or_insert_with(|| "-1".to_owned());
    }
    config
}

fn resize(change: &mut Change, topic: &TopicDescription, is_keyed: bool, wanted: &Topic, plan: &mut Plan) {
    let (name, partitions, replicas) = (&topic.name, topic.partitions.len(), topic.replication_factor);
    if let Some(wanted) = wanted.replicas.filter(|wanted| *wanted != replicas) {
        plan.refuse(&change.place, format!(
            "topic {name} has {replicas} replicas, and others need a move: `highwater reassign plan --replication-factor \
             {name}={wanted} --file plan.json`, then `highwater reassign apply plan.json`"
        ));
    }
    match wanted.partitions {
        Some(fewer) if (fewer as usize) < partitions => {
            plan.refuse(
                &change.place,
                format!("topic {name} has {partitions} partitions, and cannot get fewer"),
            );
        }
        Some(more) if more as usize > partitions && is_keyed => plan.refuse(
            &change.place,
            format!("topic {name} is keyed, and keeps its {partitions} partitions so that no key moves"),
        ),
        Some(total_partitions) if total_partitions as usize > partitions => {
            change.compare("partitions", Some(partitions.to_string()), Some(total_partitions.to_string()));
            change.dangers.push("with more partitions, keys move and lose their order");
            let (topic, topic_id) = (name.clone(), topic.topic_id.clone());
            let request = v1::AddPartitionsRequest { topic, topic_id, total_partitions, ..Default::default() };
            change.steps.push(Step::AddPartitions(Box::new(request)));
        }
        _ => {}
    }
}

fn reconfigure(change: &mut Change, topic: &TopicDescription, own: &ConfigOverrides, wanted: &ConfigOverrides) {
    let (topic, topic_id) = (topic.name.clone(), topic.topic_id.clone());
    let mut request = v1::AlterTopicConfigsRequest { topic, topic_id, ..Default::default() };
    for name in own.keys().chain(wanted.keys()).collect::<BTreeSet<_>>() {
        let shown = |config: &ConfigOverrides| config.get(name).map(|value| config_text(name, value));
        match wanted.get(name) {
            _ if !change.compare(name, shown(own), shown(wanted)) => {}
            Some(value) => _ = request.set.insert(name.clone(), value.clone()),
            None => request.reset.push(name.clone()),
        }
    }
    change.steps.push(Step::AlterTopic(Box::new(request)));
}

/// Compares the values in effect, because removing `retention.ms = -1` means the default of seven days.
fn warn(change: &mut Change, mut defaults: ConfigOverrides, own: &ConfigOverrides, wanted: &ConfigOverrides) {
    let is_protected =
        |config: &ConfigOverrides| config.get(DELETION_PROTECTION).is_some_and(|value| value == "true");
    change.warn_if(
        is_protected(own) && !is_protected(wanted),
        "without its protection, the topic can be deleted",
    );
    // The cluster's defaults never remove the records of a keyed topic.
    defaults.retain(|name, _| !is_keyed(own) || (name != "cleanup.policy" && !name.starts_with("retention.")));
    let effective = |own: &ConfigOverrides| {
        TopicConfig::from_overrides(&defaults.clone().into_iter().chain(own.clone()).collect())
    };
    let (Ok(old), Ok(new)) = (effective(own), effective(wanted)) else {
        return change.dangers.push("it has a value that this program is too old to judge");
    };
    change.warn_if(old.cleanup_policy != new.cleanup_policy, "another cleanup policy can delete records");
    let is_shorter =
        is_tighter(old.retention_ms, new.retention_ms) || is_tighter(old.retention_bytes, new.retention_bytes);
    change.warn_if(is_shorter && new.cleanup_policy.deletes_segments(), "a shorter retention deletes records");
    let is_sooner = new.min_compaction_lag_ms < old.min_compaction_lag_ms
        || new.max_compaction_lag_ms < old.max_compaction_lag_ms
        || new.delete_retention_ms < old.delete_retention_ms
        || new.dirty_millionths_min < old.dirty_millionths_min
        || new.segment_ms < old.segment_ms
        || new.segment_bytes < old.segment_bytes;
    change.warn_if(is_sooner && new.cleanup_policy.compacts(), "compaction deletes records sooner");
    change.warn_if(
        old.is_remote_storage_enabled && !new.is_remote_storage_enabled,
        "records that only the bucket has are given up",
    );
    change.warn_if(
        old.durability != new.durability && new.durability == Durability::Memory,
        "a power cut can lose records",
    );
}
