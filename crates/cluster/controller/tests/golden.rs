//! Tests that data written by earlier builds can still be decoded and keeps its meaning.

use std::path::PathBuf;
use std::sync::Arc;

use highwater_access::{
    AccessRule, AccountChange, AccountEdit, AccountLimits, Authority, HashAlgorithm, Mechanism, Operation,
    PasswordChange, PasswordHash, Pattern, Permission, Permissions, Quota, QuotaEntity, QuotaKind,
    ResourceKind, RuleUser, ScramCredential, TopicPermissions,
};
use highwater_controller::{
    ConfigChange, FeatureLevel, MetadataCommand, MetadataState, MetadataVersion, MoveReason, NodeMode,
    NodeTrouble, Recovery, SettingsScope,
};
use highwater_routing::{
    Argument, Binding, ConnectionId, Destination, ExchangeKind, ExchangeProperties, NodeProcess, Overflow,
    Policy, PolicySettings, Queue, QueueOptions, QueueProperties, RoutingChange,
};
use highwater_types::{ClusterId, Incarnation, NodeId, PartitionIndex, ProcessEpoch, TimestampMs};
use uuid::Uuid;

use crate::support::*;

/// Command history that covers every command of feature level 1.
fn level_1() -> Vec<MetadataCommand> {
    let indexes = |range: std::ops::Range<u32>| range.map(PartitionIndex).collect();
    let mut moved = node(2);
    moved.rack = None;
    moved.addresses.insert("grpc".to_owned(), "[fd00::2]:7400".to_owned());
    moved.feature_level_newest = FeatureLevel(1);
    let mut commands =
        vec![MetadataCommand::ClusterBorn { cluster: cluster_id(), feature_level: FeatureLevel(1), at: NOW }];
    for id in 1..=3 {
        let mut node = node(id);
        node.feature_level_newest = FeatureLevel(1);
        commands.push(MetadataCommand::RegisterNode { cluster: cluster_id(), node });
    }
    let pair = |first, second| vec![NodeId(first), NodeId(second)];
    commands.extend([
        create_with(1, "orders", vec![pair(1, 2), pair(2, 3)], &[("retention.ms", "5000")]),
        MetadataCommand::PartitionsReady { topic: topic_id(1), partitions: indexes(0..1) },
        MetadataCommand::AddPartitions {
            topic: topic_id(1),
            partitions_before: 2,
            placement: vec![pair(3, 1)],
        },
        create_with(2, "__groups", vec![vec![NodeId(3)]], &[]),
        MetadataCommand::PartitionsReady { topic: topic_id(2), partitions: indexes(0..1) },
        MetadataCommand::AlterTopicConfigs {
            topic: topic_id(1),
            changes: vec![
                ConfigChange::Set { name: "segment.bytes".into(), value: "65536".into() },
                ConfigChange::Delete { name: "retention.ms".into() },
            ],
        },
        create(3, "gone", 4),
        delete(3),
        forget(3, 2, TimestampMs(NOW.0 + 600_000)),
        create(4, "forgotten", 1),
        delete(4),
        forget(4, 1, TimestampMs(NOW.0 + 600_000)),
        forget(4, 2, TimestampMs(NOW.0 + 600_000)),
        MetadataCommand::AllocateProducerIds { count: 1000 },
        MetadataCommand::RegisterNode { cluster: cluster_id(), node: moved },
    ]);
    commands
}

/// Command history that covers every command and record type added in feature level 2.
fn level_2() -> Vec<MetadataCommand> {
    let mut commands =
        vec![MetadataCommand::ClusterBorn { cluster: cluster_id(), feature_level: FeatureLevel(1), at: NOW }];
    commands.extend((1..=5).map(|id| {
        let mut node = node(id);
        node.feature_level_newest = FeatureLevel(2);
        MetadataCommand::RegisterNode { cluster: cluster_id(), node }
    }));
    let MetadataCommand::RegisterNode { cluster, node: mut emptied } = reborn(2, 1) else {
        unreachable!("a registration")
    };
    emptied.feature_level_newest = FeatureLevel(2);
    commands.extend([
        MetadataCommand::RaiseFeatureLevel { level: FeatureLevel(2) },
        create_with(1, "orders", vec![nodes(&[1, 2, 3]); 3], &[]),
        ready(1, 0..3),
        create_with(2, "new", vec![nodes(&[2, 3])], &[]),
        create(3, "gone", 1),
        delete(3),
        MetadataCommand::RegisterNode { cluster, node: emptied },
        set_mode(1, NodeMode::Draining),
        set_mode(3, NodeMode::Maintenance),
        remove(5),
    ]);
    // `ReassignmentDone` contains the metadata version in which the reassignment started. Each command
    // increments the version by one, so this version equals the position of the command that starts the
    // reassignment.
    let moves = vec![
        to(partition(1, 0), &[1, 2, 3], &[4, 2, 3]),
        to(partition(1, 1), &[1, 2, 3], &[2, 3, 4]),
        to(partition(1, 2), &[1, 2, 3], &[3, 2, 1]),
    ];
    let since = MetadataVersion(commands.len() as u64 + 1);
    commands.extend([
        MetadataCommand::ReassignPartitions {
            moves,
            replication_factors: [(topic_id(1), 3)].into(),
            at: TimestampMs(NOW.0 + 9),
        },
        MetadataCommand::ReassignmentDone { partition: partition(1, 0), replicas: nodes(&[4, 2, 3]), since },
        cancel(&[partition(1, 1)]),
    ]);
    commands
}

/// Creates a cluster of three nodes that all support the given feature level.
pub(crate) fn cluster_at(level: FeatureLevel) -> Vec<MetadataCommand> {
    let mut commands =
        vec![MetadataCommand::ClusterBorn { cluster: cluster_id(), feature_level: FeatureLevel(1), at: NOW }];
    commands.extend((1..=3).map(|id| {
        let mut node = node(id);
        node.feature_level_newest = level;
        MetadataCommand::RegisterNode { cluster: cluster_id(), node }
    }));
    commands.push(MetadataCommand::RaiseFeatureLevel { level });
    commands
}

fn routing(change: RoutingChange) -> MetadataCommand {
    let replicas = if matches!(change, RoutingChange::DeclareQueue(_)) { nodes(&[1, 2]) } else { Vec::new() };
    MetadataCommand::ChangeRouting { change, replicas, at: NOW }
}

/// Commands for users, access rules, quotas and certificates.
fn access_commands() -> [MetadataCommand; 6] {
    let rule = |user, host, permission, kind, pattern| AccessRule {
        user,
        host,
        operation: Operation::Read,
        permission,
        kind,
        pattern,
    };
    let ada = || RuleUser::Named("ada".to_owned());
    let (allow, deny) = (Permission::Allow, Permission::Deny);
    let removed = rule(RuleUser::Everyone, None, allow, ResourceKind::Topic, Pattern::Any);
    let add = vec![
        removed.clone(),
        rule(ada(), "10.0.0.1".parse().ok(), deny, ResourceKind::Topic, Pattern::Prefix("a".into())),
        rule(ada(), None, allow, ResourceKind::Group, Pattern::Literal("billing".into())),
    ];
    let credentials = Mechanism::ALL.map(|mechanism| ScramCredential::new(mechanism, "secret", [1; 16]));
    let quota = |kind, name: Option<&str>, change| MetadataCommand::ChangeQuota {
        entity: QuotaEntity { kind, name: name.map(str::to_owned) },
        change,
    };
    [
        MetadataCommand::SetUser { name: "ada".into(), credentials: credentials.to_vec() },
        MetadataCommand::ChangeAccessRules { add, remove: Vec::new() },
        MetadataCommand::ChangeAccessRules { add: Vec::new(), remove: vec![removed] },
        quota(QuotaKind::User, Some("ada"), Quota { produce: Some(10), consume: None }),
        quota(QuotaKind::ClientId, None, Quota { produce: None, consume: Some(20) }),
        MetadataCommand::RevokeCertificates { user: "ada".into(), issued_before: NOW, at: NOW },
    ]
}

/// Commands with every change to exchanges, queues and bindings up to feature level 10.
fn routing_commands() -> Vec<MetadataCommand> {
    let process = NodeProcess { node: NodeId(2), incarnation: Incarnation(7), epoch: ProcessEpoch(3) };
    let options = QueueOptions {
        message_ttl_ms: Some(1),
        expires_ms: Some(2),
        messages_max: Some(3),
        bytes_max: Some(4),
        overflow: Overflow::RejectPublishDeadLetter,
        dead_letter_exchange: Some("dead".into()),
        dead_letter_routing_key: Some("letters".into()),
        priority_max: Some(5),
        delivery_limit: Some(6),
        has_single_active_consumer: true,
        ..QueueOptions::default()
    };
    let queue = |id, name: &str, properties| Queue {
        host: "/".into(),
        name: name.into(),
        topic: topic_id(id),
        owns_topic: true,
        properties,
    };
    let jobs = queue(11, "jobs", QueueProperties { is_durable: true, options, ..QueueProperties::default() });
    let settings = QueueOptions { delivery_limit: Some(7), ..QueueOptions::default() };
    let exclusive_to = Some(ConnectionId { process, number: 9 });
    let own = QueueProperties { is_auto_delete: true, exclusive_to, ..QueueProperties::default() };
    let exchange = |name: &str, properties| RoutingChange::DeclareExchange { name: name.into(), properties };
    let headers = ExchangeProperties {
        is_auto_delete: true,
        is_internal: true,
        alternate: Some("amq.fanout".into()),
        ..ExchangeProperties::new(ExchangeKind::Headers)
    };
    let later = ExchangeProperties { is_delayed: true, ..ExchangeProperties::new(ExchangeKind::Direct) };
    let bind = |exchange: &str, destination| Binding {
        destination,
        exchange: exchange.into(),
        routing_key: "orders.#".into(),
        arguments: [
            ("x-match".to_owned(), Argument::text("any")),
            ("none".to_owned(), Argument::Void),
            ("size".to_owned(), Argument::Integer(-1)),
            ("weight".to_owned(), Argument::Float(1.5_f64.to_bits())),
            ("urgent".to_owned(), Argument::Boolean(true)),
            ("at".to_owned(), Argument::Timestamp(5)),
            ("parts".to_owned(), Argument::Encoded(vec![b'A', 0, 0, 0, 0])),
        ]
        .into(),
    };
    let to_jobs = || Destination::Queue("jobs".into());
    let after = Arc::new(jobs.altered(&settings));
    let changes = [
        exchange("by-headers", headers),
        exchange("later", later),
        exchange("gone", ExchangeProperties::new(ExchangeKind::Topic)),
        RoutingChange::DeclareQueue(jobs.clone()),
        RoutingChange::DeclareQueue(queue(12, "own", own)),
        RoutingChange::DeclareQueue(queue(13, "old", QueueProperties::default())),
        RoutingChange::AlterQueue { before: Arc::new(jobs), after },
        RoutingChange::Bind(bind("by-headers", to_jobs())),
        RoutingChange::Bind(bind("amq.topic", Destination::Exchange("by-headers".into()))),
        RoutingChange::Bind(bind("later", to_jobs())),
        RoutingChange::Unbind(bind("later", to_jobs())),
        RoutingChange::DeleteExchange { name: "gone".into(), if_unused: true },
        RoutingChange::DeleteQueue { name: "old".into(), topic: topic_id(13) },
        RoutingChange::DeleteExclusiveQueues { process, connection: Some(8) },
        RoutingChange::DeleteExclusiveQueues {
            process: NodeProcess { node: NodeId(1), ..process },
            connection: None,
        },
    ];
    changes.map(routing).into()
}

/// Command history that covers the commands and records added in feature levels 3 to 10.
fn level_10() -> Vec<MetadataCommand> {
    let set = |name: &str, value: &str| ConfigChange::Set { name: name.to_owned(), value: value.to_owned() };
    let alter = |scope, changes| MetadataCommand::AlterSettings { scope, changes };
    let timeout = "consumer.session.timeout.ms";
    let recovery = Recovery { was: cluster_id(), node: NodeId(1), at: TimestampMs(NOW.0 + 1) };
    let mut commands = cluster_at(FeatureLevel(10));
    commands.extend(access_commands());
    commands.extend(routing_commands());
    commands.extend([
        alter(SettingsScope::Group("billing".into()), vec![set(timeout, "20000")]),
        alter(SettingsScope::Cluster, vec![set("retention.ms", "5"), set("segment.ms", "6")]),
        alter(SettingsScope::Cluster, vec![ConfigChange::Delete { name: "segment.ms".into() }]),
        alter(SettingsScope::Node(NodeId(2)), vec![set("retention.ms", "7")]),
        MetadataCommand::ClusterRecovered { recovery, cluster: ClusterId(Uuid::from_u128(0xd1)) },
    ]);
    commands
}

/// Command history that covers the commands and records added in feature level 11.
fn level_11() -> Vec<MetadataCommand> {
    let settings = PolicySettings {
        message_ttl_ms: Some(1),
        messages_max: Some(2),
        bytes_max: Some(3),
        delivery_limit: Some(4),
        overflow: Some(Overflow::DropHead),
        dead_letter_exchange: Some("".into()),
        dead_letter_routing_key: Some("failed".into()),
        ..PolicySettings::default()
    };
    let set = |name: &str, priority, settings| {
        routing(RoutingChange::SetPolicy(Policy {
            name: name.into(),
            queues: "jobs.*".into(),
            priority,
            settings,
            rule: None,
        }))
    };
    let queue = Queue {
        host: "/".into(),
        name: "jobs.eu".into(),
        topic: topic_id(11),
        owns_topic: true,
        properties: QueueProperties::default(),
    };
    let mut commands = cluster_at(FeatureLevel(11));
    commands.extend([
        set("limits", -1, settings),
        set("empty", 0, PolicySettings::default()),
        routing(RoutingChange::DeclareQueue(queue)),
        routing(RoutingChange::DeletePolicy { name: "empty".into() }),
    ]);
    commands
}

/// Command history that covers the commands and records added in feature level 14.
fn level_14() -> Vec<MetadataCommand> {
    let mut commands = cluster_at(FeatureLevel(14));
    let incarnation = |id| node(id).incarnation;
    let moves = vec![to(partition(1, 0), &[1, 2], &[3, 2])];
    commands.extend([
        create(1, "orders", 3),
        ready(1, 0..3),
        MetadataCommand::PinPartitions { topic: topic_id(1), first: PartitionIndex(2), is_pinned: true },
        MetadataCommand::MoveReplicas {
            moves,
            replication_factors: [].into(),
            reason: MoveReason::Racks,
            at: NOW,
        },
        MetadataCommand::SetNodeTrouble {
            node: NodeId(1),
            incarnation: incarnation(1),
            trouble: Some(NodeTrouble::DiskFull),
        },
        MetadataCommand::AllowReplacement { node: NodeId(2), incarnation: incarnation(2) },
        create(2, "kept", 1),
        delete(2),
        create(3, "back", 1),
        delete(3),
        MetadataCommand::UndeleteTopic { topic: topic_id(3), name: "renamed".into() },
        create(4, "purged", 1),
        delete(4),
        purge(4),
    ]);
    commands
}

/// Command history that covers virtual hosts and accounts, which were added in feature level 19.
fn level_19() -> Vec<MetadataCommand> {
    let password = PasswordChange::Set(PasswordHash::new(HashAlgorithm::Sha512, "secret", [1; 4]).into());
    let permissions = Some(TopicPermissions::new("ada", &"shop".into(), "^{username}", ".*").unwrap());
    let edits = [
        AccountEdit::Put { password, tags: vec!["management".into()], is_named_admin: false },
        AccountEdit::SetLimits(AccountLimits { connections_max: Some(1), channels_max: Some(2) }),
        AccountEdit::SetPermissions { host: "shop".into(), permissions: Permissions::new("", "^a", "b").ok() },
        AccountEdit::SetTopicPermissions { host: "shop".into(), exchange: "amq.topic".into(), permissions },
    ];
    let changes = edits.map(|edit| AccountChange { user: "ada".into(), edit }).into();
    let accounts = MetadataCommand::ChangeAccounts { changes, by: Authority::Cluster };
    [cluster_at(FeatureLevel(19)), crate::hosts::every_change(), vec![accounts]].concat()
}

fn golden(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

/// Serializes commands for a golden file. Each command is preceded by its length, a little-endian `u32`.
fn joined(commands: &[MetadataCommand]) -> Vec<u8> {
    let mut out = Vec::new();
    for command in commands {
        let bytes = command.encode();
        out.extend_from_slice(&u32::try_from(bytes.len()).expect("small").to_le_bytes());
        out.extend_from_slice(&bytes);
    }
    out
}

/// Parses the commands in a golden file.
fn parted(mut bytes: &[u8]) -> Vec<MetadataCommand> {
    let mut out = Vec::new();
    while let Some((length, rest)) = bytes.split_first_chunk::<4>() {
        let (command, rest) = rest.split_at(u32::from_le_bytes(*length) as usize);
        out.push(MetadataCommand::decode(command).expect("a known command"));
        bytes = rest;
    }
    out
}

/// Compares a command history and the resulting state with their golden files. If
/// `HIGHWATER_WRITE_GOLDEN=<level>` is set, the files of that level are regenerated before the comparison. Do
/// this only if no release has used the level.
fn compare(level: &str, commands: &[MetadataCommand]) {
    let mut state = MetadataState::default();
    for command in commands {
        let result = state.apply(command).result;
        assert!(result.is_ok(), "{command:?}: {result:?}");
    }
    let (log, snapshot) = (golden(&format!("{level}/commands.bin")), golden(&format!("{level}/snapshot.bin")));
    if std::env::var("HIGHWATER_WRITE_GOLDEN").is_ok_and(|wanted| wanted == level) {
        std::fs::create_dir_all(golden(level)).expect("a directory");
        std::fs::write(&log, joined(commands)).expect("written");
        std::fs::write(&snapshot, state.snapshot()).expect("written");
    }
    let written = std::fs::read(log).expect("a golden file");
    assert_eq!(parted(&written), commands);
    assert_eq!(joined(commands), written, "commands of {level} are written as ever");
    let written = std::fs::read(snapshot).expect("a golden file");
    assert_eq!(MetadataState::restore(&written).as_ref(), Ok(&state));
    assert_eq!(state.snapshot(), written, "snapshots of {level} are written as ever");
}

#[test]
fn a_log_and_a_snapshot_of_level_1_are_read_and_written_unchanged() {
    compare("level-1", &level_1());
}

#[test]
fn a_log_and_a_snapshot_of_level_2_are_read_and_written_unchanged() {
    compare("level-2", &level_2());
}

#[test]
fn a_log_and_a_snapshot_of_level_10_are_read_and_written_unchanged() {
    compare("level-10", &level_10());
}

#[test]
fn a_log_and_a_snapshot_of_level_11_are_read_and_written_unchanged() {
    compare("level-11", &level_11());
}

#[test]
fn a_log_and_a_snapshot_of_level_14_are_read_and_written_unchanged() {
    compare("level-14", &level_14());
}

#[test]
fn a_log_and_a_snapshot_of_level_19_are_read_and_written_unchanged() {
    compare("level-19", &level_19());
}

#[test]
fn a_log_and_a_snapshot_of_level_20_are_read_and_written_unchanged() {
    compare("level-20", &crate::hosts::changing_policy(20, &["message-ttl=50", "message-ttl=5"]));
}

#[test]
fn a_log_and_a_snapshot_of_level_22_are_read_and_written_unchanged() {
    compare("level-22", &crate::hosts::level_22());
}

#[test]
fn a_cluster_rises_to_level_2_while_a_partition_is_being_created() {
    let mut state = MetadataState::default();
    for command in level_1() {
        accept(&mut state, &command);
    }
    for id in 1..=3 {
        let node = MetadataCommand::RegisterNode { cluster: cluster_id(), node: node(id) };
        accept(&mut state, &node);
    }
    accept(&mut state, &MetadataCommand::RaiseFeatureLevel { level: FeatureLevel(2) });
    let founders = record(&state, partition(1, 1)).initial.expect("it is being created");
    assert_eq!(founders.to_vec(), [2, 3].map(|id| (NodeId(id), node(id).incarnation)));
    assert_eq!(MetadataState::restore(&state.snapshot()), Ok(state));
}
