//! Tests the order of restore points, their pins, and the restore of a cluster.

use highwater_controller::{
    BackupChange, ClaimId, FeatureLevel, MetadataCommand, MetadataError, MetadataState, RestoredFrom,
    plan_cluster_restore,
};
use highwater_types::{NodeId, PointNumber, RestorePointId, Term, TimestampMs};

use crate::support::{NOW, cluster_id, create, create_with, overrides, register, topic_id};

fn cluster(feature_level: FeatureLevel, nodes: u64) -> MetadataState {
    let mut state = MetadataState::default();
    let born = MetadataCommand::ClusterBorn { cluster: cluster_id(), feature_level, at: NOW };
    [born]
        .into_iter()
        .chain((1..=nodes).map(register))
        .for_each(|command| assert!(state.apply(&command).result.is_ok()));
    state
}

/// Also checks that the command and the new state survive their encodings.
fn change(state: &mut MetadataState, change: BackupChange) -> Result<(), MetadataError> {
    state.apply(&MetadataCommand::decode(&MetadataCommand::ChangeBackup(change).encode())?).result?;
    assert_eq!(MetadataState::restore(&state.snapshot())?.image().backup(), state.image().backup());
    Ok(())
}

fn point(number: u64, nonce: u32) -> RestorePointId {
    RestorePointId { cluster: cluster_id(), number: PointNumber(number), at: NOW, nonce, is_restorable: true }
}

fn record(point: RestorePointId) -> BackupChange {
    BackupChange::RecordPoint { point, stale_partitions: 1, is_full: true, self_contained_at: None }
}

#[test]
fn late_points_are_refused_and_only_retained_ones_are_pinned() {
    let mut state = cluster(FeatureLevel::NEWEST, 1);
    [1, 2, 3, 3].into_iter().try_for_each(|number| change(&mut state, record(point(number, 0)))).unwrap();
    for late in [point(3, 1), point(2, 0), point(5, 0)] {
        assert!(matches!(change(&mut state, record(late)), Err(MetadataError::RestorePointOvertaken { .. })));
    }
    for number in [2, 3, 1] {
        change(&mut state, BackupChange::Expire { oldest: point(number, 0), unpinned: Vec::new() }).unwrap();
        assert_eq!(
            state.image().backup().oldest,
            Some(point(2, 0)),
            "it neither reaches the newest nor goes back"
        );
    }
    for (point, is_retained) in [(point(1, 0), false), (point(2, 1), false), (point(2, 0), true)] {
        let source = RestoredFrom { point, topic: topic_id(1), partitions: 1, with_cluster: None };
        let restore = BackupChange::RestoreTopic {
            topic: topic_id(2),
            name: "t".to_owned(),
            placement: vec![vec![NodeId(1)]],
            overrides: overrides(&[]),
            at: NOW,
            source,
            earlier_partition_counts: vec![1],
        };
        assert_eq!(change(&mut state, restore).is_ok(), is_retained);
        assert_eq!(state.image().backup().pins.contains_key(&topic_id(2)), is_retained);
    }
    assert_eq!(state.image().topic(topic_id(2)).unwrap().earlier_partition_counts, [1]);
}

#[test]
fn a_restore_continues_above_the_saved_numbers_and_replaces_no_topic_that_came_first() {
    let [mut saved, mut empty, mut taken] = [2; 3].map(|nodes| cluster(FeatureLevel::NEWEST, nodes));
    (1..20).for_each(|id| drop(saved.apply(&create(id, &format!("t{id}"), 1))));
    let restore = BackupChange::RestoreCluster(
        plan_cluster_restore(empty.image(), saved.image(), point(1, 0), NOW, 0).unwrap().into(),
    );
    taken.apply(&create(99, "first", 1));
    assert!(matches!(change(&mut taken, restore.clone()), Err(MetadataError::ClusterNotEmpty { .. })));
    [restore.clone(), restore].into_iter().try_for_each(|restore| change(&mut empty, restore)).unwrap();
    let (before, after) = (saved.image(), empty.image());
    assert!(after.version() > before.version() && after.next_producer_id() > before.next_producer_id());
    assert_eq!(after.topics().filter(|topic| topic.restored_from.is_some()).count(), 19);
}

#[test]
fn earlier_partition_counts_survive_a_restore_and_are_kept_only_if_all_nodes_know_them() {
    for (level, expected) in [(FeatureLevel::NEWEST, vec![1, 2]), (FeatureLevel(19), Vec::new())] {
        let (mut saved, mut empty) = (cluster(level, 3), cluster(level, 3));
        saved.apply(&create_with(1, "t", vec![vec![NodeId(1)]], &[])).result.unwrap();
        for partitions_before in [1, 2] {
            let (topic, placement) = (topic_id(1), vec![vec![NodeId(1)]]);
            saved
                .apply(&MetadataCommand::AddPartitions { topic, partitions_before, placement })
                .result
                .unwrap();
        }
        let saved = MetadataState::restore(&saved.snapshot()).unwrap();
        let planned = plan_cluster_restore(empty.image(), saved.image(), point(1, 0), NOW, 0).unwrap();
        change(&mut empty, BackupChange::RestoreCluster(planned.into())).unwrap();
        assert_eq!(empty.image().topic(topic_id(1)).unwrap().earlier_partition_counts, expected);
    }
}

#[test]
fn a_later_restore_continues_above_what_an_earlier_one_has_used() {
    let mut saved = cluster(FeatureLevel::NEWEST, 2);
    assert!(saved.apply(&create(1, "t", 1)).result.is_ok());
    let restore = |level, at_ms| {
        let mut state = cluster(level, 2);
        let planned = plan_cluster_restore(state.image(), saved.image(), point(1, 0), TimestampMs(at_ms), 0);
        change(&mut state, BackupChange::RestoreCluster(planned.unwrap().into())).unwrap();
        let image = state.image();
        let term = image.topic(topic_id(1)).unwrap().restored_from.unwrap().term_after(Term(3));
        [term.0, image.version().0, image.next_producer_id().0.unsigned_abs()]
    };
    let [first, second, last] =
        [1_800_000_000_000, 1_800_000_060_000, i64::MAX].map(|at_ms| restore(FeatureLevel::NEWEST, at_ms));
    assert!(first.into_iter().zip(second).all(|(first, second)| second > first + 100));
    assert!(i32::try_from(last[0]).is_ok() && last[2] < (1 << 51), "a wrong clock exhausts no range");
    assert_eq!(restore(FeatureLevel::BUCKET, i64::MAX)[0], 10_003, "older nodes derive this term");
}

#[test]
fn nothing_uses_the_bucket_before_all_nodes_can() {
    let mut state = cluster(FeatureLevel::JOURNAL_COMPRESSION, 1);
    let tiered = |value| {
        create_with(
            1,
            "t",
            vec![vec![NodeId(1)]],
            &[("remote.storage.enable", value), ("local.retention.ms", "1")],
        )
    };
    for command in [
        tiered("true"),
        tiered(" TRUE"),
        MetadataCommand::ChangeBackup(BackupChange::Claim { claim: ClaimId(1), replaces: None }),
    ] {
        assert!(matches!(state.apply(&command).result, Err(MetadataError::FeatureLevelTooLow { .. })));
    }
    assert!(state.apply(&tiered("false")).result.is_ok());
}
