//! Tests what AMQP clients may do on a node that requires a login.

use std::collections::BTreeSet;

use highwater_amqp_wire::methods::{
    BasicGet, BasicPublish, ExchangeBind, ExchangeDeclare, ExchangeDelete, ExchangeUnbind, QueueBind,
    QueueDeclare, QueueDelete, QueuePurge, QueueUnbind,
};
use highwater_amqp_wire::{Array, Method, MethodId, Properties, ReplyCode, Table, Value};
use highwater_proto::v1::{
    AccessOperation, AccessRule, ChangeAccessRulesRequest, ResourceKind, RevokeCertificatesRequest,
};

use crate::support::amqp_client::AmqpClient;
use crate::support::secure_node::{ADMIN, Client, SecureNode};

/// The methods that need no rights: those for a connection, a channel or received messages, and those that only nodes
/// send. Responses are not listed.
const OPEN_TO_USERS: [&str; 26] = [
    "access.request",
    "basic.ack",
    "basic.cancel",
    "basic.deliver",
    "basic.get_empty",
    "basic.nack",
    "basic.qos",
    "basic.recover",
    "basic.recover_async",
    "basic.reject",
    "basic.return",
    "channel.close",
    "channel.flow",
    "channel.open",
    "confirm.select",
    "connection.blocked",
    "connection.close",
    "connection.open",
    "connection.secure",
    "connection.start",
    "connection.tune",
    "connection.unblocked",
    "connection.update_secret",
    "tx.commit",
    "tx.rollback",
    "tx.select",
];

/// Returns the names of all other methods that the node understands.
fn limited_methods() -> BTreeSet<String> {
    let ids = (0..=100).flat_map(|class_id| (0..=120).map(move |method_id| MethodId { class_id, method_id }));
    // The name of an unknown method consists of its numbers.
    let known = ids.map(|id| id.to_string()).filter(|name| !name.starts_with(|c: char| c.is_ascii_digit()));
    known.filter(|name| !name.ends_with("_ok") && !OPEN_TO_USERS.contains(&name.as_str())).collect()
}

/// Starts a node that serves only clients that have logged in. The users get certificates, but no rights.
async fn start_secure(users: &[&'static str]) -> SecureNode {
    SecureNode::start_with(users, |config| config.amqp = Some(([127, 0, 0, 1], 0).into())).await
}

/// Starts a node with the queues "jobs" and "dead". Returns the node, a connection for the administrator, and
/// one for the user "clerk", who has no rights yet.
async fn with_clerk() -> (SecureNode, AmqpClient, AmqpClient) {
    let node = start_secure(&[]).await;
    node.set_password("clerk", "s3cret").await;
    let mut admin = AmqpClient::connect_as(&node, ADMIN).await;
    admin.log_in("EXTERNAL", b"").await.expect("the certificate is enough");
    admin.open_channel(1).await;
    admin.declare("dead", Table::default()).await;
    let dead_letters = [("x-dead-letter-exchange", ""), ("x-dead-letter-routing-key", "dead")];
    let dead_letters = dead_letters.map(|(name, value)| (name, Value::LongString(value.as_bytes())));
    admin.declare("jobs", dead_letters.into_iter().collect()).await;
    let mut clerk = AmqpClient::connect_as(&node, Client::Stranger).await;
    clerk.log_in("PLAIN", b"\0clerk\0s3cret").await.expect("the password is right");
    clerk.open_channel(1).await;
    (node, admin, clerk)
}

#[tokio::test]
async fn a_user_without_rights_gets_403_and_keeps_the_connection() {
    let (node, _admin, mut clerk) = with_clerk().await;
    let refused = ReplyCode::AccessRefused.code();
    let declare = QueueDeclare { queue: "mine".to_owned(), ..Default::default() };
    assert_eq!(clerk.call(declare).await, Err(refused));
    clerk.open_channel(1).await;
    assert_eq!(clerk.consume("jobs", 0).await, Err(refused));
    clerk.open_channel(1).await;
    clerk.publish("jobs", "secret").await;
    assert_eq!(clerk.closed().await, refused);

    node.allow("clerk", AccessOperation::Write, ResourceKind::Topic, "jobs").await;
    clerk.open_channel(1).await;
    clerk.confirm().await;
    clerk.publish("jobs", "hello").await;
    clerk.all_confirmed().await;
    assert_eq!(clerk.consume("jobs", 0).await, Err(refused));
    node.allow("clerk", AccessOperation::Read, ResourceKind::Topic, "jobs").await;
    clerk.open_channel(1).await;
    clerk.consume("jobs", 0).await.expect("it may read");
    assert_eq!(clerk.delivery().await.body, "hello");
}

#[tokio::test]
async fn a_user_without_rights_gets_403_for_each_method_even_if_there_is_no_such_queue() {
    let (_node, _admin, mut clerk) = with_clerk().await;
    let denied = ReplyCode::AccessRefused.code();
    let mut tested: BTreeSet<String> = ["basic.consume", "basic.publish"].map(str::to_owned).into();
    for (queue, exchange) in [("jobs", "amq.direct"), ("missing", "missing")] {
        let (queue, exchange) = (queue.to_owned(), exchange.to_owned());
        let (source, destination) = (exchange.clone(), "amq.fanout".to_owned());
        let r#type = "direct".to_owned();
        let methods: [Method; 11] = [
            ExchangeDeclare { exchange: exchange.clone(), r#type, ..Default::default() }.into(),
            ExchangeDeclare { exchange: exchange.clone(), passive: true, ..Default::default() }.into(),
            ExchangeDelete { exchange: exchange.clone(), ..Default::default() }.into(),
            ExchangeBind { source: source.clone(), destination: destination.clone(), ..Default::default() }
                .into(),
            ExchangeUnbind { source, destination, ..Default::default() }.into(),
            QueueDeclare { queue: queue.clone(), passive: true, ..Default::default() }.into(),
            QueueBind { queue: queue.clone(), exchange: exchange.clone(), ..Default::default() }.into(),
            QueueUnbind { queue: queue.clone(), exchange, ..Default::default() }.into(),
            QueuePurge { queue: queue.clone(), ..Default::default() }.into(),
            QueueDelete { queue: queue.clone(), ..Default::default() }.into(),
            BasicGet { queue: queue.clone(), ..Default::default() }.into(),
        ];
        for method in methods {
            let name = method.id();
            tested.insert(name.to_string());
            assert_eq!(clerk.call(method).await, Err(denied), "{name} for {queue}");
            clerk.open_channel(1).await;
        }
        assert_eq!(clerk.consume(&queue, 0).await, Err(denied), "a consumer of {queue}");
        clerk.open_channel(1).await;
        clerk.publish(&queue, "secret").await;
        assert_eq!(clerk.closed().await, denied, "a message for {queue}");
        clerk.open_channel(1).await;
        let copy: Array = [Value::LongString(queue.as_bytes())].into_iter().collect();
        let headers: Table = [("CC", Value::Array(copy.items()))].into_iter().collect();
        let publish = BasicPublish { routing_key: "amq.rabbitmq.reply-to.1".to_owned(), ..Default::default() };
        let properties = Properties { headers: Some(headers), ..Properties::default() };
        clerk.publish_with(publish, properties, "secret").await;
        assert_eq!(clerk.closed().await, denied, "a copy for {queue}");
        clerk.open_channel(1).await;
    }
    assert_eq!(tested, limited_methods());
}

#[tokio::test]
async fn the_reason_of_a_refusal_does_not_show_which_queues_exist() {
    let (_node, mut admin, mut clerk) = with_clerk().await;
    let (existing, missing) = ("@".repeat(100), "#".repeat(100));
    // The topics of the last two have other names than the queues.
    for queue in ["jobs_eu", "jobs.eu", &existing] {
        admin.declare(queue, Table::default()).await;
    }
    let mut reasons = Vec::new();
    for queue in ["jobs", "jobs.eu", &existing, "mail", "mail.eu", &missing] {
        let passive = QueueDeclare { queue: queue.to_owned(), passive: true, ..Default::default() };
        let create = QueueDeclare { queue: queue.to_owned(), ..Default::default() };
        for method in [passive, create] {
            clerk.send(method).await;
            reasons.push(clerk.closed_because().await.replace(queue, "QUEUE"));
            clerk.open_channel(1).await;
        }
        // The first key names no queue.
        let copy: Array = [Value::LongString(queue.as_bytes())].into_iter().collect();
        let headers: Table = [("CC", Value::Array(copy.items()))].into_iter().collect();
        let publish = BasicPublish { routing_key: "nowhere".to_owned(), ..Default::default() };
        let properties = Properties { headers: Some(headers), ..Properties::default() };
        clerk.publish_with(publish, properties, "secret").await;
        reasons.push(clerk.closed_because().await);
        clerk.open_channel(1).await;
    }
    let (existing, missing) = reasons.split_at(reasons.len() / 2);
    assert_eq!(existing, missing);
    assert!(existing[0].ends_with("clerk has no right to describe the topic of queue QUEUE"), "{existing:?}");
}

#[tokio::test]
async fn users_without_rights_cannot_find_out_which_exchanges_exist() {
    let (node, mut admin, mut clerk) = with_clerk().await;
    for exchange in ["bound", "empty"] {
        let (exchange, r#type) = (exchange.to_owned(), "fanout".to_owned());
        let declare = ExchangeDeclare { exchange, r#type, ..Default::default() };
        admin.call(declare).await.expect("the administrator may do it");
    }
    let bind = QueueBind { queue: "jobs".to_owned(), exchange: "bound".to_owned(), ..Default::default() };
    admin.call(bind).await.expect("the administrator may do it");
    let to =
        |exchange: &str| BasicPublish { exchange: exchange.to_owned(), mandatory: true, ..Default::default() };
    for exchange in ["bound", "empty", "missing"] {
        clerk.publish_with(to(exchange), Properties::default(), "secret").await;
        let reason = clerk.closed_because().await;
        assert_eq!(
            reason,
            format!("ACCESS_REFUSED - user clerk has no right to describe or use topic {exchange}")
        );
        clerk.open_channel(1).await;
        node.allow("clerk", AccessOperation::Describe, ResourceKind::Topic, exchange).await;
    }

    clerk.publish_with(to("empty"), Properties::default(), "unroutable").await;
    assert_eq!(clerk.returned().await, (ReplyCode::NoRoute.code(), "unroutable".to_owned()));
    clerk.publish_with(to("missing"), Properties::default(), "lost").await;
    assert_eq!(clerk.closed().await, ReplyCode::NotFound.code());
    clerk.open_channel(1).await;
    clerk.publish_with(to("bound"), Properties::default(), "secret").await;
    let reason = clerk.closed_because().await;
    assert!(reason.starts_with("ACCESS_REFUSED") && !reason.contains("jobs"), "{reason}");
}

#[tokio::test]
async fn revoked_certificates_and_those_of_nodes_are_refused_with_403() {
    let node = start_secure(&["clerk"]).await;
    let log_in =
        async |client: Client| AmqpClient::connect_as(&node, client).await.log_in("EXTERNAL", b"").await;
    let (clerk, refused) = (Client::User("clerk"), Err(ReplyCode::AccessRefused.code()));
    assert_eq!(log_in(Client::RemovedNode).await, refused);
    assert_eq!(log_in(Client::Node).await, refused);
    assert_eq!(log_in(clerk).await, Ok(()));
    let revoke = RevokeCertificatesRequest { user: "clerk".to_owned() };
    node.access().await.revoke_certificates(revoke).await.expect("the administrator may do it");
    assert_eq!(log_in(clerk).await, refused);
}

#[tokio::test]
async fn a_consumer_may_reject_messages_without_a_right_to_the_queue_of_dead_letters() {
    let (node, mut admin, mut clerk) = with_clerk().await;
    node.allow("clerk", AccessOperation::Read, ResourceKind::Topic, "jobs").await;
    admin.publish("jobs", "bad").await;
    clerk.consume("jobs", 0).await.expect("it may read");
    let delivery = clerk.delivery().await;
    clerk.reject(&delivery, false).await;
    admin.consume("dead", 0).await.expect("the administrator may do it");
    assert_eq!(admin.delivery().await.body, "bad");
}

#[tokio::test]
async fn a_queue_sends_its_dead_letters_only_where_its_owner_may_write() {
    let (node, mut admin, mut clerk) = with_clerk().await;
    for operation in [AccessOperation::Create, AccessOperation::Read, AccessOperation::Write] {
        node.allow("clerk", operation, ResourceKind::Topic, "mine").await;
    }
    let text = |(name, value): (&'static str, &'static str)| (name, Value::LongString(value.as_bytes()));
    let (exchange, mine) = ("x-dead-letter-exchange", "mine".to_owned());
    let to_jobs = vec![(exchange, ""), ("x-dead-letter-routing-key", "jobs")];
    let with = |arguments: Vec<_>| -> Table { arguments.into_iter().map(text).collect() };
    let queue =
        |arguments| QueueDeclare { queue: mine.clone(), arguments: with(arguments), ..Default::default() };
    let alternate = ExchangeDeclare {
        exchange: mine.clone(),
        r#type: "direct".to_owned(),
        arguments: with(vec![("alternate-exchange", "amq.fanout")]),
        ..Default::default()
    };
    let declarations: [Method; 4] = [
        queue(to_jobs.clone()).into(),
        queue(vec![(exchange, "")]).into(),
        queue(vec![(exchange, "amq.fanout")]).into(),
        alternate.into(),
    ];
    for declare in declarations {
        assert_eq!(clerk.call(declare.clone()).await, Err(ReplyCode::AccessRefused.code()), "{declare:?}");
        clerk.open_channel(1).await;
    }

    // Without a routing key, dead letters can reach every queue.
    node.allow("clerk", AccessOperation::Write, ResourceKind::Topic, "*").await;
    clerk.call(queue(vec![(exchange, "")])).await.expect("it may write to all queues");
    admin.call(QueueDelete { queue: mine.clone(), ..Default::default() }).await.expect("deleted");
    let user = "clerk".to_owned();
    let (operation, resource) = (AccessOperation::Write.into(), ResourceKind::Topic.into());
    let deny =
        AccessRule { user, operation, resource, name: "dead".to_owned(), deny: true, ..Default::default() };
    let change = ChangeAccessRulesRequest { add: vec![deny], remove: Vec::new() };
    node.access().await.change_access_rules(change).await.expect("the administrator may do it");
    assert_eq!(clerk.call(queue(vec![(exchange, "")])).await, Err(ReplyCode::AccessRefused.code()));
    clerk.open_channel(1).await;

    let rejecting = [("x-max-length", Value::I32(0)), ("x-overflow", Value::LongString(b"reject-publish-dlx"))];
    let arguments = to_jobs.into_iter().map(text).chain(rejecting).collect();
    clerk.declare("mine", arguments).await;
    clerk.publish("mine", "letter").await;
    admin.consume("jobs", 0).await.expect("the administrator may do it");
    assert_eq!(admin.delivery().await.body, "letter");
}

#[tokio::test]
async fn a_delayed_message_needs_the_right_to_write_to_its_exchange_and_to_its_queue() {
    let (node, mut admin, mut clerk) = with_clerk().await;
    admin.bind_delayed("later", "jobs").await;
    for topic in ["later", "jobs"] {
        clerk.publish_delayed("later", "jobs", 1).await;
        assert_eq!(clerk.closed().await, ReplyCode::AccessRefused.code(), "no right to {topic}");
        clerk.open_channel(1).await;
        node.allow("clerk", AccessOperation::Write, ResourceKind::Topic, topic).await;
    }
    clerk.confirm().await;
    clerk.publish_delayed("later", "jobs", 1).await;
    clerk.all_confirmed().await;
    admin.consume("jobs", 0).await.expect("the administrator may do it");
    assert_eq!(admin.delivery().await.body, "1");
}

#[tokio::test]
async fn a_wrong_password_is_refused_with_403() {
    let (node, _admin, _clerk) = with_clerk().await;
    let mut stranger = AmqpClient::connect_as(&node, Client::Stranger).await;
    assert_eq!(stranger.log_in("PLAIN", b"\0clerk\0wrong").await, Err(ReplyCode::AccessRefused.code()));
    stranger.ended().await;
}

#[tokio::test]
async fn a_client_cannot_log_in_anonymously_if_the_cluster_requires_logins() {
    let node = start_secure(&[]).await;
    assert_eq!(AmqpClient::connect_as(&node, ADMIN).await.log_in("ANONYMOUS", b"").await, Err(403));
}
