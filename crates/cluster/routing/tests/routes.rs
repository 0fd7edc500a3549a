//! Tests which queues a message reaches. For random bindings, compares the result with that of a simple router that
//! follows AMQP's definitions literally and checks every binding.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_routing::{
    Argument, Arguments, Binding, Destination, ExchangeKind, ExchangeProperties, Field, Queue, QueueProperties,
    Routing, RoutingChange, RoutingErrorKind,
};
use highwater_types::TopicId;
use proptest::prelude::*;
use uuid::Uuid;

const KINDS: [ExchangeKind; 4] =
    [ExchangeKind::Direct, ExchangeKind::Fanout, ExchangeKind::Topic, ExchangeKind::Headers];

fn exchange(kind: ExchangeKind, name: &str, alternate: Option<&str>) -> RoutingChange {
    let properties =
        ExchangeProperties { alternate: alternate.map(Into::into), ..ExchangeProperties::new(kind) };
    RoutingChange::DeclareExchange { name: name.into(), properties }
}

fn queue(name: &str) -> RoutingChange {
    let topic = TopicId(Uuid::from_u128(1));
    let properties = QueueProperties::default();
    RoutingChange::DeclareQueue(Queue {
        host: "/".into(),
        name: name.into(),
        topic,
        owns_topic: true,
        properties,
    })
}

fn to_queue(name: &str) -> Destination {
    Destination::Queue(name.into())
}

fn to_exchange(name: &str) -> Destination {
    Destination::Exchange(name.into())
}

fn bind(exchange: &str, routing_key: &str, destination: Destination) -> RoutingChange {
    let (exchange, routing_key) = (exchange.into(), routing_key.into());
    RoutingChange::Bind(Binding { destination, exchange, routing_key, arguments: Arguments::new() })
}

fn routing(changes: impl IntoIterator<Item = RoutingChange>) -> Routing {
    let mut routing = Routing::default();
    for change in changes {
        routing.change(&change).unwrap_or_else(|error| panic!("{change:?}: {error}"));
    }
    routing
}

fn route(routing: &Routing, exchange: &str, routing_key: &str) -> Vec<String> {
    let routes = routing.route(exchange, [routing_key], &|_| None).expect("a known exchange");
    routes.queues.iter().map(|queue| queue.name.to_string()).collect()
}

#[test]
fn topic_patterns_match_words() {
    for (pattern, matching, others) in [
        (
            "orders.*.eu",
            &["orders.new.eu", "orders..eu", "orders.*.eu"][..],
            &["orders.eu", "orders.a.b.eu", ""][..],
        ),
        ("orders.#", &["orders", "orders.new", "orders.new.eu", "orders."], &["order", "", "x.orders"]),
        ("#.eu", &["eu", "a.eu", "a.eu.eu"], &["eu.a", "eu."]),
        ("#", &["", ".", "a", "a.b.c"], &[]),
        ("*", &["a", "#"], &["", "a.b"]),
        ("#.*", &["a", "a.b"], &[""]),
        ("#.a.#.b.#", &["a.b", "x.a.a.y.b.b"], &["b.a", "a"]),
        ("", &[""], &["a", "."]),
    ] {
        let routing = routing([queue("q"), bind("amq.topic", pattern, to_queue("q"))]);
        for key in matching {
            assert_eq!(route(&routing, "amq.topic", key), ["q"], "'{pattern}' matches '{key}'");
        }
        for key in others {
            assert!(route(&routing, "amq.topic", key).is_empty(), "'{pattern}' does not match '{key}'");
        }
    }
}

#[test]
fn a_pattern_of_many_wildcards_is_matched_at_once() {
    let pattern = vec!["#"; 127].join(".");
    let routing = routing([queue("q"), bind("amq.topic", &format!("{pattern}.x"), to_queue("q"))]);
    assert!(route(&routing, "amq.topic", &vec!["a"; 127].join(".")).is_empty());
}

#[test]
fn headers_are_compared_as_x_match_says() {
    let size = ("size", Argument::Integer(3));
    let any_type = ("type", Argument::Void);
    let extension = ("x-tenant", Argument::text("a"));
    let message = [("size", Argument::Integer(3)), ("x-tenant", Argument::text("b"))];
    let no_match = ("size", Argument::Integer(4));
    for (rule, arguments, is_match) in [
        (None, vec![size.clone()], true),
        (None, vec![], true),
        (Some("all"), vec![size.clone(), any_type.clone()], false),
        (Some("all"), vec![size.clone(), extension.clone()], true),
        (Some("all-with-x"), vec![size.clone(), extension.clone()], false),
        (Some("any"), vec![size.clone(), any_type.clone()], true),
        (Some("any"), vec![no_match.clone(), any_type], false),
        (Some("any"), vec![], false),
        (Some("any"), vec![("x-tenant", Argument::Void)], false),
        (Some("any-with-x"), vec![no_match, ("x-tenant", Argument::Void)], true),
    ] {
        let rule_argument = rule.map(|rule| ("x-match", Argument::text(rule)));
        let arguments = arguments.into_iter().chain(rule_argument);
        let binding = Binding {
            destination: to_queue("q"),
            exchange: "amq.headers".into(),
            routing_key: "".into(),
            arguments: arguments.map(|(name, value)| (name.to_owned(), value)).collect(),
        };
        let routing = routing([queue("q"), RoutingChange::Bind(binding.clone())]);
        let header = |field: Field<'_>| {
            message.iter().find(|(known, _)| Field::Header(known) == field).map(|(_, value)| value.clone())
        };
        let routes = routing.route("amq.headers", [""], &header).expect("a known exchange");
        assert_eq!(!routes.queues.is_empty(), is_match, "{:?}", binding.arguments);
    }
}

#[test]
fn a_message_without_a_match_goes_to_the_alternate_exchange() {
    let routing = routing([
        exchange(ExchangeKind::Direct, "orders", Some("unknown")),
        exchange(ExchangeKind::Fanout, "unknown", None),
        exchange(ExchangeKind::Direct, "lost", Some("gone")),
        exchange(ExchangeKind::Direct, "by-name", Some("")),
        queue("new"),
        queue("rest"),
        bind("orders", "new", to_queue("new")),
        bind("unknown", "", to_queue("rest")),
    ]);
    assert_eq!(route(&routing, "orders", "new"), ["new"]);
    assert_eq!(route(&routing, "orders", "other"), ["rest"]);
    assert!(route(&routing, "lost", "new").is_empty(), "an alternate exchange may be missing");
    assert_eq!(route(&routing, "by-name", "new"), ["new"], "the default exchange can be an alternate");
}

#[test]
fn an_internal_exchange_gets_messages_only_from_other_exchanges() {
    let properties = ExchangeProperties { is_internal: true, ..ExchangeProperties::new(ExchangeKind::Fanout) };
    let routing = routing([
        RoutingChange::DeclareExchange { name: "inner".into(), properties },
        queue("q"),
        bind("inner", "", to_queue("q")),
        bind("amq.fanout", "", to_exchange("inner")),
    ]);
    assert_eq!(route(&routing, "amq.fanout", ""), ["q"]);
    let error = routing.route("inner", [""], &|_| None).expect_err("an internal exchange");
    assert_eq!(error.kind(), RoutingErrorKind::AccessRefused);
}

#[test]
fn a_delayed_exchange_holds_up_messages_with_a_delay_wherever_they_come_from() {
    let delayed = ExchangeProperties { is_delayed: true, ..ExchangeProperties::new(ExchangeKind::Direct) };
    let routing = routing([
        RoutingChange::DeclareExchange { name: "later".into(), properties: delayed },
        queue("now"),
        queue("jobs"),
        bind("amq.fanout", "", to_queue("now")),
        bind("amq.fanout", "", to_exchange("later")),
        bind("later", "a", to_queue("jobs")),
    ]);
    let names = |queues: Vec<Arc<Queue>>| queues.iter().map(|queue| queue.name.to_string()).collect::<Vec<_>>();
    let routes = |exchange: &str, delay: i64| {
        let header =
            move |field: Field<'_>| (field == Field::Header("x-delay")).then_some(Argument::Integer(delay));
        let routes = routing.route(exchange, ["a"], &header).expect("a known exchange");
        (names(routes.queues), routes.delayed.len())
    };
    let (now, jobs) = ("now".to_owned(), "jobs".to_owned());
    assert_eq!(routes("amq.fanout", 5), (vec![now.clone()], 1));
    assert_eq!(routes("amq.fanout", -5), (vec![jobs.clone(), now], 0), "its delay is over");
    assert_eq!(routes("later", 5), (Vec::new(), 1));
    assert_eq!(routes("later", 0), (vec![jobs.clone()], 0));
    assert_eq!(names(routing.route_after_delay("later", ["a"], &|_| None)), [jobs]);
    assert!(routing.route_after_delay("gone", ["a"], &|_| None).is_empty());
}

#[test]
fn the_default_exchange_leads_to_each_queue_by_name() {
    let routing = routing([queue("jobs")]);
    assert_eq!(route(&routing, "", "jobs"), ["jobs"]);
    assert!(route(&routing, "", "other").is_empty());
    let error = routing.route("other", ["jobs"], &|_| None).expect_err("an unknown exchange");
    assert_eq!(error.kind(), RoutingErrorKind::NotFound);
    assert_eq!(error.to_string(), "there is no exchange 'other'; declare it first");
}

/// Returns whether a pattern matches, by AMQP's definition: `*` matches one word, and `#` any number of words.
fn pattern_matches(pattern: &[&str], words: &[&str]) -> bool {
    match (pattern, words) {
        ([], []) => true,
        (["#", rest @ ..], _) => (0..=words.len()).any(|taken| pattern_matches(rest, &words[taken..])),
        (["*", rest @ ..], [_, words @ ..]) => pattern_matches(rest, words),
        ([word, rest @ ..], [first, words @ ..]) => word == first && pattern_matches(rest, words),
        _ => false,
    }
}

fn words(key: &str) -> Vec<&str> {
    if key.is_empty() { Vec::new() } else { key.split('.').collect() }
}

/// Adds the queues that a message reaches. Checks every binding.
fn route_slowly<'a>(
    routing: &'a Routing,
    exchange: &'a str,
    key: &str,
    seen: &mut BTreeSet<&'a str>,
    queues: &mut BTreeSet<String>,
) {
    if !seen.insert(exchange) {
        return;
    }
    let properties = &routing.exchange(exchange).expect("known").properties;
    let matches = |binding: &&Arc<Binding>| match properties.kind {
        ExchangeKind::Direct => *binding.routing_key == *key,
        ExchangeKind::Topic => pattern_matches(&words(&binding.routing_key), &words(key)),
        ExchangeKind::Fanout | ExchangeKind::Headers => true,
        ExchangeKind::ConsistentHash => unreachable!("the test declares none"),
    };
    let of_exchange = routing.bindings().filter(|binding| *binding.exchange == *exchange);
    let matching: Vec<_> = of_exchange.filter(matches).collect();
    for binding in &matching {
        match &binding.destination {
            Destination::Queue(name) => drop(queues.insert(name.to_string())),
            Destination::Exchange(name) => route_slowly(routing, name, key, seen, queues),
        }
    }
    if let (true, Some(alternate)) = (matching.is_empty(), properties.alternate.as_deref()) {
        route_slowly(routing, alternate, key, seen, queues);
    }
}

fn key() -> impl Strategy<Value = String> {
    let word = prop::sample::select(vec!["a", "b", "*", "#", ""]);
    prop::collection::vec(word, 0..5).prop_map(|words| words.join("."))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_bindings_lead_where_amqp_says(
        exchanges in prop::collection::vec((0..4_usize, 0..6_usize), 4),
        bindings in prop::collection::vec((0..4_usize, key(), 0..10_usize, any::<bool>()), 0..40),
        messages in prop::collection::vec((0..4_usize, key()), 10),
    ) {
        let name = |number: usize| format!("x{number}");
        let mut changes: Vec<RoutingChange> = (0..6).map(|number| queue(&format!("q{number}"))).collect();
        for (number, (kind, alternate)) in exchanges.into_iter().enumerate() {
            let alternate = (alternate < 4).then(|| name(alternate));
            changes.push(exchange(KINDS[kind], &name(number), alternate.as_deref()));
        }
        let bind = |(from, key, to, _): &(usize, String, usize, bool)| {
            let to = if *to < 6 { to_queue(&format!("q{to}")) } else { to_exchange(&name(to - 6)) };
            bind(&name(*from), key, to)
        };
        changes.extend(bindings.iter().map(bind));
        let removed = bindings.iter().filter(|(.., is_removed)| *is_removed);
        changes.extend(removed.map(|binding| match bind(binding) {
            RoutingChange::Bind(binding) => RoutingChange::Unbind(binding),
            other => other,
        }));
        let routing = routing(changes);
        for (exchange, key) in messages {
            let (exchange, mut expected) = (name(exchange), BTreeSet::new());
            route_slowly(&routing, &exchange, &key, &mut BTreeSet::new(), &mut expected);
            let expected: Vec<String> = expected.into_iter().collect();
            prop_assert_eq!(route(&routing, &exchange, &key), expected, "{} with '{}'", exchange, key);
        }
    }
}
