//! Tests what follows from RabbitMQ's arguments and policies.

use highwater_routing::{
    ApplyTo, Argument, Arguments, Binding, Destination, ExchangeProperties, Pattern, Policy, PolicyKind, Queue,
    QueueProperties, QueueType, Routing, RoutingChange, RoutingError,
};

/// Parses `name=value name=value`.
fn arguments(text: &str) -> Arguments {
    let value = |text: &str| text.parse().map_or_else(|_| Argument::text(text), Argument::Integer);
    text.split(' ')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, text)| (name.to_owned(), value(text)))
        .collect()
}

fn durable(given: Arguments) -> Result<QueueProperties, RoutingError> {
    QueueProperties { is_durable: true, ..QueueProperties::default() }.with_arguments(given, None)
}

fn queue(name: &str, given: &str) -> RoutingChange {
    RoutingChange::DeclareQueue(Queue::new("/".into(), name, durable(arguments(given)).unwrap()))
}

fn policy(name: &str, pattern: &str, priority: i32) -> RoutingChange {
    RoutingChange::SetPolicy(
        Policy::parse(PolicyKind::Regular, name, pattern, ApplyTo::All, priority, arguments("expires=1"))
            .unwrap(),
    )
}

#[test]
fn an_invalid_argument_is_named() {
    for (given, name) in [
        ("x-queue-type=lazy", "x-queue-type"),
        ("x-expires=0", "x-expires"),
        ("x-max-priority=256", "x-max-priority"),
        ("x-max-age=1h", "x-max-age"),
        ("x-queue-type=stream x-max-age=1d", "x-max-age"),
        ("x-queue-type=stream x-max-age=99999999999999Y", "x-max-age"),
        ("x-queue-type=stream x-overflow=drop-head", "x-overflow"),
        ("x-queue-type=stream x-partition=1", "x-partition"),
        ("x-order-by=routing_key", "x-order-by"),
        ("x-order-by=routing-key x-max-priority=3", "x-max-priority"),
    ] {
        let error = durable(arguments(given)).unwrap_err().to_string();
        assert!(error.starts_with(&format!("invalid arg '{name}'")), "{given}: {error}");
    }
}

#[test]
fn a_temporary_queue_ignores_the_default_type_of_its_host() {
    for (is_durable, expected) in [(true, QueueType::Stream), (false, QueueType::Classic)] {
        let flags = QueueProperties { is_durable, ..QueueProperties::default() };
        assert_eq!(
            flags.with_arguments(Arguments::new(), Some(QueueType::Stream)).unwrap().options.queue_type,
            expected
        );
    }
}

#[test]
fn a_queue_from_an_older_version_is_declared_as_before() {
    let mut routing = Routing::default();
    let quorum = "x-queue-type=quorum x-max-length=5 x-consumer-timeout=9 own=1";
    for (name, given, known) in
        [("old", quorum, "x-max-length=5"), (Queue::VERSION_CHECK_STREAM, "x-queue-type=stream", "")]
    {
        // Version 0.3.0 stored no arguments, and ignored those that it did not know.
        let mut properties = durable(arguments(known)).unwrap();
        properties.arguments.clear();
        routing.change(&RoutingChange::DeclareQueue(Queue::new("/".into(), name, properties))).unwrap();
        routing.change(&queue(name, given)).unwrap();
    }
    assert_eq!(routing.queue("old").unwrap().arguments(), arguments("x-queue-type=classic x-max-length=5"));
    routing.change(&queue("new", quorum)).unwrap();
    assert_eq!(routing.queue("new").unwrap().arguments(), arguments(quorum));
    assert!(matches!(
        routing.change(&queue("new", "x-max-length=5")),
        Err(RoutingError::Different { property: "x-queue-type", .. })
    ));
}

#[test]
fn a_pattern_that_backtracks_without_end_is_undecided_and_its_policy_is_refused() {
    let (pattern, name) = (r"^(a|aa|(?=a)a)*\1b", "a".repeat(60));
    assert_eq!(Pattern::new(pattern).unwrap().matches(&name), None);
    let mut routing = Routing::default();
    routing.change(&queue(&name, "")).unwrap();
    assert!(matches!(routing.change(&policy("slow", pattern, 0)), Err(RoutingError::InvalidPattern { .. })));
}

proptest::proptest! {
    #[test]
    fn after_any_changes_each_queue_has_its_best_policy(
        steps in proptest::collection::vec((0..4, "[aä.]{1,3}", r"\^?[aä.]{0,3}\$?", 0..2), 0..20),
    ) {
        let mut routing = Routing::default();
        for (kind, name, pattern, priority) in steps {
            let change = match kind {
                0 => queue(&name, ""),
                1 => RoutingChange::DeletePolicy { name: name.into() },
                _ => policy(&name, &pattern, priority),
            };
            routing.change(&change).unwrap();
            for queue in routing.queues() {
                let matches = |policy: &Policy| Pattern::new(&policy.pattern()).unwrap().matches(&queue.name).unwrap();
                let matching = routing.policies().filter(|policy| matches(policy));
                assert_eq!(queue.policy(), matching.min_by_key(|policy| -policy.priority));
            }
        }
    }
}

#[test]
fn a_hash_exchange_spreads_keys_by_weight_and_a_new_queue_moves_only_its_own_keys() {
    let mut routing = Routing::default();
    let properties = ExchangeProperties::parse("x-consistent-hash", Arguments::new()).unwrap();
    routing.change(&RoutingChange::DeclareExchange { name: "spread".into(), properties }).unwrap();
    let mut add = |name: &str, weight: &str| -> Result<String, RoutingError> {
        routing.change(&queue(name, ""))?;
        routing.change(&RoutingChange::Bind(Binding {
            destination: Destination::Queue(name.into()),
            exchange: "spread".into(),
            routing_key: weight.into(),
            arguments: Arguments::new(),
        }))?;
        let reached =
            (0..4000).flat_map(|key| routing.route("spread", [key.to_string()], &|_| None).unwrap().queues);
        Ok(reached.map(|queue| queue.name.to_string()).collect())
    };
    add("a", "1").unwrap();
    let (before, after) = (add("b", "2").unwrap(), add("c", "1").unwrap());
    assert!(before.chars().zip(after.chars()).all(|(before, after)| after == before || after == 'c'));
    assert_eq!(
        ['a', 'b', 'c'].map(|name| after.matches(name).count()),
        [995, 2031, 974],
        "all versions must hash alike"
    );
    assert!(matches!(add("d", "9997"), Err(RoutingError::InvalidWeight { left: 9996, .. })));
}
