//! Plans the changes of topics, and decides which of them can delete records.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_client::v1::{self, ConfigSource};
use highwater_client::{Admin, ClientError};
use highwater_types::topic_config::{DELETION_PROTECTION, KEYED};
use highwater_types::topic_name::collision_key;
use highwater_types::{ConfigOverrides, Durability, TopicConfig};

use super::{Plan, Scope, is_tighter};
use crate::commands::apply::change::{Action, Change, Step};
use crate::commands::apply::current::{Current, CurrentTopic, overrides};
use crate::commands::apply::objects::{Listed, Objects, Topic, config_text};
use crate::commands::apply::problems::Problems;
use crate::commands::topic::warn_of_two_replicas;

pub(super) fn changes(plan: &Plan<'_>) -> impl Iterator<Item = Change> {
    plan.objects.topics.iter().map(|(name, listed)| compare(name, listed, plan))
}

fn compare(name: &str, Listed { place, wanted }: &Listed<Topic>, plan: &Plan<'_>) -> Change {
    let mut change = Change::new("topic", name, Action::Alter, place);
    match (plan.current.topics.get(name), wanted) {
        (None, None) => {}
        (None, Some(wanted)) => create(&mut change, wanted),
        (Some(_), _) if plan.scope == Scope::Missing => {}
        (Some(_), _) if let Some(queue) = staying_queue(name, plan.objects, &plan.current) => {
            change.refusals.push(format!(
                "topic {name} belongs to queue {queue}; list that under `queues`, or use `highwater topic alter`"
            ));
        }
        (Some(topic), None) => delete(&mut change, topic),
        (Some(topic), Some(wanted)) => alter(&mut change, topic, wanted, &plan.defaults),
    }
    change
}

/// Refuses new topics whose names collide, and warns of those with two replicas.
pub(super) fn check_new_names(plan: &Plan<'_>, problems: &mut Problems) {
    let topics = &plan.objects.topics;
    let mut with_separators = Vec::new();
    for (name, listed) in topics.iter().filter(|(name, _)| !plan.current.topics.contains_key(&***name)) {
        let Some(wanted) = &listed.wanted else { continue };
        warn_of_two_replicas(name, wanted.replicas.unwrap_or(0));
        with_separators.extend(name.contains(['.', '_']).then_some(name));
    }
    with_separators.sort_unstable_by_key(|name| (collision_key(name), *name));
    for [other, name] in with_separators.array_windows() {
        if collision_key(other) == collision_key(name) {
            let message = format!("{name} and {other} differ only in '.' and '_'; rename one of them");
            problems.add(&topics[*name].place, message);
        }
    }
}

/// A preview that may not read them judges a removed setting by the built-in default.
pub(super) async fn cluster_defaults(
    objects: &Objects,
    current: &Current,
    scope: Scope,
    admin: &Admin,
) -> Result<ConfigOverrides, ClientError> {
    let is_reconfigured = |(name, topic): (&String, &CurrentTopic)| {
        let wanted = objects.topics.get(name.as_str()).and_then(|listed| listed.wanted.as_ref());
        wanted.is_some_and(|wanted| as_if_created(wanted, &topic.own) != topic.own)
    };
    if scope == Scope::Missing || !current.topics.iter().any(is_reconfigured) {
        return Ok(ConfigOverrides::new());
    }
    match admin.cluster_settings().await {
        Err(error) if scope.does_without(&error) => Ok(ConfigOverrides::new()),
        settings => Ok(overrides(&settings?, ConfigSource::Cluster)),
    }
}

/// Returns the queue for which a topic was created, unless the files delete it.
fn staying_queue<'a>(topic: &str, objects: &Objects, current: &'a Current) -> Option<&'a String> {
    let is_staying =
        |queue: &&String| objects.queues.get(queue.as_str()).is_none_or(|listed| listed.wanted.is_some());
    current.queue_topics.get(topic).filter(is_staying)
}

fn create(change: &mut Change, wanted: &Arc<Topic>) {
    change.action = Action::Create;
    change.compare("partitions", None, wanted.partitions.map(|count| count.to_string()));
    change.compare("replicas", None, wanted.replicas.map(|count| count.to_string()));
    for (name, value) in &wanted.config {
        change.compare(name, None, Some(config_text(name, value)));
    }
    change.steps.push(Step::CreateTopic(Arc::clone(wanted)));
}

fn delete(change: &mut Change, topic: &CurrentTopic) {
    change.action = Action::Delete;
    if topic.is_protected {
        let name = &change.name;
        change.refusals.push(format!("topic {name} is protected; first apply {DELETION_PROTECTION} = false"));
    }
    change.dangers.push("its records are deleted");
    change.steps.push(Step::DeleteTopic { topic_id: topic.id.clone() });
}

fn alter(change: &mut Change, topic: &CurrentTopic, wanted: &Topic, defaults: &ConfigOverrides) {
    if is_keyed(&topic.own) != is_keyed(&wanted.overrides()) {
        let state = if is_keyed(&topic.own) { "keyed" } else { "not keyed" };
        let advice = "correct config.keyed, or create another topic";
        change.refusals.push(format!("topic {} is {state}, and that cannot change; {advice}", change.name));
        return;
    }
    resize(change, topic, wanted);
    let config = as_if_created(wanted, &topic.own);
    if topic.own != config {
        reconfigure(change, topic, &config);
        let mut defaults = defaults.clone();
        defaults.extend(topic.inherited.clone());
        warn(change, defaults, &topic.own, &config);
    }
}

fn is_keyed(config: &ConfigOverrides) -> bool {
    config.get(KEYED.name).is_some_and(|value| value == "true")
}

/// Returns the settings that a topic must have. A keyed topic is created with `retention.ms=-1` unless the file names
/// another retention, so that is what its absence means. `keyed` stays as it is, even if it only repeats the default.
fn as_if_created(wanted: &Topic, own: &ConfigOverrides) -> ConfigOverrides {
    let mut config = wanted.overrides();
    config.remove(KEYED.name);
    config.extend(own.get(KEYED.name).map(|value| (KEYED.name.to_owned(), value.clone())));
    if is_keyed(own) {
        config.entry("retention.ms".to_owned()).or_insert_with(|| "-1".to_owned());
    }
    config
}

fn resize(change: &mut Change, topic: &CurrentTopic, wanted: &Topic) {
    let name = change.name.clone();
    let CurrentTopic { partitions, replicas, .. } = *topic;
    if let Some(wanted) = wanted.replicas.filter(|wanted| *wanted != replicas) {
        change.refusals.push(format!(
            "topic {name} has {replicas} replicas, and others need a move: `highwater reassign plan --replication-factor \
             {name}={wanted} --file plan.json`, then `highwater reassign apply plan.json`"
        ));
    }
    match wanted.partitions {
        Some(fewer) if (fewer as usize) < partitions => {
            change.refusals.push(format!("topic {name} has {partitions} partitions, and cannot get fewer"));
        }
        Some(more) if more as usize > partitions && is_keyed(&topic.own) => {
            let message =
                format!("topic {name} is keyed, and keeps its {partitions} partitions so that no key moves");
            change.refusals.push(message);
        }
        Some(total_partitions) if total_partitions as usize > partitions => {
            change.compare("partitions", Some(partitions.to_string()), Some(total_partitions.to_string()));
            change.dangers.push("with more partitions, keys move and lose their order");
            change.steps.push(Step::AddPartitions(v1::AddPartitionsRequest {
                topic: name,
                topic_id: topic.id.clone(),
                total_partitions,
                ..Default::default()
            }));
        }
        _ => {}
    }
}

fn reconfigure(change: &mut Change, CurrentTopic { id, own, .. }: &CurrentTopic, wanted: &ConfigOverrides) {
    let mut request =
        v1::AlterTopicConfigsRequest { topic: change.name.clone(), topic_id: id.clone(), ..Default::default() };
    for name in own.keys().chain(wanted.keys()).collect::<BTreeSet<_>>() {
        let shown = |config: &ConfigOverrides| config.get(name).map(|value| config_text(name, value));
        match wanted.get(name) {
            _ if !change.compare(name, shown(own), shown(wanted)) => {}
            Some(value) => _ = request.set.insert(name.clone(), value.clone()),
            None => request.reset.push(name.clone()),
        }
    }
    change.steps.push(Step::AlterTopic(request));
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
