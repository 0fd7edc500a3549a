//! Checks the rules for deleting in all states of a small cluster, with the real manifests and the real [`Roots`].
//!
//! Uploads, commits, the two halves of a restore point, expiry and a restore interleave freely, so each may be that of a deposed
//! leader. Whatever has once counted as garbage is doomed: a late request may delete it at any time. Each known bug breaks one rule.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap, HashSet};

use highwater_archive::{
    Bounds, Manifest, ManifestChange, ManifestVersion, ObjectKey, ObjectRecord, Owner, PartitionEntry,
    RestorePoint, Roots,
};
use highwater_storage::history::FileRecord;
use highwater_types::{
    ClusterId, MetadataVersion, Offset, PartitionId, PartitionIndex, PointNumber, RestorePointId, TimestampMs,
    TopicId,
};
use uuid::Uuid;

const CLUSTER: ClusterId = ClusterId(Uuid::from_u128(1));
const PARTITION: PartitionId = PartitionId { topic: TopicId(Uuid::from_u128(2)), index: PartitionIndex(0) };
const OBJECTS_MAX: usize = 2;
const POINTS_MAX: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    LateChangeAccepted,
    LatePointRecorded,
    UnfinishedUploadSwept,
    NewTopicSwept,
    UndeletableTopicSwept,
    NewestBecomesOldest,
    PinIgnored,
    ExpiredPointRestored,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Topic {
    #[default]
    NotCreated,
    Live,
    Deleted,
    Purged,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Object {
    is_tail: bool,
    owner: u64,
    metadata_version: u64,
    nonce: u64,
}

/// Each change of the manifest replaces its only object, as compaction does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Entry {
    version: u64,
    object: Option<Object>,
    tail: Option<Object>,
    is_stale: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Point {
    number: u64,
    metadata_version: u64,
    topic: Topic,
    entry: Option<Entry>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct World {
    topic: Topic,
    manifest: Entry,
    objects: Vec<Object>,
    /// In the bucket, but not in the metadata.
    written: Vec<Point>,
    recorded: Vec<Point>,
    /// Index into `recorded`.
    oldest: Option<usize>,
    pinned: Option<Point>,
    doomed: BTreeSet<Object>,
}

impl Object {
    fn record(self) -> ObjectRecord {
        let owner = if self.is_tail {
            Owner::RestorePoint(PointNumber(self.owner))
        } else {
            Owner::Manifest(ManifestVersion(self.owner))
        };
        let key = ObjectKey {
            cluster: CLUSTER,
            partition: PARTITION,
            owner,
            metadata_version: MetadataVersion(self.metadata_version),
            nonce: self.nonce,
        };
        let mut file = FileRecord::default();
        file.next = 1;
        ObjectRecord { key: key.to_string(), file, index_bytes: 0 }
    }
}

impl Entry {
    fn manifest(self) -> Manifest {
        Manifest {
            version: ManifestVersion(self.version),
            bounds: Bounds { end: Offset(1), ..Bounds::default() },
            objects: self.object.map(Object::record).into_iter().collect(),
        }
    }
}

impl Point {
    fn contents(self) -> RestorePoint {
        let entry = |entry: Entry| PartitionEntry {
            manifest: entry.manifest(),
            tail: entry.tail.map(Object::record).into_iter().collect(),
            is_stale: entry.is_stale,
            ..PartitionEntry::new(PARTITION)
        };
        RestorePoint {
            partitions: self.entry.map(entry).into_iter().collect(),
            ..RestorePoint::new(point_id(self.number))
        }
    }
}

impl World {
    fn metadata_version(&self) -> u64 {
        self.recorded.len() as u64 + u64::from(self.topic != Topic::NotCreated)
    }

    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        next
    }

    /// The uploader's metadata may be as old as the topic, or current.
    fn new_objects(&self, is_tail: bool, owner: u64) -> impl Iterator<Item = Object> {
        let created = 1 + self.recorded.iter().filter(|point| point.topic == Topic::NotCreated).count() as u64;
        let versions = BTreeSet::from([created, if is_tail { created } else { self.metadata_version() }]);
        let nonce = self.objects.len();
        versions.into_iter().filter(move |_| nonce < OBJECTS_MAX).map(move |metadata_version| Object {
            is_tail,
            owner,
            metadata_version,
            nonce: nonce as u64,
        })
    }

    fn partition_steps(&self, bug: Option<Bug>, next: &mut Vec<Self>) {
        let topics: &[Topic] = match self.topic {
            Topic::NotCreated => &[Topic::Live],
            Topic::Live => &[Topic::Deleted],
            Topic::Deleted => &[Topic::Live, Topic::Purged],
            Topic::Purged => &[],
        };
        next.extend(topics.iter().map(|topic| self.with(|world| world.topic = *topic)));
        if self.topic != Topic::Live {
            return;
        }
        next.extend(
            self.new_objects(false, self.manifest.version + 1)
                .map(|object| self.with(|world| world.objects.push(object))),
        );
        for object in
            self.objects.iter().filter(|object| !object.is_tail && self.manifest.version <= OBJECTS_MAX as u64)
        {
            let manifest = self.manifest.manifest();
            let version =
                if bug == Some(Bug::LateChangeAccepted) { self.manifest.version + 1 } else { object.owner };
            if manifest
                .changed(ManifestChange {
                    version: ManifestVersion(version),
                    removed: vec![Offset::ZERO],
                    added: vec![object.record()],
                    ..manifest.next_change()
                })
                .is_some()
            {
                next.push(self.with(|world| {
                    world.manifest = Entry { version, object: Some(*object), ..Entry::default() }
                }));
            }
        }
    }

    fn point_steps(&self, bug: Option<Bug>, next: &mut Vec<Self>) {
        let (number, previous) =
            (self.recorded.len() as u64 + 1, self.recorded.last().and_then(|point| point.entry));
        let write = |entry: Option<Entry>, new: Option<Object>| {
            self.with(|world| {
                world.objects.extend(new);
                world.written.push(Point {
                    number,
                    metadata_version: self.metadata_version(),
                    topic: self.topic,
                    entry,
                });
            })
        };
        match self.topic {
            _ if self.written.len() + self.recorded.len() == POINTS_MAX => {}
            Topic::Live => {
                next.push(write(previous.map(|entry| Entry { is_stale: true, ..entry }), None));
                next.push(write(
                    Some(Entry { tail: previous.and_then(|entry| entry.tail), ..self.manifest }),
                    None,
                ));
                next.extend(
                    self.new_objects(true, number)
                        .map(|tail| write(Some(Entry { tail: Some(tail), ..self.manifest }), Some(tail))),
                );
            }
            _ => next.push(write(None, None)),
        }
        for place in (0..self.written.len())
            .filter(|place| self.written[*place].number == number || bug == Some(Bug::LatePointRecorded))
        {
            next.push(self.with(|world| world.recorded.push(Point { number, ..world.written.remove(place) })));
        }
        for (place, point) in self.recorded.iter().enumerate() {
            let is_retained = Some(place) >= self.oldest;
            if is_retained && (place + 1 < self.recorded.len() || bug == Some(Bug::NewestBecomesOldest)) {
                next.push(self.with(|world| world.sweep(place, bug)));
            }
            if self.pinned.is_none()
                && point.entry.is_some()
                && (is_retained || bug == Some(Bug::ExpiredPointRestored))
            {
                next.push(self.with(|world| world.pinned = Some(*point)));
            }
        }
    }

    fn sweep(&mut self, place: usize, bug: Option<Bug>) {
        let mut point = self.recorded[place];
        match bug {
            Some(Bug::UnfinishedUploadSwept) => {
                point.entry = point.entry.map(|entry| Entry { version: u64::MAX, ..entry })
            }
            Some(Bug::NewTopicSwept) => point.metadata_version = u64::MAX,
            Some(Bug::UndeletableTopicSwept) if point.topic == Topic::Deleted => point.topic = Topic::Purged,
            _ => {}
        }
        let pinned = self.pinned.filter(|_| bug != Some(Bug::PinIgnored));
        self.oldest = Some(place);
        self.doomed.extend(self.objects.iter().filter(|object| is_garbage(**object, point, pinned)));
    }

    /// Another cluster restores from any point with the highest number, because it cannot tell which one was recorded.
    fn has_lost_an_object(&self) -> bool {
        let is_offered = |point: &&Point| {
            point.number >= self.recorded.len() as u64
                || self.oldest.is_none_or(|oldest| point.number > self.recorded[oldest].number)
        };
        let points = self.recorded[self.oldest.unwrap_or(0)..]
            .iter()
            .chain(self.written.iter().filter(is_offered))
            .chain(&self.pinned);
        let entries = points
            .filter_map(|point| point.entry)
            .chain((self.topic != Topic::Purged).then_some(self.manifest));
        entries
            .flat_map(|entry| [entry.object, entry.tail])
            .flatten()
            .any(|object| self.doomed.contains(&object))
    }
}

/// Asks the real [`Roots`] each question once. Formatting and parsing keys would otherwise take most of the time.
fn is_garbage(object: Object, oldest: Point, pinned: Option<Point>) -> bool {
    type Question = (Object, Point, Option<Point>);
    thread_local!(static ANSWERS: RefCell<HashMap<Question, bool>> = RefCell::default());
    let ask = || {
        let topics = matches!(oldest.topic, Topic::Live | Topic::Deleted).then_some(PARTITION.topic);
        let mut roots = Roots::new(
            point_id(oldest.number),
            &oldest.contents(),
            MetadataVersion(oldest.metadata_version),
            topics.into_iter().collect(),
        );
        if let Some(pinned) = pinned {
            roots.pin(&pinned.contents());
        }
        roots.is_garbage(&object.record().key)
    };
    ANSWERS.with_borrow_mut(|answers| *answers.entry((object, oldest, pinned)).or_insert_with(ask))
}

fn point_id(number: u64) -> RestorePointId {
    RestorePointId {
        cluster: CLUSTER,
        number: PointNumber(number),
        at: TimestampMs(0),
        nonce: 0,
        is_restorable: true,
    }
}

/// Returns all states, or the first that has lost an object.
fn explore(bug: Option<Bug>) -> Result<HashSet<World>, Box<World>> {
    let (mut seen, mut open) = (HashSet::new(), vec![World::default()]);
    while let Some(world) = open.pop() {
        if world.has_lost_an_object() {
            return Err(Box::new(world));
        }
        if seen.insert(world.clone()) {
            world.partition_steps(bug, &mut open);
            world.point_steps(bug, &mut open);
        }
    }
    Ok(seen)
}

#[test]
fn no_needed_object_is_ever_garbage_and_each_kind_of_garbage_is_found() {
    let states = explore(None).unwrap();
    let is_found = |is_kind: fn(&World, Object) -> bool| {
        states.iter().any(|world| world.doomed.iter().any(|object| is_kind(world, *object)))
    };
    assert!(is_found(|_, object| object.is_tail), "an old tail");
    assert!(is_found(|world, object| !object.is_tail && world.topic == Topic::Live), "a replaced object");
    assert!(is_found(|world, object| world.manifest.object == Some(object)), "the object of a purged topic");
}

#[test]
fn each_rule_is_needed() {
    use Bug::*;
    for bug in [
        LateChangeAccepted,
        LatePointRecorded,
        UnfinishedUploadSwept,
        NewTopicSwept,
        UndeletableTopicSwept,
        NewestBecomesOldest,
        PinIgnored,
        ExpiredPointRestored,
    ] {
        assert!(explore(Some(bug)).is_err(), "{bug:?} loses nothing");
    }
}

#[test]
fn the_keys_of_other_clusters_and_unknown_keys_are_no_garbage() {
    let roots = Roots::new(point_id(9), &RestorePoint::new(point_id(9)), MetadataVersion(9), BTreeSet::new());
    for own in [
        point_id(1).to_string(),
        Object { is_tail: false, owner: 1, metadata_version: 1, nonce: 0 }.record().key,
    ] {
        assert!(roots.is_garbage(&own));
        assert!(
            !roots.is_garbage(&own.replacen('0', "f", 1)) && !roots.is_garbage(&format!("{own}.copy")),
            "{own}"
        );
    }
}
