//! Tests the registration, maintenance and removal of nodes, disk replacement, and the cluster's feature
//! level.

use highwater_controller::codec::decode_response;
use highwater_controller::{
    FeatureLevel, MetadataChange, MetadataCommand, MetadataError, MetadataState, NodeMode, Recovery,
    RetiredIncarnation, codec,
};
use highwater_types::limits::{NODE_TEXT_BYTES_MAX, RETIRED_INCARNATIONS_MAX};
use highwater_types::{ClusterId, ErrorCode, Incarnation, NodeId, TimestampMs};
use uuid::Uuid;

use crate::support::*;

#[test]
fn a_node_of_another_cluster_or_an_old_build_cannot_register() {
    let mut state = cluster();
    let other = ClusterId(Uuid::from_u128(0xc2));
    let foreign = MetadataCommand::RegisterNode { cluster: other, node: node(4) };
    assert!(matches!(refuse(&mut state, &foreign), MetadataError::OtherCluster { .. }));
    let mut old = node(4);
    old.feature_level_newest = FeatureLevel(1);
    let old = MetadataCommand::RegisterNode { cluster: cluster_id(), node: old };
    let refused = refuse(&mut state, &old).to_string();
    let level = FeatureLevel::NEWEST;
    assert_eq!(
        refused,
        format!(
            "node 4 knows feature levels up to 1; the cluster uses level {level}: start this node with the version of the others"
        )
    );
    assert_eq!(refuse(&mut state, &register(0)), MetadataError::NodeIdZero);
}

#[test]
fn registering_again_changes_nothing_and_keeps_the_mode() {
    let mut state = cluster();
    accept(&mut state, &set_mode(1, NodeMode::Maintenance));
    repeat(&mut state, &set_mode(1, NodeMode::Maintenance));
    let mut later = node(1);
    later.registered_at = TimestampMs(NOW.0 + 5);
    repeat(&mut state, &MetadataCommand::RegisterNode { cluster: cluster_id(), node: later.clone() });
    later.rack = None;
    let moved = state.apply(&MetadataCommand::RegisterNode { cluster: cluster_id(), node: later.clone() });
    assert_eq!(moved.delta.changes, [MetadataChange::NodeChanged(NodeId(1))]);
    let known = state.image().node(NodeId(1)).expect("registered");
    assert_eq!((known.registration(), known.mode), (later, NodeMode::Maintenance));
    let refused = refuse(&mut state, &set_mode(9, NodeMode::Draining));
    assert_eq!(refused, MetadataError::UnknownNode { node: NodeId(9) });
}

#[test]
fn a_node_returns_with_an_empty_disk_but_never_with_its_old_one() {
    let mut state = cluster();
    accept(&mut state, &set_mode(1, NodeMode::Draining));
    let applied = state.apply(&reborn(1, 1));
    assert_eq!(applied.delta.changes, [MetadataChange::NodeReborn(NodeId(1))]);
    repeat(&mut state, &reborn(1, 1));
    let known = state.image().node(NodeId(1)).expect("registered");
    assert_eq!((known.incarnation, known.mode), (Incarnation(257), NodeMode::Draining));
    accept(&mut state, &reborn(1, 2));
    for life in [0, 1] {
        let refused = refuse(&mut state, &reborn(1, life));
        assert!(matches!(refused, MetadataError::IncarnationRetired { .. }), "life {life}: {refused}");
        assert_eq!(refused.code(), ErrorCode::NodeRemoved);
    }
    assert_eq!(
        refuse(&mut state, &reborn(1, 1)).to_string(),
        "node 1 cannot rejoin with incarnation 0000000000000101: incarnation 0000000000000102 replaced it at \
         1970-01-01T00:16:40Z; start it with an empty data directory"
    );
}

#[test]
fn an_emptied_disk_does_not_change_the_initial_members_of_a_new_partition() {
    let mut state = cluster();
    accept(&mut state, &create_with(1, "a", vec![nodes(&[2, 1, 3])], &[]));
    let founders = [2, 1, 3].map(|id| (NodeId(id), node(id).incarnation));
    accept(&mut state, &reborn(1, 1));
    let restored = MetadataState::restore(&state.snapshot()).expect("its own snapshot");
    for state in [&state, &restored] {
        assert_eq!(record(state, partition(1, 0)).initial.expect("creating").to_vec(), founders);
    }
    accept(&mut state, &ready(1, 0..1));
    let mut state = MetadataState::restore(&state.snapshot()).expect("its own snapshot");
    assert_eq!(record(&state, partition(1, 0)).initial.expect("a late member needs them").to_vec(), founders);
    accept(&mut state, &register(4));
    accept(&mut state, &reassign(vec![to(partition(1, 0), &[2, 1, 3], &[2, 1, 4])]));
    let mut state = MetadataState::restore(&state.snapshot()).expect("its own snapshot");
    assert_eq!(record(&state, partition(1, 0)).initial.expect("a move costs no vote").to_vec(), founders);
    let moved = done(&state, partition(1, 0));
    accept(&mut state, &moved);
    assert_eq!(record(&state, partition(1, 0)).initial, None);
}

#[test]
fn an_emptied_or_removed_node_does_not_delay_the_cleanup_of_a_deleted_topic() {
    let mut state = cluster_of(4);
    accept(&mut state, &create_with(1, "a", vec![nodes(&[1])], &[]));
    accept(&mut state, &create_with(2, "b", vec![nodes(&[1, 4])], &[]));
    accept(&mut state, &delete(1));
    accept(&mut state, &delete(2));
    let emptied = state.apply(&reborn(1, 1)).delta.changes;
    let (gone, kept) = (topic_id(1), topic_id(2));
    let removed = MetadataChange::TopicDataRemoved { topic: kept, node: NodeId(1) };
    assert_eq!(
        emptied,
        [
            MetadataChange::NodeReborn(NodeId(1)),
            MetadataChange::TopicPurged(kept),
            removed,
            MetadataChange::TopicForgotten(gone)
        ]
    );
    let left = state.apply(&remove(4)).delta.changes;
    assert_eq!(left, [MetadataChange::NodeRemoved(NodeId(4)), MetadataChange::TopicForgotten(kept)]);
    assert_eq!(state.image().deleted_topics().count(), 0);
}

#[test]
fn a_node_is_removed_only_when_no_partition_names_it_and_the_refusal_says_which_do() {
    let mut state = cluster_of(4);
    accept(&mut state, &create_with(1, "orders", vec![nodes(&[1, 2]); 7], &[]));
    let refused = refuse(&mut state, &remove(1)).to_string();
    assert_eq!(
        refused,
        "node 1 holds replicas of 7 partitions (orders-0, orders-1, orders-2, orders-3, orders-4, …); drain it first"
    );
    accept(&mut state, &delete(1));
    accept(&mut state, &create_with(2, "b", vec![nodes(&[1, 2])], &[]));
    accept(&mut state, &ready(2, 0..1));
    accept(&mut state, &reassign(vec![to(partition(2, 0), &[1, 2], &[3, 2])]));
    let leaving = refuse(&mut state, &remove(1));
    assert!(matches!(leaving, MetadataError::NodeInUse { partitions: 1, .. }), "{leaving}");
    let settled = done(&state, partition(2, 0));
    accept(&mut state, &settled);
    accept(&mut state, &remove(1));
    assert!(state.image().node(NodeId(1)).is_none());
    repeat(&mut state, &remove(1));
}

#[test]
fn a_removed_node_comes_back_with_an_empty_disk_only_and_a_delayed_removal_does_not_hit_it() {
    let mut state = cluster_of(4);
    accept(&mut state, &set_mode(4, NodeMode::Draining));
    accept(&mut state, &remove(4));
    let refused = refuse(&mut state, &register(4));
    assert_eq!(refused.code(), ErrorCode::NodeRemoved);
    assert!(refused.to_string().contains("the node was removed at 1970-01-01T00:16:40Z"), "{refused}");
    accept(&mut state, &reborn(4, 1));
    assert_eq!(state.image().node(NodeId(4)).expect("registered").mode, NodeMode::Serving);
    repeat(&mut state, &remove(4));
    assert!(state.image().node(NodeId(4)).is_some());
    let (node, incarnation, counted_on) = (NodeId(4), Incarnation(5), Vec::new());
    let unseen = MetadataCommand::RemoveNode { node, incarnation, counted_on, at: NOW };
    assert!(matches!(refuse(&mut state, &unseen), MetadataError::OtherIncarnation { .. }));
}

#[test]
fn of_two_removals_that_count_on_each_others_vote_the_second_is_refused() {
    let mut state = cluster_of(3);
    // Each removal is safe on its own, because two of three voters would remain.
    let removal = remove_counting_on(2, &[1, 3]);
    assert_eq!(codec::decode_command(&removal.encode()), Ok(removal.clone()));
    accept(&mut state, &removal);
    let refused = refuse(&mut state, &remove_counting_on(3, &[1, 2]));
    assert_eq!(refused, MetadataError::VoterGone { node: NodeId(3), voter: NodeId(2) });
    // Node 3 has lost its disk, so its vote no longer counts toward the majority that must remain after the
    // removal of node 2.
    let mut state = cluster_of(3);
    accept(&mut state, &reborn(3, 1));
    refuse(&mut state, &remove_counting_on(2, &[1, 3]));
    accept(&mut state, &remove_counting_on(2, &[1]));
    repeat(&mut state, &remove_counting_on(2, &[1, 3]));
}

#[test]
fn the_memory_of_incarnations_is_bounded_and_forgets_the_oldest() {
    let mut state = cluster();
    let lives = RETIRED_INCARNATIONS_MAX as u64 + 1;
    for life in 1..=lives {
        accept(&mut state, &reborn(1, life));
    }
    let gone = state.image().retired();
    assert_eq!(gone.iter().len(), RETIRED_INCARNATIONS_MAX);
    let oldest = RetiredIncarnation { node: NodeId(1), incarnation: Incarnation(257), at: NOW };
    assert_eq!(gone.iter().next(), Some(&oldest));
    assert_eq!(MetadataState::restore(&state.snapshot()), Ok(state));
}

#[test]
fn the_feature_level_only_rises_to_levels_that_every_node_supports() {
    let mut state = MetadataState::default();
    let born = MetadataCommand::ClusterBorn { cluster: cluster_id(), feature_level: FeatureLevel(1), at: NOW };
    accept(&mut state, &born);
    for (id, level) in [(1, 2), (2, 1), (3, 1)] {
        let mut node = node(id);
        node.feature_level_newest = FeatureLevel(level);
        accept(&mut state, &MetadataCommand::RegisterNode { cluster: cluster_id(), node });
    }
    let raise = |level| MetadataCommand::RaiseFeatureLevel { level: FeatureLevel(level) };
    repeat(&mut state, &raise(1));
    let refused = refuse(&mut state, &raise(2)).to_string();
    assert_eq!(
        refused,
        "feature level 2 is not supported by node 2 (up to 1), node 3 (up to 1); upgrade or remove them first"
    );
    for command in [set_mode(1, NodeMode::Draining), remove(1), reborn(1, 1), reassign(vec![]), cancel(&[])] {
        let refused = refuse(&mut state, &command);
        assert!(matches!(refused, MetadataError::FeatureLevelTooLow { .. }), "{refused}");
    }
    accept(&mut state, &register(2));
    accept(&mut state, &register(3));
    let applied = state.apply(&raise(2));
    assert_eq!(applied.delta.changes, [MetadataChange::FeatureLevelRaised]);
    repeat(&mut state, &raise(2));
    assert!(matches!(refuse(&mut state, &raise(1)), MetadataError::FeatureLevelLowered { .. }));
    accept(&mut state, &set_mode(1, NodeMode::Draining));
}

#[test]
fn an_unsupported_level_is_fatal_only_when_the_cluster_reaches_it() {
    let mut state = cluster();
    let raise = MetadataCommand::RaiseFeatureLevel { level: FeatureLevel(FeatureLevel::NEWEST.0 + 1) };
    let refused = state.apply_encoded(&raise.encode());
    assert!(refused.is_ok(), "the nodes do not know it, so the cluster does not rise: {refused:?}");
    for id in 1..=3 {
        let mut node = node(id);
        node.feature_level_newest = FeatureLevel(FeatureLevel::NEWEST.0 + 1);
        accept(&mut state, &MetadataCommand::RegisterNode { cluster: cluster_id(), node });
    }
    let fatal = state.apply_encoded(&raise.encode()).expect_err("only a newer build can go on");
    assert_eq!(fatal, MetadataError::UnknownFeatureLevel { level: FeatureLevel(FeatureLevel::NEWEST.0 + 1) });
}

#[test]
fn a_logged_level_change_of_the_wrong_form_is_refused_by_every_build() {
    let mut state = cluster();
    for id in 1..=3 {
        let mut node = node(id);
        node.feature_level_newest = FeatureLevel(99);
        accept(&mut state, &MetadataCommand::RegisterNode { cluster: cluster_id(), node });
    }
    let before = state.clone();
    // Leaders running older builds accepted this command. It has version 1, and the feature level is in field
    // 11.
    for level in [4, 99] {
        let forged = [0x08, 1, 0x58, level];
        assert_eq!(state.check_encoded(&forged), Ok(()), "a node whose log holds it must start");
        let (response, delta) = state.apply_encoded(&forged).expect("applied as a refusal");
        let refusal = decode_response(&response).expect("a response").expect_err("refused");
        assert!(refusal.message.contains(&format!("feature level {level}")), "{refusal:?}");
        assert!(delta.changes.is_empty());
        assert_eq!(state, before);
    }
}

#[test]
fn commands_that_a_replica_could_not_apply_are_not_proposed() {
    let mut young = MetadataState::default();
    assert_eq!(young.image().check_proposal(&born()), Ok(()));
    accept(
        &mut young,
        &MetadataCommand::ClusterBorn { cluster: cluster_id(), feature_level: FeatureLevel(1), at: NOW },
    );
    accept(&mut young, &register(1));
    let state = cluster();
    let refused = |state: &MetadataState, command: &MetadataCommand| {
        state.image().check_proposal(command).expect_err("must not enter the log")
    };
    let too_low = |error: MetadataError| matches!(error, MetadataError::FeatureLevelTooLow { .. });
    assert!(too_low(refused(&young, &born())), "older nodes cannot read the level");
    assert!(too_low(refused(&young, &set_mode(1, NodeMode::Draining))), "nor a command of a later level");
    assert!(too_low(refused(&young, &create(1, "__groups", 1))), "and would take groups for records");
    assert_eq!(state.image().check_proposal(&create(1, "__groups", 1)), Ok(()));
    assert!(
        too_low(refused(&young, &create(1, "__highwater_delayed", 1))),
        "nobody would deliver its messages"
    );
    assert_eq!(state.image().check_proposal(&create(1, "__highwater_delayed", 1)), Ok(()));
    let other = refused(&state, &create(1, "__highwater_other", 1));
    assert!(matches!(other, MetadataError::ReservedTopicName { .. }), "{other}");
    let raise = MetadataCommand::RaiseFeatureLevel { level: FeatureLevel(FeatureLevel::NEWEST.0 + 1) };
    assert!(matches!(refused(&state, &raise), MetadataError::UnknownFeatureLevel { .. }));
    let recovery = Recovery { was: cluster_id(), node: NodeId(1), at: NOW };
    let recovered = MetadataCommand::ClusterRecovered { recovery, cluster: ClusterId(Uuid::from_u128(0xd1)) };
    assert!(matches!(refused(&state, &recovered), MetadataError::NotProposed { .. }));
    let mut talkative = node(1);
    talkative.rack = Some("r".repeat(NODE_TEXT_BYTES_MAX + 1));
    let register = MetadataCommand::RegisterNode { cluster: cluster_id(), node: talkative };
    assert!(matches!(refused(&state, &register), MetadataError::NotProposed { .. }));
}

#[test]
fn clients_cannot_change_the_clusters_own_topic() {
    let mut state = cluster();
    accept(&mut state, &create(1, "__groups", 1));
    accept(&mut state, &create(2, "orders", 1));
    let commands = |topic: u128| {
        let (partitions_before, placement) = (1, vec![vec![NodeId(1), NodeId(2)]]);
        let topic = topic_id(topic);
        [
            MetadataCommand::DeleteTopic { topic, at: NOW },
            MetadataCommand::AddPartitions { topic, partitions_before, placement },
            MetadataCommand::AlterTopicConfigs { topic, changes: Vec::new() },
        ]
    };
    for (own, clients) in commands(1).iter().zip(&commands(2)) {
        assert!(state.image().check_proposal(own).is_err(), "{own:?}");
        assert_eq!(state.image().check_proposal(clients), Ok(()));
    }
}

#[test]
fn a_recovered_cluster_has_a_new_id_and_remembers_the_old_one() {
    let mut state = cluster();
    let [after, other] = [0xd1, 0xd2].map(|id| ClusterId(Uuid::from_u128(id)));
    let recovery = Recovery { was: cluster_id(), node: NodeId(1), at: NOW };
    let recovered = MetadataCommand::ClusterRecovered { recovery, cluster: after };
    assert_eq!(state.apply(&recovered).delta.changes, [MetadataChange::ClusterRecovered]);
    repeat(&mut state, &recovered);
    let record = state.image().cluster().expect("born").clone();
    assert_eq!((record.id, record.recoveries), (after, vec![recovery]));
    let stale = MetadataCommand::ClusterRecovered { recovery, cluster: other };
    assert!(matches!(refuse(&mut state, &stale), MetadataError::OtherCluster { .. }));
    let old = MetadataCommand::RegisterNode { cluster: cluster_id(), node: node(4) };
    assert!(matches!(refuse(&mut state, &old), MetadataError::OtherCluster { .. }));
    let again = MetadataState::restore(&state.snapshot()).expect("its own");
    assert_eq!(again, state);
}
