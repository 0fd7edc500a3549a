//! Tests how exchanges, queues and bindings are created, changed and deleted.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_routing::{
    Argument, Arguments, Binding, ConnectionId, DeletionEpoch, DeletionStep, Destination, ExchangeKind,
    ExchangeProperties, NodeProcess, Overflow, Policy, PolicySettings, Queue, QueueOptions, QueueProperties,
    Routing, RoutingChange, RoutingErrorKind,
};
use highwater_types::{Incarnation, NodeId, ProcessEpoch, TopicId};
use uuid::Uuid;

const PROCESS: NodeProcess =
    NodeProcess { node: NodeId(1), incarnation: Incarnation(7), epoch: ProcessEpoch(3) };

fn declare_exchange(name: &str, change: impl FnOnce(&mut ExchangeProperties)) -> RoutingChange {
    let mut properties = ExchangeProperties::new(ExchangeKind::Fanout);
    change(&mut properties);
    RoutingChange::DeclareExchange { name: name.into(), properties }
}

fn declare_queue(name: &str, change: impl FnOnce(&mut QueueProperties)) -> RoutingChange {
    let mut properties = QueueProperties::default();
    change(&mut properties);
    let topic = TopicId(Uuid::from_u128(1));
    RoutingChange::DeclareQueue(Queue {
        host: "/".into(),
        name: name.into(),
        topic,
        owns_topic: true,
        properties,
    })
}

fn exclusive(number: u64) -> impl FnOnce(&mut QueueProperties) {
    move |properties| properties.exclusive_to = Some(ConnectionId { process: PROCESS, number })
}

fn binding(exchange: &str, destination: Destination) -> Binding {
    Binding { destination, exchange: exchange.into(), routing_key: "k".into(), arguments: Arguments::new() }
}

fn to_queue(exchange: &str, queue: &str) -> Binding {
    binding(exchange, Destination::Queue(queue.into()))
}

fn to_exchange(exchange: &str, other: &str) -> Binding {
    binding(exchange, Destination::Exchange(other.into()))
}

fn delete_exchange(name: &str, if_unused: bool) -> RoutingChange {
    RoutingChange::DeleteExchange { name: name.into(), if_unused }
}

fn delete_queue(name: &str, topic: u128) -> RoutingChange {
    RoutingChange::DeleteQueue { name: name.into(), topic: TopicId(Uuid::from_u128(topic)) }
}

/// Applies changes that must be accepted. Checks that repeating a change has no effect.
fn accept(routing: &mut Routing, changes: impl IntoIterator<Item = RoutingChange>) {
    for change in changes {
        routing.change(&change).unwrap_or_else(|error| panic!("{change:?}: {error}"));
        let once = routing.clone();
        routing.change(&change).unwrap_or_else(|error| panic!("again: {change:?}: {error}"));
        assert_eq!(*routing, once, "a repeated change changes nothing");
    }
}

/// Applies a change that must be rejected. Returns the error message.
fn refuse(routing: &mut Routing, change: &RoutingChange, kind: RoutingErrorKind) -> String {
    let before = routing.clone();
    let error = routing.change(change).expect_err("rejected");
    assert_eq!(*routing, before, "a rejected change changes nothing");
    assert_eq!(error.kind(), kind, "{error}");
    error.to_string()
}

#[test]
fn a_declaration_with_other_properties_names_the_first_difference() {
    let mut routing = Routing::default();
    accept(&mut routing, [declare_exchange("x", |_| {}), declare_queue("q", |_| {})]);
    let other_kind = declare_exchange("x", |properties| properties.kind = ExchangeKind::Topic);
    assert_eq!(
        refuse(&mut routing, &other_kind, RoutingErrorKind::PreconditionFailed),
        "exchange 'x' has type=fanout, not topic; declare it with the same properties, or delete it first"
    );
    let options = QueueOptions { message_ttl_ms: Some(5), ..QueueOptions::default() };
    let other_ttl = declare_queue("q", |properties| properties.options = options);
    assert_eq!(
        refuse(&mut routing, &other_ttl, RoutingErrorKind::PreconditionFailed),
        "queue 'q' has x-message-ttl=none, not 5; declare it with the same properties, or delete it first"
    );
}

#[test]
fn a_queue_with_changed_settings_can_be_declared_as_before_and_as_it_is() {
    use RoutingErrorKind::{NotFound, PreconditionFailed};
    let alter = |before: &Arc<Queue>, settings: QueueOptions| RoutingChange::AlterQueue {
        before: before.clone(),
        after: Arc::new(before.altered(&settings)),
    };
    let declare = |ttl| declare_queue("q", move |properties| properties.options.message_ttl_ms = ttl);
    let with_ttl = QueueOptions { message_ttl_ms: Some(5), ..QueueOptions::default() };
    let mut routing = Routing::default();
    accept(&mut routing, [declare(None)]);
    let first = routing.queue("q").cloned().expect("declared");
    accept(&mut routing, [alter(&first, QueueOptions { priority_max: Some(3), ..with_ttl.clone() })]);
    let second = routing.queue("q").cloned().expect("it is still there");
    assert_eq!(second.properties.options, with_ttl, "a queue cannot get priorities later");
    accept(&mut routing, [declare(None), declare(Some(5))]);
    assert_eq!(
        refuse(&mut routing, &declare(Some(6)), PreconditionFailed),
        "queue 'q' has x-message-ttl=5, not 6; declare it with the same properties, or delete it first"
    );

    let limited = QueueOptions { delivery_limit: Some(1), ..QueueOptions::default() };
    assert_eq!(
        refuse(&mut routing, &alter(&first, limited.clone()), PreconditionFailed),
        "queue 'q' was changed at the same time; try again"
    );
    accept(&mut routing, [alter(&second, QueueOptions::default())]);
    assert_eq!(routing.queue("q"), Some(&first));
    accept(&mut routing, [delete_queue("q", 1)]);
    refuse(&mut routing, &alter(&first, limited), NotFound);
}

fn policy(name: &str, queues: &str, priority: i32, settings: PolicySettings) -> RoutingChange {
    RoutingChange::SetPolicy(Policy {
        name: name.into(),
        queues: queues.into(),
        priority,
        settings,
        rule: None,
    })
}

#[test]
fn the_policy_with_the_highest_priority_applies_to_present_and_future_queues_until_it_is_deleted() {
    let ttl = |ms| PolicySettings { message_ttl_ms: Some(ms), ..PolicySettings::default() };
    let ttls = |routing: &Routing| {
        let options = routing.queues().map(|queue| queue.properties.options.message_ttl_ms);
        options.collect::<Vec<_>>()
    };
    let mut routing = Routing::default();
    let declare = |name: &str| declare_queue(name, |_| {});
    accept(
        &mut routing,
        [declare("jobs.eu"), policy("a", "jobs.*", 1, ttl(5)), declare("jobs.us"), declare("logs")],
    );
    assert_eq!(ttls(&routing), [Some(5), Some(5), None]);
    accept(&mut routing, [policy("b", "jobs.eu", 1, ttl(6)), policy("c", "*", 0, ttl(7))]);
    assert_eq!(ttls(&routing), [Some(5), Some(5), Some(7)]);
    accept(&mut routing, [policy("b", "jobs.eu", 2, ttl(6))]);
    assert_eq!(ttls(&routing), [Some(6), Some(5), Some(7)]);
    // Clients need not know about policies.
    accept(&mut routing, [declare("jobs.eu")]);
    accept(&mut routing, ["a", "b", "c"].map(|name| RoutingChange::DeletePolicy { name: name.into() }));
    assert_eq!(ttls(&routing), [None; 3]);
    let nameless = refuse(&mut routing, &policy("", "*", 0, ttl(1)), RoutingErrorKind::PreconditionFailed);
    assert_eq!(nameless, "the policy name is empty; use 1 to 255 bytes");
}

#[test]
fn a_queue_keeps_its_own_settings_under_a_policy() {
    let settings = PolicySettings {
        message_ttl_ms: Some(5),
        messages_max: Some(10),
        overflow: Some(Overflow::RejectPublish),
        dead_letter_exchange: Some("".into()),
        dead_letter_routing_key: Some("failed".into()),
        ..PolicySettings::default()
    };
    let mut routing = Routing::default();
    let with_own = declare_queue("own", |properties| {
        properties.options = QueueOptions {
            message_ttl_ms: Some(3),
            messages_max: Some(20),
            dead_letter_exchange: Some("dead".into()),
            ..QueueOptions::default()
        };
    });
    let failed = declare_queue("failed", |_| {});
    accept(&mut routing, [with_own.clone(), failed, policy("all", "*", 0, settings)]);
    let options = |routing: &Routing, name| routing.queue(name).expect("declared").properties.options.clone();
    let expected = QueueOptions {
        message_ttl_ms: Some(3),
        messages_max: Some(10),
        overflow: Overflow::RejectPublish,
        dead_letter_exchange: Some("dead".into()),
        ..QueueOptions::default()
    };
    assert_eq!(options(&routing, "own"), expected);
    assert_eq!(options(&routing, "failed").dead_letter_exchange, None, "it would get its own dead letters");

    let before = Arc::new(routing.queue("own").expect("declared").without_policy());
    let after = Arc::new(before.altered(&QueueOptions { delivery_limit: Some(4), ..QueueOptions::default() }));
    accept(&mut routing, [RoutingChange::AlterQueue { before, after }]);
    let altered = options(&routing, "own");
    assert_eq!((altered.message_ttl_ms, altered.delivery_limit), (Some(5), Some(4)));
    // Clients need not know about the policy, whether or not they know about the change.
    let changed = declare_queue("own", |properties| properties.options.delivery_limit = Some(4));
    accept(&mut routing, [with_own, changed]);
    assert_eq!(altered.dead_letter_routing_key.as_deref(), Some("failed"));
    accept(&mut routing, [RoutingChange::DeletePolicy { name: "all".into() }]);
    assert_eq!(options(&routing, "own"), QueueOptions { delivery_limit: Some(4), ..QueueOptions::default() });
}

#[test]
fn reserved_names_and_exchanges_stay_as_they_are() {
    use RoutingErrorKind::AccessRefused;
    let mut routing = Routing::default();
    accept(&mut routing, [declare_exchange("amq.fanout", |_| {}), declare_queue("amq.gen-1", |_| {})]);
    for change in [
        declare_exchange("amq.mine", |_| {}),
        declare_queue("amq.mine", |_| {}),
        delete_exchange("amq.fanout", false),
        delete_exchange("", false),
        RoutingChange::Bind(to_queue("", "amq.gen-1")),
        RoutingChange::Unbind(to_queue("", "amq.gen-1")),
        RoutingChange::Bind(to_exchange("amq.fanout", "")),
    ] {
        refuse(&mut routing, &change, AccessRefused);
    }
}

#[test]
fn a_binding_needs_both_ends_and_valid_arguments() {
    use RoutingErrorKind::{NotFound, PreconditionFailed};
    let mut routing = Routing::default();
    accept(&mut routing, [declare_queue("q", |_| {})]);
    for missing in [to_queue("none", "q"), to_queue("amq.topic", "none"), to_exchange("amq.topic", "none")] {
        refuse(&mut routing, &RoutingChange::Bind(missing.clone()), NotFound);
        accept(&mut routing, [RoutingChange::Unbind(missing)]);
    }
    let with = |name: &str, value| Binding {
        arguments: [(name.to_owned(), value)].into(),
        ..to_queue("amq.headers", "q")
    };
    for arguments in [
        with("x-match", Argument::text("some")),
        with("x-match", Argument::Integer(1)),
        with("large", Argument::Bytes(vec![0; 2000])),
        Binding { routing_key: "k".repeat(256).into(), ..to_queue("amq.topic", "q") },
    ] {
        refuse(&mut routing, &RoutingChange::Bind(arguments), PreconditionFailed);
    }
}

#[test]
fn bindings_go_with_their_queue_and_auto_delete_exchanges_with_their_last_binding() {
    let mut routing = Routing::default();
    let auto_delete = |properties: &mut ExchangeProperties| properties.is_auto_delete = true;
    accept(
        &mut routing,
        [
            declare_exchange("first", auto_delete),
            declare_exchange("second", auto_delete),
            declare_exchange("stays", |_| {}),
            declare_queue("q", |_| {}),
            RoutingChange::Bind(to_queue("second", "q")),
            RoutingChange::Bind(to_exchange("first", "second")),
            RoutingChange::Bind(to_exchange("stays", "first")),
            RoutingChange::Bind(to_exchange("stays", "stays")),
        ],
    );
    refuse(&mut routing, &delete_exchange("stays", true), RoutingErrorKind::PreconditionFailed);
    accept(&mut routing, [delete_queue("q", 2)]);
    assert!(routing.queue("q").is_some(), "a queue that works on another topic stays");
    accept(&mut routing, [delete_queue("q", 1)]);
    assert!(routing.exchange("first").is_none() && routing.exchange("second").is_none());
    let left: Vec<_> = routing.bindings().map(|binding| (**binding).clone()).collect();
    assert_eq!(left, [to_exchange("stays", "stays")]);
    accept(&mut routing, [delete_exchange("stays", false)]);
    assert_eq!(routing, Routing::default());
}

#[test]
fn an_exclusive_queue_belongs_to_its_connection_and_goes_with_it() {
    let mut routing = Routing::default();
    accept(
        &mut routing,
        [
            declare_queue("a", exclusive(1)),
            declare_queue("b", exclusive(2)),
            declare_queue("c", exclusive(3)),
            declare_queue("shared", |_| {}),
        ],
    );
    for other in
        [declare_queue("a", exclusive(2)), declare_queue("a", |_| {}), declare_queue("shared", exclusive(1))]
    {
        refuse(&mut routing, &other, RoutingErrorKind::ResourceLocked);
    }
    let gone = |process, connection| RoutingChange::DeleteExclusiveQueues { process, connection };
    let deleted = routing.change(&gone(PROCESS, Some(1))).expect("accepted");
    assert_eq!(deleted.iter().map(|queue| &*queue.name).collect::<Vec<_>>(), ["a"]);
    accept(&mut routing, [gone(NodeProcess { epoch: ProcessEpoch(4), ..PROCESS }, None)]);
    assert_eq!(routing.queues().count(), 3, "another run of the node has other connections");
    accept(&mut routing, [gone(PROCESS, None)]);
    assert_eq!(routing.queues().map(|queue| &*queue.name).collect::<Vec<_>>(), ["shared"]);
}

#[test]
fn thousands_of_queues_come_and_go_without_changing_an_earlier_copy() {
    // 1,009 is a prime number, so the names arrive out of order.
    let names: Vec<String> = (0..3000).map(|number| format!("q{:04}", number * 1009 % 3000)).collect();
    let (mut routing, mut copies, mut existing) = (Routing::default(), Vec::new(), BTreeSet::new());
    for (step, name) in names.iter().chain(names.iter().rev().step_by(2)).chain(&names).enumerate() {
        let changes = match existing.insert(name.as_str()) {
            true => vec![declare_queue(name, |_| {}), RoutingChange::Bind(to_queue("amq.direct", name))],
            false => {
                existing.remove(name.as_str());
                vec![delete_queue(name, 1)]
            }
        };
        changes.iter().for_each(|change| drop(routing.change(change).expect("accepted")));
        if step % 500 == 499 {
            copies.push((routing.clone(), existing.clone()));
        }
    }
    for (copy, expected) in copies {
        assert!(copy.queues().map(|queue| &*queue.name).eq(expected.iter().copied()));
        let bindings = expected.iter().map(|name| to_queue("amq.direct", name));
        assert!(copy.bindings().map(|binding| Binding::clone(binding)).eq(bindings));
        assert!(names.iter().all(|name| copy.queue(name).is_some() == expected.contains(name.as_str())));
    }
}

#[test]
fn a_late_step_of_a_cancelled_deletion_does_not_act_on_the_next_one() {
    use DeletionStep::{Announce, Cancel, Delete};
    let step = |epoch, step| {
        let (topic, epoch) = (TopicId(Uuid::from_u128(1)), DeletionEpoch(epoch));
        RoutingChange::DeleteIfUnused { name: "q".into(), topic, epoch, step }
    };
    let mut routing = Routing::default();
    for (change, expected) in [
        (declare_queue("q", |it| it.is_auto_delete = true), Some(0)),
        (step(0, Delete), Some(0)),
        (step(0, Announce), Some(1)),
        (step(1, Cancel), Some(2)),
        (step(0, Announce), Some(2)),
        (step(2, Announce), Some(3)),
        (declare_queue("q", |it| it.is_auto_delete = true), Some(4)),
        (step(4, Announce), Some(5)),
        (step(3, Delete), Some(5)),
        (step(5, Delete), None),
    ] {
        routing.change(&change).unwrap();
        assert_eq!(routing.queue("q").map(|queue| queue.properties.deletion_epoch.0), expected, "{change:?}");
    }
}
