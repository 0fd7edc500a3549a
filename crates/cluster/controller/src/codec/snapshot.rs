//! Encoding of snapshots, which contain the entire metadata.
//!
//! ```text
//! 0      4         8        12
//! +------+---------+--------+-----------------------------+
//! | HWMS | version | crc32c | protobuf Snapshot           |
//! +------+---------+--------+-----------------------------+
//!  magic   u32 LE    u32 LE   body
//! ```
//!
//! The checksum covers only the body. Nodes start and stop partitions based on snapshots, so decoding
//! verifies all invariants of the state machine and rejects inconsistent snapshots.

mod partition;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use highwater_routing::VirtualHosts;
use highwater_types::limits::RETIRED_INCARNATIONS_MAX;
use highwater_types::{Gather as _, NodeId, ProducerId, TimestampMs, TopicConfig, TopicName};
use prost::Message;

use self::partition::{read_partition, write_partition};
use super::access::{read_quota, read_rule, read_user, write_quota, write_rule, write_user};
use super::accounts::{read_accounts, write_accounts};
use super::backup;
use super::hosts::{read_hosts, write_hosts};
use super::nodes::{read_cluster, read_member, read_node, write_cluster, write_member, write_node};
use super::settings::{read_settings, write_settings};
use super::{FORMAT_VERSION_NEWEST, Reader, wire};
use crate::access::AccessRecords;
use crate::cluster::{FeatureLevel, MetadataVersion};
use crate::decision::Effect;
use crate::deleted_topic::DeletedTopic;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::retired_incarnations::RetiredIncarnation;
use crate::settings::{SettingsRecords, SettingsScope};
use crate::topic::TopicRecord;

const READER: Reader = Reader { what: "snapshot" };
const MAGIC: [u8; 4] = *b"HWMS";
const HEADER_BYTES: usize = 12;
const _: () = assert!(HEADER_BYTES == MAGIC.len() + 2 * size_of::<u32>());

/// Encodes an image. Equal images produce identical bytes.
pub fn encode_snapshot(image: &MetadataImage) -> Bytes {
    let level = level_of(image);
    let body = wire::Snapshot {
        metadata_version: image.version().0,
        cluster: image.cluster().map(write_cluster),
        nodes: image.nodes().map(write_node).collect(),
        topics: image.topics().map(|topic| write_topic(topic, level)).collect(),
        deleted_topics: image.deleted_topics().map(|deleted| write_deleted_topic(deleted, level)).collect(),
        next_producer_id: image.next_producer_id().0,
        retired: image.retired().iter().map(write_retired).collect(),
        users: image.access().users.iter().map(|(name, credentials)| write_user(name, credentials)).collect(),
        accounts: write_accounts(&image.access().accounts),
        access_rules: image.access().rules.iter().map(write_rule).collect(),
        quotas: image.access().quotas.iter().map(|(entity, quota)| write_quota(entity, *quota)).collect(),
        revocations: image.access().revocations.iter().map(write_revocation).collect(),
        settings: image.settings().iter().map(write_settings).collect(),
        backup: backup::write_records(image.backup()),
        ..write_hosts(image.hosts())
    }
    .encode_to_vec();
    let mut out = Vec::with_capacity(HEADER_BYTES + body.len());
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&level.0.to_le_bytes());
    out.extend_from_slice(&crc32c::crc32c(&body).to_le_bytes());
    out.extend_from_slice(&body);
    out.into()
}

/// Decodes a snapshot encoded by [`encode_snapshot`].
///
/// # Errors
/// Returns an error if the snapshot is corrupt, inconsistent or written by a newer build.
pub fn decode_snapshot(bytes: &[u8]) -> Result<MetadataImage, MetadataError> {
    let (version, body) = checked_body(bytes)?;
    let mut snapshot: wire::Snapshot = READER.message(body)?;
    let mut image = MetadataImage::default();
    match &snapshot.cluster {
        Some(cluster) => image.put(Effect::Cluster(read_cluster(READER, cluster)?)),
        None if snapshot == wire::Snapshot::default() && version == level_of(&image).0 => return Ok(image),
        None => return Err(READER.malformed("it has contents but no cluster")),
    }
    let level = level_of(&image);
    if level.0 != version {
        return Err(READER.malformed(format!("it has feature level {level} but version {version}")));
    }
    let hosts = read_hosts(READER, &mut snapshot)?;
    for node in snapshot.nodes {
        let node = read_node(READER, node)?;
        if image.node(node.id).is_some() {
            return Err(READER.malformed(format!("node {} is listed twice", node.id)));
        }
        image.put(Effect::Node(node));
    }
    for retired in snapshot.retired {
        put_retired(&mut image, &retired)?;
    }
    for topic in snapshot.topics {
        let topic = read_topic(&image, level, topic)?;
        put_topic(&mut image, topic)?;
    }
    for deleted_topic in snapshot.deleted_topics {
        let deleted_topic = read_deleted_topic(&image, deleted_topic)?;
        put_deleted_topic(&mut image, deleted_topic)?;
    }
    let access = read_access(snapshot.users, snapshot.access_rules, snapshot.quotas, snapshot.revocations)?;
    check_topics_of_queues(&image, &hosts)?;
    image.put(Effect::Hosts(Arc::new(hosts)));
    let accounts = read_accounts(READER, snapshot.accounts, &|host| image.hosts().get(host).is_some())?;
    image.put(Effect::Access(Arc::new(AccessRecords { accounts, ..access })));
    let settings = read_all_settings(&image, snapshot.settings)?;
    image.put(Effect::Settings(Arc::new(settings)));
    image.put(Effect::Backup(Arc::new(backup::read_records(READER, snapshot.backup.unwrap_or_default())?)));
    if snapshot.next_producer_id < 0 {
        return Err(READER.malformed("the next producer id is negative"));
    }
    image.put(Effect::NextProducerId(ProducerId(snapshot.next_producer_id)));
    image.set_version(MetadataVersion(snapshot.metadata_version));
    Ok(image)
}

fn read_access(
    users: Vec<wire::User>,
    rules: Vec<wire::AccessRule>,
    quotas: Vec<wire::Quota>,
    revocations: Vec<wire::RevokeCertificates>,
) -> Result<AccessRecords, MetadataError> {
    let mut access = AccessRecords::default();
    for user in users {
        let (name, credentials) = read_user(READER, user)?;
        if credentials.is_empty() || access.users.insert(name, credentials).is_some() {
            return Err(READER.malformed("a user is listed twice or has no credentials"));
        }
    }
    for rule in rules {
        if !access.rules.add(read_rule(READER, rule)?) {
            return Err(READER.malformed("an access rule is listed twice"));
        }
    }
    for quota in quotas {
        let (entity, quota) = read_quota(quota);
        if access.quotas.insert(entity, quota).is_some() {
            return Err(READER.malformed("a quota is listed twice"));
        }
    }
    for revocation in revocations {
        let issued_before = TimestampMs(revocation.issued_before_ms);
        if access.revocations.insert(revocation.user, issued_before).is_some() {
            return Err(READER.malformed("the revoked certificates of a user are listed twice"));
        }
    }
    Ok(access)
}

fn read_all_settings(
    image: &MetadataImage,
    settings: Vec<wire::Settings>,
) -> Result<SettingsRecords, MetadataError> {
    let mut records = SettingsRecords::default();
    for settings in settings {
        let (scope, values) = read_settings(READER, settings)?;
        if let SettingsScope::Node(node) = scope
            && image.node(node).is_none()
        {
            return Err(READER.malformed(format!("node {node} has settings but is not registered")));
        }
        if records.set(scope, values).is_some() {
            return Err(READER.malformed("the settings of a group or a node are listed twice"));
        }
    }
    Ok(records)
}

/// Checks that the partition of each queue exists, and that only read-only streams share a topic.
fn check_topics_of_queues(image: &MetadataImage, hosts: &VirtualHosts) -> Result<(), MetadataError> {
    let mut topics = BTreeSet::new();
    for queue in hosts.queues() {
        if image.partition(queue.partition()).is_none() || !(queue.is_read_only() || topics.insert(queue.topic))
        {
            return Err(READER.malformed(format!("queue '{}' has no topic of its own", queue.name)));
        }
    }
    Ok(())
}

fn write_revocation((user, issued_before): (&String, &TimestampMs)) -> wire::RevokeCertificates {
    wire::RevokeCertificates { user: user.clone(), issued_before_ms: issued_before.0, at_ms: 0 }
}

/// Returns the feature level that determines the snapshot's format.
fn level_of(image: &MetadataImage) -> FeatureLevel {
    image.cluster().map_or(FeatureLevel::ONE_NODE, |cluster| cluster.feature_level)
}

/// Verifies the header and the checksum of a snapshot. Returns its version and body.
fn checked_body(bytes: &[u8]) -> Result<(u32, &[u8]), MetadataError> {
    let too_short = || READER.malformed(format!("{} bytes is too short for a snapshot", bytes.len()));
    let (magic, rest) = bytes.split_first_chunk::<4>().ok_or_else(too_short)?;
    let (version, rest) = rest.split_first_chunk::<4>().ok_or_else(too_short)?;
    let (stated, body) = rest.split_first_chunk::<4>().ok_or_else(too_short)?;
    if *magic != MAGIC {
        return Err(READER.malformed("it does not start with HWMS"));
    }
    let version = u32::from_le_bytes(*version);
    READER.version(version, FORMAT_VERSION_NEWEST)?;
    let (stated, actual) = (u32::from_le_bytes(*stated), crc32c::crc32c(body));
    if stated != actual {
        return Err(MetadataError::Checksum { stated, actual });
    }
    Ok((version, body))
}

fn put_retired(image: &mut MetadataImage, retired: &wire::Retired) -> Result<(), MetadataError> {
    let member = READER.present(retired.member.as_ref(), "node of an incarnation that is gone")?;
    let (node, incarnation) = read_member(member);
    if image.retired().find(node, incarnation).is_some() {
        return Err(
            READER.malformed(format!("retired incarnation {incarnation} of node {node} is listed twice"))
        );
    }
    if image.node(node).is_some_and(|known| known.incarnation == incarnation) {
        return Err(READER.malformed(format!("node {node} has the retired incarnation {incarnation}")));
    }
    if image.retired().iter().len() >= RETIRED_INCARNATIONS_MAX {
        return Err(READER.malformed(format!("more than {RETIRED_INCARNATIONS_MAX} incarnations are retired")));
    }
    let at = TimestampMs(retired.at_ms);
    image.put(Effect::Retired(RetiredIncarnation { node, incarnation, at }));
    Ok(())
}

fn write_retired(retired: &RetiredIncarnation) -> wire::Retired {
    let member = Some(write_member((retired.node, retired.incarnation)));
    wire::Retired { member, at_ms: retired.at.0 }
}

fn put_topic(image: &mut MetadataImage, topic: TopicRecord) -> Result<(), MetadataError> {
    if image.topic(topic.id).is_some() || image.topic_colliding_with(topic.name.as_str()).is_some() {
        return Err(READER.malformed(format!("topic '{}' is listed twice", topic.name)));
    }
    image.put(Effect::Topic(Arc::new(topic)));
    Ok(())
}

fn put_deleted_topic(image: &mut MetadataImage, deleted_topic: DeletedTopic) -> Result<(), MetadataError> {
    let topic = deleted_topic.topic;
    if image.topic(topic).is_some() || image.deleted_topic(topic).is_some() {
        return Err(READER.malformed(format!("topic id {topic} is listed twice")));
    }
    image.put(Effect::DeletedTopic(deleted_topic));
    Ok(())
}

fn write_topic(topic: &TopicRecord, level: FeatureLevel) -> wire::Topic {
    wire::Topic {
        id: topic.id.0.as_bytes().to_vec(),
        name: topic.name.as_str().to_owned(),
        overrides: topic.overrides.clone(),
        partitions: topic.partitions.iter().map(|partition| write_partition(partition, level)).collect(),
        earlier_partition_counts: topic.earlier_partition_counts.clone(),
        awaits_nodes: topic.awaits_nodes,
        created_at_ms: topic.created_at.0,
        restored_from: topic.restored_from.map(backup::write_source),
    }
}

/// Decodes a topic. Rejects settings that this build does not support. If it used the defaults instead,
/// retention could delete data that the topic is configured to keep.
fn read_topic(
    image: &MetadataImage,
    level: FeatureLevel,
    topic: wire::Topic,
) -> Result<TopicRecord, MetadataError> {
    if topic.partitions.is_empty() {
        return Err(READER.malformed(format!("topic '{}' has no partitions", topic.name)));
    }
    let partitions = topic.partitions.iter().map(|partition| read_partition(image, level, partition));
    let topic = TopicRecord {
        partitions: partitions.collect::<Result<_, _>>()?,
        id: READER.topic(&topic.id)?,
        name: TopicName::new(&topic.name)?,
        config: TopicConfig::from_overrides(&topic.overrides)?,
        overrides: topic.overrides,
        earlier_partition_counts: topic.earlier_partition_counts,
        awaits_nodes: topic.awaits_nodes,
        created_at: TimestampMs(topic.created_at_ms),
        restored_from: topic.restored_from.map(|source| backup::read_source(READER, &source)).transpose()?,
    };
    if topic.check_replication_factor(topic.replication_factor()).is_err() {
        let name = topic.name;
        return Err(READER.malformed(format!("partitions of topic '{name}' differ in their replicas")));
    }
    Ok(topic)
}

fn write_deleted_topic(deleted_topic: &DeletedTopic, level: FeatureLevel) -> wire::DeletedTopic {
    wire::DeletedTopic {
        topic: deleted_topic.topic.0.as_bytes().to_vec(),
        name: deleted_topic.name.as_str().to_owned(),
        partition_count: deleted_topic.partition_count,
        deleted_at_ms: deleted_topic.deleted_at.0,
        data_kept_until_ms: deleted_topic.data_kept_until.0,
        holders: deleted_topic.holders.iter().map(|node| node.0).collect(),
        restorable: deleted_topic.restorable.as_ref().map(|topic| write_topic(topic, level)),
        queue: deleted_topic.queue.as_deref().map(super::hosts::write_deleted_queue),
    }
}

fn read_deleted_topic(
    image: &MetadataImage,
    deleted_topic: wire::DeletedTopic,
) -> Result<DeletedTopic, MetadataError> {
    let holders: BTreeSet<_> = deleted_topic.holders.iter().copied().map(NodeId).gather();
    if holders.is_empty() {
        return Err(READER.malformed("no node holds data of a deleted topic"));
    }
    if let Some(node) = holders.iter().find(|node| image.node(**node).is_none()) {
        return Err(READER.malformed(format!("a deleted topic names node {node}, which is not registered")));
    }
    let topic = READER.topic(&deleted_topic.topic)?;
    let restorable =
        deleted_topic.restorable.map(|record| read_topic(image, level_of(image), record)).transpose()?;
    if restorable.as_ref().is_some_and(|record| record.id != topic) {
        return Err(READER.malformed(format!("the deleted topic {topic} has the record of another one")));
    }
    let queue = deleted_topic.queue.map(|host| super::hosts::read_deleted_queue(READER, host)).transpose()?;
    if queue.as_ref().is_some_and(|saved| saved.queue.topic != topic || restorable.is_none()) {
        return Err(
            READER.malformed(format!("the deleted topic {topic} has a queue that cannot return with it"))
        );
    }
    Ok(DeletedTopic {
        topic,
        queue: queue.map(Arc::new),
        restorable: restorable.map(Arc::new),
        name: TopicName::new(&deleted_topic.name)?,
        partition_count: deleted_topic.partition_count,
        deleted_at: TimestampMs(deleted_topic.deleted_at_ms),
        data_kept_until: TimestampMs(deleted_topic.data_kept_until_ms),
        holders,
    })
}
