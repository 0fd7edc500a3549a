//! Tests the metadata commands for exchanges, queues and bindings, and their effect on the topics of queues.

use std::sync::Arc;

use highwater_controller::{FeatureLevel, MetadataCommand, MetadataError, MetadataState, TopicRecord};
use highwater_routing::{
    Argument, Binding, ConnectionId, Destination, ExchangeKind, ExchangeProperties, NodeProcess, Overflow,
    Queue, QueueOptions, QueueProperties, RoutingChange,
};
use highwater_types::{ErrorCode, Incarnation, NodeId, ProcessEpoch, TimestampMs};

use crate::support::*;

const PROCESS: NodeProcess =
    NodeProcess { node: NodeId(1), incarnation: Incarnation(256), epoch: ProcessEpoch(3) };

fn change(change: RoutingChange) -> MetadataCommand {
    MetadataCommand::ChangeRouting { change, replicas: Vec::new(), at: NOW }
}

/// Returns the command that declares a queue. Topic `id` is created for the queue unless a topic with the
/// queue's name exists.
fn declare_with(id: u128, name: &str, properties: QueueProperties) -> MetadataCommand {
    let queue =
        Queue { host: "/".into(), name: name.into(), topic: topic_id(id), owns_topic: false, properties };
    MetadataCommand::ChangeRouting {
        change: RoutingChange::DeclareQueue(queue),
        replicas: nodes(&[1, 2]),
        at: NOW,
    }
}

fn declare(id: u128, name: &str) -> MetadataCommand {
    declare_with(id, name, QueueProperties::default())
}

fn delete_queue(id: u128, name: &str) -> MetadataCommand {
    change(RoutingChange::DeleteQueue { name: name.into(), topic: topic_id(id) })
}

fn bind(exchange: &str, queue: &str) -> Binding {
    Binding {
        destination: Destination::Queue(queue.into()),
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
    }
}

fn topic_of<'a>(state: &'a MetadataState, queue: &str) -> &'a TopicRecord {
    let queue = state.image().hosts().queue(&"/".into(), queue).expect("a known queue");
    state.image().topic(queue.topic).expect("a queue has a topic")
}

#[test]
fn every_change_survives_logs_and_snapshots() {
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
    let owner = ConnectionId { process: PROCESS, number: 9 };
    let full = QueueProperties {
        is_durable: true,
        is_auto_delete: true,
        exclusive_to: Some(owner),
        options,
        declared: None,
        ..QueueProperties::default()
    };
    let exchange = ExchangeProperties {
        is_auto_delete: true,
        is_internal: true,
        alternate: Some("amq.fanout".into()),
        ..ExchangeProperties::new(ExchangeKind::Headers)
    };
    let to_exchange =
        Binding { destination: Destination::Exchange("x".into()), ..bind("amq.topic", "ignored") };
    let mut state = cluster();
    for command in [
        change(RoutingChange::DeclareExchange { name: "x".into(), properties: exchange }),
        declare_with(1, "full", full),
        declare(2, "plain"),
        change(RoutingChange::Bind(bind("x", "full"))),
        change(RoutingChange::Bind(to_exchange)),
        change(RoutingChange::Bind(bind("amq.fanout", "plain"))),
        change(RoutingChange::Unbind(bind("amq.fanout", "plain"))),
        delete_queue(2, "plain"),
        change(RoutingChange::DeleteExclusiveQueues { process: PROCESS, connection: Some(9) }),
        change(RoutingChange::DeleteExclusiveQueues { process: PROCESS, connection: None }),
        change(RoutingChange::DeleteExchange { name: "x".into(), if_unused: true }),
    ] {
        assert_eq!(command.feature_level(), FeatureLevel::QUEUES);
        assert_eq!(MetadataCommand::decode(&command.encode()).as_ref(), Ok(&command));
        accept(&mut state, &command);
        assert_eq!(MetadataState::restore(&state.snapshot()).as_ref(), Ok(&state), "after {command:?}");
    }
    assert_eq!(state.image().hosts(), cluster().image().hosts(), "everything was deleted again");
}

#[test]
fn changed_settings_of_a_queue_survive_logs_and_snapshots() {
    let mut state = cluster();
    accept(&mut state, &declare(1, "jobs"));
    let before = state.image().hosts().queue(&"/".into(), "jobs").cloned().expect("declared");
    let settings = QueueOptions {
        delivery_limit: Some(3),
        dead_letter_exchange: Some("dead".into()),
        ..QueueOptions::default()
    };
    let after = Arc::new(before.altered(&settings));
    let alter = change(RoutingChange::AlterQueue { before, after });
    assert_eq!(alter.feature_level(), FeatureLevel::QUEUE_CHANGES);
    assert_eq!(MetadataCommand::decode(&alter.encode()).as_ref(), Ok(&alter));
    accept(&mut state, &alter);
    let restored = MetadataState::restore(&state.snapshot()).expect("its own snapshot");
    assert_eq!(restored, state);
    let queue = restored.image().hosts().queue(&"/".into(), "jobs").expect("it is still there");
    assert_eq!(queue.properties.options, settings);
    repeat(&mut state, &alter);
    repeat(&mut state, &declare(2, "jobs"));
}

#[test]
fn a_delayed_exchange_needs_a_later_level_than_others() {
    let properties = ExchangeProperties { is_delayed: true, ..ExchangeProperties::new(ExchangeKind::Topic) };
    let declare = change(RoutingChange::DeclareExchange { name: "later".into(), properties });
    assert_eq!(declare.feature_level(), FeatureLevel::DELAYED_MESSAGES);
    assert_eq!(MetadataCommand::decode(&declare.encode()).as_ref(), Ok(&declare));
    let mut state = cluster();
    accept(&mut state, &declare);
    assert_eq!(MetadataState::restore(&state.snapshot()), Ok(state));
}

#[test]
fn a_queue_has_a_topic_that_comes_and_goes_with_it() {
    let mut state = cluster();
    accept(&mut state, &declare(1, "jobs"));
    let topic = topic_of(&state, "jobs");
    assert_eq!((topic.name.as_str(), topic.partition_count(), topic.replication_factor()), ("jobs", 1, 2));
    let settings = [("retention.ms", "-1"), ("retention.bytes", "-1"), ("max.message.bytes", "16777216")];
    assert_eq!(topic.overrides, overrides(&settings));
    repeat(&mut state, &declare(2, "jobs"));

    accept(&mut state, &delete_queue(1, "jobs"));
    assert!(state.image().topic_by_name("jobs").is_none());
    accept(&mut state, &declare(3, "jobs"));
    repeat(&mut state, &delete_queue(1, "jobs"));
    assert_eq!(
        topic_of(&state, "jobs").id,
        topic_id(3),
        "the name is free at once, and a late request harmless"
    );
}

#[test]
fn a_queue_on_an_existing_topic_leaves_it_behind() {
    let mut state = cluster();
    accept(&mut state, &create(1, "orders", 1));
    accept(&mut state, &declare(2, "orders"));
    assert_eq!(topic_of(&state, "orders").id, topic_id(1));
    accept(&mut state, &delete_queue(1, "orders"));
    assert!(state.image().topic(topic_id(1)).is_some());
}

#[test]
fn the_topic_of_a_queue_has_one_partition() {
    let mut state = cluster();
    accept(&mut state, &create(1, "orders", 3));
    let refused = refuse(&mut state, &declare(2, "orders")).to_string();
    assert_eq!(refused, "queue 'orders' needs a topic with one partition, not 3; choose another name");
    accept(&mut state, &declare(3, "jobs"));
    let (topic, placement) = (topic_id(3), vec![nodes(&[1, 2])]);
    let add = MetadataCommand::AddPartitions { topic, partitions_before: 1, placement };
    assert!(matches!(refuse(&mut state, &add), MetadataError::Routing(_)));
}

#[test]
fn a_deleted_topic_takes_its_queue_and_bindings_along() {
    let mut state = cluster();
    accept(&mut state, &declare(1, "jobs"));
    accept(&mut state, &change(RoutingChange::Bind(bind("amq.topic", "jobs"))));
    accept(&mut state, &delete(1));
    assert_eq!(state.image().hosts(), cluster().image().hosts());
}

#[test]
fn queues_whose_names_are_no_topic_names_get_others() {
    let mut state = cluster();
    accept(&mut state, &create_with(9, "__groups", vec![nodes(&[1])], &[]));
    for (id, queue, topic) in [
        (1, "celery@host.celery.pidbox", "_queue.celery-40host.celery.pidbox"),
        (2, "a.b", "a.b"),
        (3, "a_b", "_queue.a-5fb"),
        (4, "__groups", "_queue.-5f-5fgroups"),
    ] {
        accept(&mut state, &declare(id, queue));
        assert_eq!(topic_of(&state, queue).name.as_str(), topic);
    }
}

#[test]
fn a_rejected_change_says_why() {
    let mut state = cluster();
    let refused = refuse(&mut state, &change(RoutingChange::Bind(bind("amq.topic", "none"))));
    assert!(matches!(refused, MetadataError::Routing(_)), "{refused:?}");
    assert_eq!(refused.code(), ErrorCode::InvalidRequest);
    assert_eq!(refused.to_string(), "there is no queue 'none'; declare it first");
    let late = MetadataCommand::ChangeRouting {
        change: RoutingChange::DeleteQueue { name: "q".into(), topic: topic_id(1) },
        replicas: Vec::new(),
        at: TimestampMs(0),
    };
    repeat(&mut state, &late);
}
