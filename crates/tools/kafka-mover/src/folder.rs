//! The move's folder in the bucket. It looks like that of a cluster whose id is derived from Kafka's.
//!
//! ```text
//! {id}/points/{name}.point       what a restore needs
//! {id}/progress/{name}.json      what the next pass needs too; written first
//! {id}/progress/handover.json    what `--finish` has completed
//! ```
//!
//! Nothing is ever deleted, because a restored topic may still read from there.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_archive::{Archive, Bucket, RestorePoint};
use highwater_controller::{FeatureLevel, MetadataCommand, MetadataState, NodeRegistration};
use highwater_types::{
    Clock as _, ClusterId, Incarnation, NodeId, PartitionId, PartitionIndex, PointNumber, Random as _,
    RestorePointId, SystemClock, SystemRandom, TopicId,
};
use uuid::Uuid;

use crate::MoveError;
use crate::copied_topic::CopiedTopic;

/// The point has nothing that needs a later level.
const LEVEL: FeatureLevel = FeatureLevel::BUCKET_FORMAT_2;
/// A restore gives a topic three replicas if it had one on every node.
const ONLY_NODE: NodeId = NodeId(1);

pub(crate) struct Folder {
    pub(crate) archive: Arc<Archive>,
    /// Also has the topics that other runs have chosen.
    pub(crate) topics: RefCell<BTreeMap<String, CopiedTopic>>,
    next_number: Cell<PointNumber>,
}

impl Folder {
    /// Goes on from the newest point, if there is one.
    pub(crate) async fn open(bucket: &Arc<dyn Bucket>, kafka_id: &str) -> Result<Self, MoveError> {
        let archive = Archive::of_command(bucket, id_for(kafka_id));
        let newest = archive.points(archive.cluster()).await?.pop();
        let topics = match newest {
            Some(id) => load(&archive, id).await?,
            None => BTreeMap::new(),
        };
        let next_number = Cell::new(newest.map_or(PointNumber::FIRST, |id| id.number.next()));
        Ok(Self { archive, topics: RefCell::new(topics), next_number })
    }

    pub(crate) fn is_new(&self) -> bool {
        self.next_number.get() == PointNumber::FIRST
    }

    /// Returns whether `--finish` has created the topic. `existing` are Highwater's topics.
    pub(crate) fn has_moved(&self, name: &str, existing: &BTreeSet<String>) -> bool {
        existing.contains(name) && self.topics.borrow().get(name).is_some_and(|copy| copy.final_point.is_some())
    }

    /// Writes a point. It becomes the final one of those `finished` topics that have none.
    pub(crate) async fn save(&self, finished: &[&String]) -> Result<(), MoveError> {
        let (cluster, number) =
            (self.archive.cluster(), self.next_number.replace(self.next_number.get().next()));
        let (at, nonce) = (SystemClock.now(), SystemRandom.next_u64() as u32);
        let id = RestorePointId { cluster, number, at, nonce, is_restorable: true };
        let mut point = RestorePoint {
            metadata: self.metadata()?.snapshot(),
            is_consistent: true,
            ..RestorePoint::new(id)
        };
        let progress = {
            let mut topics = self.topics.borrow_mut();
            for (name, topic) in topics.iter_mut() {
                point
                    .partitions
                    .extend(topic.partitions.iter().zip(ids_of(topic)).map(|(copy, id)| copy.entry(id)));
                if finished.binary_search(&name).is_ok() {
                    topic.final_point.get_or_insert_with(|| id.to_string());
                }
            }
            serde_json::to_vec(&*topics).expect("it has only texts as keys")
        };
        point.partitions.sort_by_key(|entry| entry.id);
        self.archive.put(&key_of_progress(id), vec![progress.into()]).await?;
        Ok(self.archive.put(&id.to_string(), vec![point.encode_object()]).await?)
    }

    /// Returns the metadata of a cluster with these topics. Fails with all that Highwater would refuse.
    pub(crate) fn metadata(&self) -> Result<MetadataState, MoveError> {
        let (mut state, cluster, at) = (MetadataState::default(), self.archive.cluster(), SystemClock.now());
        let node = NodeRegistration {
            id: ONLY_NODE,
            incarnation: Incarnation(1),
            addresses: BTreeMap::new(),
            rack: None,
            feature_level_newest: LEVEL,
            registered_at: at,
        };
        let born = MetadataCommand::ClusterBorn { cluster, feature_level: LEVEL, at };
        for command in [born, MetadataCommand::RegisterNode { cluster, node }] {
            state.apply(&command).result.expect("a new cluster takes its first node");
        }
        let mut problems = Vec::new();
        for (name, topic) in self.topics.borrow().iter() {
            let create = MetadataCommand::CreateTopic {
                topic: id_of(topic),
                name: name.clone(),
                placement: vec![vec![ONLY_NODE]; topic.partitions.len()],
                overrides: topic.settings.clone(),
                internal: false,
                is_default_factor: false,
                at,
            };
            problems.extend(state.apply(&create).result.err().map(|error| format!("{name}: {error}")));
        }
        MoveError::refuse("Highwater cannot have these topics; leave them out with --exclude-topics", problems)
            .map(|()| state)
    }
}

pub(crate) fn ids_of(topic: &CopiedTopic) -> impl Iterator<Item = PartitionId> + use<> {
    let topic = id_of(topic);
    (0..).map(move |index| PartitionId { topic, index: PartitionIndex(index) })
}

fn id_of(topic: &CopiedTopic) -> TopicId {
    TopicId(topic.id.parse().unwrap_or_default())
}

async fn load(archive: &Archive, id: RestorePointId) -> Result<BTreeMap<String, CopiedTopic>, MoveError> {
    let (point, key) = (archive.examine_point(id).await?, key_of_progress(id));
    let unusable = |reason: String| MoveError::Progress { key: key.clone(), reason };
    let mut topics: BTreeMap<String, CopiedTopic> =
        serde_json::from_slice(&archive.get(&key, None).await?).map_err(|error| unusable(error.to_string()))?;
    for topic in topics.values_mut() {
        for (id, copy) in ids_of(topic).zip(&mut topic.partitions) {
            let entry = point.entry(id).filter(|entry| entry.end == copy.next());
            copy.objects
                .clone_from(&entry.ok_or_else(|| unusable("it does not fit its point".to_owned()))?.tail);
        }
    }
    Ok(topics)
}

fn key_of_progress(id: RestorePointId) -> String {
    id.to_string().replace("/points/", "/progress/").replace(".point", ".json")
}

/// Kafka's id is a UUID in base64, but can be any text. The id differs from it, because a Highwater can be the source too.
fn id_for(kafka_id: &str) -> ClusterId {
    let mut id = *b"highwater's move";
    let bytes = URL_SAFE_NO_PAD.decode(kafka_id).unwrap_or_else(|_| kafka_id.into());
    for (index, byte) in bytes.into_iter().enumerate() {
        id[index % 16] = id[index % 16].rotate_left(1) ^ byte;
    }
    ClusterId(Uuid::from_bytes(id))
}
