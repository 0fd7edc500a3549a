//! Tests the metadata command and the snapshots for the settings of groups and nodes.

use std::time::Duration;

use highwater_controller::{
    ConfigChange, FeatureLevel, MetadataChange, MetadataCommand, MetadataDelta, MetadataError, MetadataState,
    SettingsScope,
};
use highwater_routing::{Queue, QueueProperties, RoutingChange};
use highwater_types::dynamic_settings::CONSUMER_SESSION_TIMEOUT;
use highwater_types::{ConfigError, NodeId, TopicConfig};

use crate::support::*;

fn alter(scope: SettingsScope, changes: &[(&str, Option<&str>)]) -> MetadataCommand {
    let change = |(name, value): &(&str, Option<&str>)| match value {
        Some(value) => ConfigChange::Set { name: (*name).to_owned(), value: (*value).to_owned() },
        None => ConfigChange::Delete { name: (*name).to_owned() },
    };
    MetadataCommand::AlterSettings { scope, changes: changes.iter().map(change).collect() }
}

fn group(name: &str) -> SettingsScope {
    SettingsScope::Group(name.to_owned())
}

fn config_on(state: &MetadataState, node: u64, topic: u128) -> TopicConfig {
    state.image().topic_on(NodeId(node), topic_id(topic)).unwrap().config.clone()
}

#[test]
fn changed_settings_survive_commands_and_snapshots() {
    let mut state = cluster();
    for command in [
        alter(group("billing"), &[("consumer.session.timeout.ms", Some(" 20000"))]),
        alter(SettingsScope::Cluster, &[("retention.ms", Some("5")), ("background.threads", Some("9"))]),
        alter(SettingsScope::Node(NodeId(2)), &[("retention.ms", Some("6"))]),
    ] {
        assert_eq!(command.feature_level(), FeatureLevel::DYNAMIC_SETTINGS);
        assert_eq!(MetadataCommand::decode(&command.encode()).unwrap(), command);
        let before = state.clone();
        let delta = state.apply(&command).delta;
        assert_eq!(delta.changes, [MetadataChange::SettingsChanged]);
        assert_eq!(MetadataDelta::between(before.image(), state.image()), delta);
        repeat(&mut state, &command);
    }
    assert_eq!(MetadataState::restore(&state.snapshot()), Ok(state.clone()));
    let settings = state.image().settings();
    let timeout = settings.duration_of_group("billing", CONSUMER_SESSION_TIMEOUT);
    assert_eq!(timeout, Some(Duration::from_secs(20)));
    assert_eq!(settings.duration_of_group("shipping", CONSUMER_SESSION_TIMEOUT), None);
    assert_eq!(settings.defaults_on(Some(NodeId(2))).effective(), overrides(&[("retention.ms", "6")]));

    accept(&mut state, &alter(group("billing"), &[("consumer.session.timeout.ms", None)]));
    accept(&mut state, &remove(2));
    let left: Vec<_> = state.image().settings().iter().map(|(scope, _)| scope.clone()).collect();
    assert_eq!(left, [SettingsScope::Cluster], "a node's settings are deleted with it");
    assert_eq!(MetadataState::restore(&state.snapshot()), Ok(state));
}

#[test]
fn a_topic_uses_the_default_of_its_node_then_of_the_cluster_unless_it_has_a_value_of_its_own() {
    let mut state = cluster();
    accept(&mut state, &create_with(1, "orders", vec![nodes(&[1, 2, 3])], &[("segment.ms", "7")]));
    accept(&mut state, &create(2, "__groups", 1));
    let changes = [("retention.ms", Some("5")), ("segment.ms", Some("5"))];
    accept(&mut state, &alter(SettingsScope::Cluster, &changes));
    accept(&mut state, &alter(SettingsScope::Node(NodeId(2)), &[("retention.ms", Some("6"))]));
    for (node, topic, retention_ms, segment_ms) in
        [(1, 1, 5, 7), (2, 1, 6, 7), (2, 2, 604_800_000, 604_800_000)]
    {
        let config = config_on(&state, node, topic);
        assert_eq!(
            (config.retention_ms, config.segment_ms),
            (Some(retention_ms), segment_ms),
            "{node} {topic}"
        );
    }
    accept(&mut state, &alter(SettingsScope::Cluster, &[("retention.ms", None), ("segment.ms", None)]));
    assert_eq!(config_on(&state, 1, 1).retention_ms, Some(604_800_000));
}

#[test]
fn a_default_for_in_sync_replicas_must_be_possible_for_every_topic() {
    let mut state = cluster();
    let two = alter(SettingsScope::Cluster, &[("min.insync.replicas", Some("2"))]);
    accept(&mut state, &create_with(1, "single", vec![nodes(&[1])], &[]));
    let refused = refuse(&mut state, &two);
    assert!(matches!(&refused, MetadataError::UnfitDefault { topic, .. } if topic.as_str() == "single"));
    accept(&mut state, &delete(1));
    accept(&mut state, &two);
    accept(&mut state, &create_with(2, "triple", vec![nodes(&[1, 2, 3])], &[]));
    let refused = refuse(&mut state, &create_with(3, "single", vec![nodes(&[1])], &[]));
    let expected = ConfigError::BeyondMajority { requested: 2, majority: 1, replication_factor: 1 };
    assert_eq!(refused, MetadataError::Config(expected));
    accept(&mut state, &create_with(3, "single", vec![nodes(&[1])], &[("min.insync.replicas", "1")]));

    // The topics of queues keep the built-in default.
    let properties = QueueProperties::default();
    let queue =
        Queue { host: "/".into(), name: "jobs".into(), topic: topic_id(4), owns_topic: true, properties };
    let (change, replicas) = (RoutingChange::DeclareQueue(queue), nodes(&[1]));
    accept(&mut state, &MetadataCommand::ChangeRouting { change, replicas, at: NOW });
    assert_eq!(config_on(&state, 1, 4).min_insync_replicas, 1);
    accept(&mut state, &alter(SettingsScope::Cluster, &[("min.insync.replicas", None)]));
    accept(&mut state, &two);
}

#[test]
fn invalid_settings_change_nothing() {
    let mut state = cluster();
    let timeout = "consumer.session.timeout.ms";
    for (scope, changes) in [
        (group("a"), vec![("retention.ms", Some("5"))]),
        (group("a"), vec![(timeout, Some("soon"))]),
        (group("a"), vec![(timeout, Some("500")), (timeout, None)]),
        (group(""), vec![(timeout, Some("500"))]),
        (group(&"x".repeat(250)), vec![(timeout, Some("500"))]),
        (SettingsScope::Cluster, vec![(timeout, Some("500"))]),
        (SettingsScope::Cluster, vec![("durability", Some("memory"))]),
        (SettingsScope::Node(NodeId(1)), vec![("min.insync.replicas", Some("1"))]),
        (SettingsScope::Node(NodeId(9)), vec![("retention.ms", Some("5"))]),
    ] {
        refuse(&mut state, &alter(scope, &changes));
    }
}
