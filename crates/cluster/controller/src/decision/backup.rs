//! Decides about restore points and restores.

use std::sync::Arc;

use highwater_types::topic_name::SCHEMAS_TOPIC;
use highwater_types::{ClusterId, RestorePointId, TopicId};

use super::create_topic::{self, NewTopic};
use super::{Decision, Effect, delete_topic};
use crate::{
    BackupChange, BackupRecords, MetadataDelta, MetadataError, MetadataImage, Outcome, Pin, RestoredFrom,
};

pub(super) fn change(
    image: &MetadataImage,
    cluster: ClusterId,
    change: &BackupChange,
) -> Result<Decision, MetadataError> {
    let mut records = BackupRecords::clone(image.backup());
    let mut effects = Vec::new();
    let version = image.version().next();
    match change {
        BackupChange::Claim { claim, replaces } => {
            if records.claim == *replaces {
                records.claim = Some(*claim);
            }
        }
        BackupChange::Stamp(stamp) => {
            if records.stamp.is_none_or(|recorded| recorded.number < stamp.number) {
                records.stamp = Some(*stamp);
            }
        }
        // A proposer repeats its command if the answer is lost.
        BackupChange::RecordPoint { point, .. } if records.newest == Some(*point) => {}
        BackupChange::RecordPoint { point, stale_partitions, is_full, self_contained_at } => {
            if point.cluster != cluster || point.number != records.next_number() {
                return Err(MetadataError::RestorePointOvertaken { number: point.number });
            }
            records.newest = Some(*point);
            records.stale_partitions = *stale_partitions;
            if *is_full {
                records.full_at = Some(point.at);
            }
            // A point says nothing about a restore that its metadata lacks.
            if records.borrows_since <= *self_contained_at {
                records.borrows_since = None;
            }
        }
        BackupChange::NoteErasure(topic) => {
            records.erasures.insert(*topic, crate::backup::Erasure { version, point: records.next_number() });
        }
        BackupChange::Expire { oldest, unpinned } => expire(&mut records, *oldest, unpinned),
        BackupChange::RestoreTopic {
            topic,
            name,
            placement,
            overrides,
            at,
            source,
            earlier_partition_counts,
        } => {
            let new = NewTopic {
                id: *topic,
                name,
                placement,
                overrides,
                internal: false,
                is_default_factor: None,
                at: *at,
            };
            effects = restore_topic(image, new, *source, earlier_partition_counts)?;
            let is_repeated = effects.is_empty();
            if !is_repeated {
                keep_source(&mut records, cluster, *topic, Pin { source: *source, since: version })?;
            }
        }
        BackupChange::RestoreCluster(planned) if planned.backup().restored_from == records.restored_from => {}
        BackupChange::RestoreCluster(planned) => {
            effects = restore_cluster(image, planned)?;
            records.restored_from = planned.backup().restored_from;
            records.borrows_since = Some(version);
        }
    }
    assert!(
        records.retains_newest() || !image.backup().retains_newest(),
        "the sweep would delete objects of the newest point: {records:?}"
    );
    if records != **image.backup() {
        effects.push(Effect::Backup(Arc::new(records)));
    }
    let mut after = image.clone();
    after.evolve(effects.clone());
    Ok(Decision { outcome: Outcome::Done, effects, changes: MetadataDelta::between(image, &after).changes })
}

/// Topics keep their ids in a restore. A second one would reuse ids whose objects count as garbage.
pub(crate) fn check_empty(image: &MetadataImage) -> Result<(), MetadataError> {
    if let Some(point) = image.backup().restored_from {
        return Err(MetadataError::AlreadyRestored { cluster: point.cluster, number: point.number });
    }
    if image.topic_by_name(SCHEMAS_TOPIC).is_some() {
        return Err(MetadataError::RegistryUsed);
    }
    let topic = image.topics().find(|topic| !topic.name.is_internal());
    topic.map_or(Ok(()), |topic| Err(MetadataError::ClusterNotEmpty { topic: topic.name.clone() }))
}

pub(crate) fn restore_topic(
    image: &MetadataImage,
    new: NewTopic<'_>,
    source: RestoredFrom,
    earlier_partition_counts: &[u32],
) -> Result<Vec<Effect>, MetadataError> {
    let mut effects = create_topic::create(image, new)?.effects;
    if let [Effect::Topic(topic)] = &mut effects[..] {
        let topic = Arc::make_mut(topic);
        topic.restored_from = Some(source);
        topic.earlier_partition_counts = earlier_partition_counts.to_vec();
    }
    Ok(effects)
}

/// Clients that reach the new nodes early make them create internal topics. The restored ones take their names.
pub(crate) fn without_topics(image: &MetadataImage) -> Vec<Effect> {
    image.topics().map(|topic| Effect::Deleted(delete_topic::deleted(topic, topic.created_at))).collect()
}

/// Pins a point of this cluster (B5). The folder of another cluster cannot be pinned, so the status says that it is needed.
fn keep_source(
    records: &mut BackupRecords,
    cluster: ClusterId,
    topic: TopicId,
    pin: Pin,
) -> Result<(), MetadataError> {
    let point = pin.source.point;
    if point.cluster != cluster {
        records.borrows_since = Some(pin.since);
    } else if records.retains(point) {
        records.pins.insert(topic, pin);
    } else {
        return Err(MetadataError::RestorePointExpired { number: point.number });
    }
    Ok(())
}

/// Ignores a late command, and one that would reach the newest point.
fn expire(records: &mut BackupRecords, oldest: RestorePointId, unpinned: &[TopicId]) {
    let precedes = |newest: RestorePointId| oldest.cluster == newest.cluster && oldest.number < newest.number;
    if records.retains(oldest) && records.newest.is_some_and(precedes) {
        records.oldest = Some(oldest);
        records.erasures.retain(|_, erasure| erasure.point >= oldest.number);
        records.pins.retain(|topic, _| !unpinned.contains(topic));
    }
}

fn restore_cluster(image: &MetadataImage, planned: &MetadataImage) -> Result<Vec<Effect>, MetadataError> {
    check_empty(image)?;
    if let Some(gone) = planned.nodes().find(|node| image.node(node.id).is_none()) {
        return Err(MetadataError::UnknownNode { node: gone.id });
    }
    if let Some(used) = planned
        .topics()
        .find(|topic| image.topic(topic.id).is_some() || image.deleted_topic(topic.id).is_some())
    {
        return Err(MetadataError::TopicIdUsed { topic: used.id });
    }
    let mut effects = without_topics(image);
    effects.extend(planned.topics().cloned().map(Effect::Topic));
    effects.extend([
        Effect::Version(planned.version()),
        Effect::Access(Arc::clone(planned.access())),
        Effect::Hosts(Arc::clone(planned.hosts())),
        Effect::Settings(Arc::clone(planned.settings())),
        Effect::NextProducerId(planned.next_producer_id().max(image.next_producer_id())),
    ]);
    Ok(effects)
}
