//! Tests the commands for virtual hosts, and which topics their queues and streams get.

use highwater_controller::{
    BackupChange, FeatureLevel, HostStep, MetadataCommand, MetadataDelta, MetadataState, TopicRecord,
};
use highwater_routing::{
    ApplyTo, Argument, Arguments, Binding, Delays, DeletionEpoch, DeletionStep, Destination,
    ExchangeProperties, HostChange, HostId, HostSettings, Policy, PolicyKind, PolicySettings, Queue,
    QueueProperties, QueueType, RoutingChange,
};
use highwater_types::TimestampMs;
use highwater_types::limits::POLICIES_MAX_IN_UPGRADE;

use crate::golden::cluster_at;
use crate::support::*;

/// Parses `name=value name=value`.
fn arguments(text: &str) -> Arguments {
    let value = |text: &str| text.parse().map_or_else(|_| Argument::text(text), Argument::Integer);
    text.split(' ')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, text)| (name.to_owned(), value(text)))
        .collect()
}

fn steps(changes: &[HostChange]) -> Vec<HostStep> {
    let replicas = |change: &HostChange| match change {
        HostChange::Routing { change: RoutingChange::DeclareQueue(_), .. } => nodes(&[1, 2]),
        _ => Vec::new(),
    };
    changes.iter().map(|change| HostStep { change: change.clone(), replicas: replicas(change) }).collect()
}

fn command(changes: &[HostChange]) -> MetadataCommand {
    MetadataCommand::ChangeHosts { steps: steps(changes), at: NOW }
}

fn host(name: &str) -> HostChange {
    HostChange::Set { name: name.into(), settings: HostSettings::default() }
}

fn within(host: &str, change: RoutingChange) -> HostChange {
    HostChange::Routing { host: host.into(), change }
}

fn declare(host: &str, id: u128, name: &str, properties: QueueProperties) -> HostChange {
    within(
        host,
        RoutingChange::DeclareQueue(Queue { topic: topic_id(id), ..Queue::new(host.into(), name, properties) }),
    )
}

fn queue(host: &str, id: u128, name: &str, given: &str) -> HostChange {
    let durable = QueueProperties { is_durable: true, ..QueueProperties::default() };
    declare(host, id, name, durable.with_arguments(arguments(given), None).unwrap())
}

fn imported(id: u128, name: &str) -> HostChange {
    declare("/", id, name, QueueProperties { never_adopts: true, ..QueueProperties::default() })
}

fn policy(host: &str, kind: PolicyKind, definition: &str) -> HostChange {
    let policy = Policy::parse(kind, "all", r"^(?!amq\.)", ApplyTo::All, 1, arguments(definition));
    within(host, RoutingChange::SetPolicy(policy.unwrap()))
}

fn bind(host: &str, exchange: &str, queue: &str) -> HostChange {
    within(
        host,
        RoutingChange::Bind(Binding {
            destination: Destination::Queue(queue.into()),
            exchange: exchange.into(),
            routing_key: "1".into(),
            arguments: Arguments::new(),
        }),
    )
}

/// Also checks the delta and the snapshot, and that a retry changes nothing.
fn commit(state: &mut MetadataState, changes: &[HostChange]) {
    let (before, command) = (state.image().clone(), command(changes));
    let applied = state.apply(&MetadataCommand::decode(&command.encode()).unwrap());
    applied.result.unwrap();
    assert_eq!(applied.delta, MetadataDelta::between(&before, state.image()));
    assert_eq!(MetadataState::restore(&state.snapshot()).as_ref(), Ok(&*state));
    repeat(state, &command);
}

fn assert_refused(state: &mut MetadataState, changes: &[HostChange], cause: &str) {
    let error = refuse(state, &command(changes)).to_string();
    assert!(error.contains(cause), "{error}");
}

fn topic(state: &MetadataState, id: u128) -> &TopicRecord {
    state.image().topic(topic_id(id)).unwrap()
}

/// Command history that covers every field of hosts, for the golden files.
pub(crate) fn every_change() -> Vec<MetadataCommand> {
    let settings = HostSettings {
        description: "The shop".into(),
        tags: vec!["eu".into()],
        default_queue_type: Some(QueueType::Quorum),
        is_protected: true,
        queues_max: Some(1),
        connections_max: Some(2),
    };
    let properties = ExchangeProperties::parse("x-consistent-hash", arguments("hash-header=user")).unwrap();
    let parameter = |name: &str, value: Option<&str>| HostChange::SetGlobalParameter {
        name: name.into(),
        value: value.map(Into::into),
    };
    let changes = [
        host("gone"),
        host("shop"),
        host("newest"),
        HostChange::Delete { name: "gone".into(), id: HostId(1) },
        HostChange::Delete { name: "newest".into(), id: HostId(3) },
        queue("shop", 2, "jobs", "x-queue-type=quorum x-order-by=header:user x-consumer-timeout=5 own=1"),
        queue("shop", 3, "log", "x-queue-type=stream x-max-age=1M x-stream-max-segment-size-bytes=9000"),
        queue("shop", 4, "view", "x-queue-type=stream x-topic=orders x-partition=1"),
        imported(5, "orders"),
        within("shop", RoutingChange::DeclareExchange { name: "spread".into(), properties }),
        bind("shop", "spread", "jobs"),
        policy("shop", PolicyKind::Regular, "expires=7 alternate-exchange=rest"),
        policy("/", PolicyKind::Operator, "max-length=8"),
        within("shop", RoutingChange::DeleteOperatorPolicy { name: "all".into() }),
        HostChange::Set { name: "shop".into(), settings: settings.clone() },
        HostChange::Set { name: "/".into(), settings },
        parameter("kept", Some("[1]")),
        parameter("gone", None),
    ];
    vec![create(1, "orders", 2), command(&changes)]
}

#[test]
fn queues_of_hosts_and_imports_neither_adopt_a_topic_nor_take_its_name() {
    let mut state = cluster();
    accept(&mut state, &create(1, "orders", 1));
    accept(&mut state, &create(2, "_queue.-va-2eb.bait", 1));
    commit(&mut state, &[host("a"), host("a.b"), imported(3, "orders"), imported(4, "free")]);
    commit(
        &mut state,
        &[
            queue("a", 5, "b.c", ""),
            queue("a.b", 6, "c", ""),
            queue("a.b", 7, "bait", ""),
            queue("/", 8, "_queue.-va.b.c", ""),
        ],
    );
    let unique = format!("_queue.-va-2eb.--{}", topic_id(7));
    assert_eq!(
        [3, 4, 5, 6, 7].map(|id| topic(&state, id).name.as_str()),
        ["_queue.-v-2f.orders", "_queue.-v-2f.free", "_queue.-va.b.c", "_queue.-va-2eb.c", &unique]
    );
    assert!(state.image().hosts().queues().all(|queue| queue.owns_topic));
    let reader = queue("a.b", 9, "view", "x-queue-type=stream x-topic=_queue.-va.b.c");
    assert_refused(&mut state, &[reader], "not in this virtual host");
}

#[test]
fn a_host_is_deleted_with_its_topics_and_a_late_retry_spares_its_successor() {
    let mut state = cluster();
    commit(&mut state, &[host("a"), queue("a", 1, "jobs", ""), queue("/", 2, "jobs", "")]);
    let deletion = [HostChange::Delete { name: "a".into(), id: HostId(1) }];
    commit(&mut state, &deletion);
    assert_eq!(state.image().topics().map(|topic| topic.id).collect::<Vec<_>>(), [topic_id(2)]);
    assert_refused(&mut state, &[queue("a", 3, "jobs", "")], "no virtual host 'a'");
    commit(&mut state, &[host("a")]);
    repeat(&mut state, &command(&deletion));
    assert_refused(&mut state, &[HostChange::Delete { name: "/".into(), id: HostId(0) }], "always exists");
}

#[test]
fn a_batch_beyond_the_queue_limit_changes_nothing_and_a_dry_run_names_each_cause() {
    let mut state = cluster();
    let settings = HostSettings { queues_max: Some(1), ..HostSettings::default() };
    let changes = [
        HostChange::Set { name: "a".into(), settings },
        queue("a", 1, "first", ""),
        queue("a", 2, "second", ""),
        bind("a", "amq.direct", "first"),
        bind("a", "amq.direct", "second"),
    ];
    assert_refused(&mut state, &changes, "queue limit in vhost 'a' (1) is reached");
    let rejected = state.image().rejected_steps(&steps(&changes));
    assert_eq!(rejected.iter().map(|(at, _)| *at).collect::<Vec<_>>(), [2, 4]);
    commit(&mut state, &changes[..2]);
}

#[test]
fn retention_follows_a_streams_policy_but_never_reaches_an_adopted_topic() {
    let mut state = cluster();
    accept(&mut state, &create(1, "orders", 1));
    assert_refused(
        &mut state,
        &[queue("/", 2, "orders", "x-queue-type=stream x-max-age=1s")],
        "existing topic",
    );
    commit(
        &mut state,
        &[
            queue("/", 2, "orders", "x-queue-type=stream"),
            queue("/", 3, "log", "x-queue-type=stream x-max-age=2s"),
        ],
    );
    let retention = |state: &MetadataState| {
        ["retention.ms", "retention.bytes"].map(|name| topic(state, 3).overrides[name].clone())
    };
    commit(&mut state, &[policy("/", PolicyKind::Regular, "max-age=1m max-length-bytes=900")]);
    assert_eq!(retention(&state), ["60000", "900"]);
    assert!(topic(&state, 1).overrides.is_empty());
    commit(&mut state, &[within("/", RoutingChange::DeletePolicy { name: "all".into() })]);
    assert_eq!(retention(&state), ["2000", "-1"]);
}

#[test]
fn read_only_streams_share_a_topic_take_no_messages_and_end_with_it() {
    let mut state = cluster();
    accept(&mut state, &create(1, "orders", 2));
    let view = |host, partition: u32| {
        queue(host, 2, "view", &format!("x-queue-type=stream x-topic=orders x-partition={partition}"))
    };
    assert_refused(&mut state, &[view("/", 2)], "partitions 0 to 1");
    commit(&mut state, &[host("a"), view("/", 0), view("a", 1)]);
    assert_refused(&mut state, &[bind("a", "amq.fanout", "view")], "only reads");
    assert!(state.image().hosts().find(&"a".into()).unwrap().routing.route("", ["view"], &|_| None).is_err());
    accept(&mut state, &delete(1));
    commit(&mut state, &[queue("/", 3, "orders", ""), view("/", 0)]);
    commit(
        &mut state,
        &[within("/", RoutingChange::DeleteQueue { name: "orders".into(), topic: topic_id(3) })],
    );
    assert_eq!(state.image().hosts().queues().count(), 0);
}

#[test]
fn the_default_delivery_limit_yields_to_a_policy_and_needs_a_dead_letter_exchange() {
    let mut state = cluster();
    commit(
        &mut state,
        &[
            policy("/", PolicyKind::Regular, "dead-letter-exchange=dead"),
            queue("/", 1, "own", "x-queue-type=quorum x-dead-letter-exchange=dead"),
            queue("/", 2, "plain", "x-queue-type=quorum"),
        ],
    );
    for (definition, expected) in [
        ("max-length=1", [Some(20), None]),
        ("dead-letter-exchange=dead", [Some(20); 2]),
        ("delivery-limit=900", [Some(900); 2]),
        ("delivery-limit=-1 dead-letter-exchange=dead", [None; 2]),
    ] {
        commit(&mut state, &[policy("/", PolicyKind::Regular, definition)]);
        let limits = state.image().hosts().queues().map(|queue| queue.properties.options.delivery_limit);
        assert_eq!(limits.collect::<Vec<_>>(), expected, "{definition}");
    }
}

#[test]
fn during_an_upgrade_only_what_older_nodes_accept_is_accepted() {
    let mut state = MetadataState::default();
    for command in cluster_at(FeatureLevel(18)) {
        accept(&mut state, &command);
    }
    let mut is_accepted =
        |change| state.apply(&state.image().command_for(steps(&[change]), NOW)).result.is_ok();
    for change in [
        host("a"),
        imported(1, "jobs"),
        queue("/", 1, "log", "x-queue-type=stream"),
        policy("/", PolicyKind::Regular, "expires=1"),
    ] {
        assert!(!is_accepted(change));
    }
    for number in 0..=POLICIES_MAX_IN_UPGRADE {
        let policy = Policy {
            name: number.to_string().into(),
            queues: "*".into(),
            priority: 0,
            settings: PolicySettings::default(),
            rule: None,
        };
        assert_eq!(
            is_accepted(within("/", RoutingChange::SetPolicy(policy))),
            number < POLICIES_MAX_IN_UPGRADE
        );
    }
}

/// A queue whose policy gets these definitions at the times 1, 2 and so on.
pub(crate) fn changing_policy(level: u32, definitions: &[&str]) -> Vec<MetadataCommand> {
    let mut commands = cluster_at(FeatureLevel(level));
    commands.push(command(&[queue("/", 1, "jobs", "x-message-ttl=900")]));
    commands.extend((1..).zip(definitions).map(|(at, definition)| MetadataCommand::ChangeHosts {
        steps: steps(&[policy("/", PolicyKind::Regular, definition)]),
        at: TimestampMs(at),
    }));
    commands
}

#[test]
fn a_message_keeps_the_time_to_live_of_its_arrival_once_all_nodes_can_remember_it() {
    let ttls_by_arrival = |level, definitions: &[&str]| {
        let mut state = MetadataState::default();
        changing_policy(level, definitions).iter().for_each(|command| _ = state.apply(command).result.unwrap());
        let restored = MetadataState::restore(&state.snapshot()).unwrap();
        let queue = restored.image().hosts().queue_of_topic(topic_id(1)).unwrap();
        assert!(queue.properties.earlier_ttls.len() <= 16);
        let arrivals = (1..).map(TimestampMs).take(definitions.len() + 1);
        arrivals.map(|arrival| queue.message_ttl_ms_at(arrival).unwrap()).collect::<Vec<_>>()
    };
    let definitions = ["message-ttl=50", "message-ttl=70", "max-length=1", "message-ttl=5"];
    assert_eq!(ttls_by_arrival(20, &definitions), [900, 50, 70, 900, 5]);
    assert_eq!(ttls_by_arrival(19, &definitions), [5; 5]);

    let often = ttls_by_arrival(20, &["message-ttl=50", "message-ttl=5"].repeat(20));
    assert_eq!(often[..25], [900; 25], "forgotten periods let nothing expire early");
    assert_eq!(often[25..], [50, 5].repeat(8));
}

fn update(after: HostSettings) -> HostChange {
    HostChange::Update { name: "shop".into(), before: HostSettings::default(), after }
}

fn deletion_step(name: &str, id: u128, epoch: u64, step: DeletionStep) -> HostChange {
    let (name, topic, epoch) = (name.into(), topic_id(id), DeletionEpoch(epoch));
    within("shop", RoutingChange::DeleteIfUnused { name, topic, epoch, step })
}

/// Covers what feature level 22 has added. It ends with the deleted queue `jobs`, and an announced deletion of `idle`.
pub(crate) fn level_22() -> Vec<MetadataCommand> {
    let delays = Delays { until: TimestampMs(9), purged_at: TimestampMs(5) };
    let changes = [
        update(HostSettings { is_protected: true, ..HostSettings::default() }),
        update(HostSettings { queues_max: Some(5), ..HostSettings::default() }),
        queue("shop", 1, "jobs", "x-message-ttl=900"),
        bind("shop", "amq.direct", "jobs"),
        within("shop", RoutingChange::NoteDelays { name: "jobs".into(), topic: topic_id(1), delays }),
        queue("shop", 2, "idle", ""),
        deletion_step("idle", 2, 0, DeletionStep::AnnounceIfEmpty),
    ];
    let mut commands = cluster_at(FeatureLevel(22));
    commands.extend([
        command(&changes),
        with_default_factor(create_with(3, "orders", vec![nodes(&[1])], &[])),
        MetadataCommand::ChangeBackup(BackupChange::NoteErasure(topic_id(3))),
        delete(1),
    ]);
    commands
}

fn at_level_22() -> MetadataState {
    let mut state = MetadataState::default();
    level_22().iter().for_each(|command| _ = accept(&mut state, command));
    state
}

#[test]
fn changes_of_a_host_that_start_from_the_same_settings_all_take_effect() {
    let state = at_level_22();
    let settings = &state.image().hosts().get(&"shop".into()).unwrap().settings;
    assert_eq!((settings.is_protected, settings.queues_max), (true, Some(5)));
}

#[test]
fn a_queue_returns_with_its_topic_its_settings_and_its_bindings() {
    let mut state = at_level_22();
    let name = state.image().deleted_topic(topic_id(1)).unwrap().name.to_string();
    accept(&mut state, &MetadataCommand::UndeleteTopic { topic: topic_id(1), name });
    let routing = &state.image().hosts().get(&"shop".into()).unwrap().routing;
    assert_eq!(routing.queue("jobs").unwrap().properties.options.message_ttl_ms, Some(900));
    assert_eq!(routing.bindings_to(Destination::Queue("jobs".into())).count(), 1);
    assert_eq!(MetadataState::restore(&state.snapshot()), Ok(state));
}

#[test]
fn a_deletion_on_request_has_no_effect_once_it_is_cancelled() {
    for is_cancelled in [true, false] {
        let mut state = at_level_22();
        if is_cancelled {
            commit(&mut state, &[deletion_step("idle", 2, 1, DeletionStep::Cancel)]);
        }
        commit(&mut state, &[deletion_step("idle", 2, 1, DeletionStep::DeleteOnRequest)]);
        assert_eq!(state.image().hosts().queue(&"shop".into(), "idle").is_some(), is_cancelled);
    }
}
