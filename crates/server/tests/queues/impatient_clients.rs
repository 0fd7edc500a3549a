//! Clients of queues that give up a call while the node waits for its disk. The call takes effect in full, or not at all.

use std::sync::Arc;
use std::time::Duration;

use highwater_harness::{HttpRequest, eventually, soon};
use highwater_proto::v1;
use highwater_proto::v1::rabbit_mq_service_client::RabbitMqServiceClient;
use highwater_proto::v1::work_service_client::WorkServiceClient;
use highwater_server::{NodeConfig, NodeData, NodeEnvironment};
use highwater_storage::disk::SimDisk;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::support::append_at;
use crate::support::gated_disk::GatedDisk;
use crate::support::secure_node::{ADMIN, SecureNode};
use crate::support::share_member::{ACCEPT, Member, deliveries};
use crate::support::simulated::{NOW, Simulated, live};
use crate::support::work_queues::{Queues, Taker, create, describe, put, until_length};

const SYNC_MS: u64 = 200;
/// Time for all that a call has begun, and much less than the timeout of a consumer's session.
const SETTLING_TIME: Duration = Duration::from_secs(3);

/// A node, and a client that waits only for a certain time.
struct Scene {
    node: Simulated,
    disk: SimDisk,
    patience: Duration,
}

/// Runs a scenario once for each of the first syncs, in the middle of which the client gives up.
fn during_each_sync(scenario: impl AsyncFn(Scene)) {
    for earlier_syncs in 0..4 {
        live(async {
            let disk = SimDisk::new(1);
            let node =
                Simulated::with_running_clock_on(&disk, |config| NodeConfig { http_api: true, ..config }).await;
            let patience = Duration::from_millis(earlier_syncs * SYNC_MS + SYNC_MS / 2);
            Box::pin(scenario(Scene { node, disk, patience })).await;
        });
    }
}

impl Scene {
    fn queues(&self) -> Queues {
        Queues::new(self.node.channel())
    }

    /// Slows down the disk, and makes a call.
    async fn give_up_on(&self, call: impl Future) {
        self.disk.set_sync_delay(SYNC_MS..SYNC_MS + 1);
        let _ = timeout(self.patience, call).await;
    }

    async fn let_settle(&self) {
        self.disk.set_sync_delay(0..0);
        sleep(SETTLING_TIME).await;
    }

    /// Returns the number of messages that wait, and of those that are held.
    async fn length(&self, queue: &str) -> (u64, u64) {
        let queue = describe(&mut self.queues(), queue).await.queue.expect("always set");
        (queue.waiting, queue.held)
    }

    /// Creates the queues "jobs" and "dead", and puts one message into the first.
    async fn put_job(&self) {
        create(&mut self.queues(), "jobs", "dead").await;
        put(&mut self.queues(), "jobs", &["a"]).await;
        until_length(&mut self.queues(), "jobs", 1, 0).await;
    }

    /// Leases the job, and returns a function that rejects it.
    async fn lease_job(&self) -> impl AsyncFn() + use<> {
        let mut work = WorkServiceClient::new(self.node.channel());
        let take = v1::TakeRequest { queue: "jobs".to_owned(), ..Default::default() };
        let receipts = vec![work.take(take).await.expect("taken").into_inner().messages.remove(0).receipt];
        let outcome = v1::Outcome::Reject.into();
        let reject = v1::SettleRequest { queue: "jobs".to_owned(), receipts, outcome, ..Default::default() };
        async move || {
            work.clone().settle(reject.clone()).await.expect("rejected");
        }
    }

    async fn assert_job_exists_once(&self) {
        self.let_settle().await;
        let (jobs, dead) = (self.length("jobs").await, self.length("dead").await);
        assert_eq!(jobs.0 + jobs.1 + dead.0 + dead.1, 1, "{jobs:?} and {dead:?} after {:?}", self.patience);
    }
}

#[test]
fn an_abandoned_rejection_leaves_either_the_message_or_its_dead_letter() {
    during_each_sync(async |scene: Scene| {
        scene.put_job().await;
        scene.give_up_on((scene.lease_job().await)()).await;
        scene.assert_job_exists_once().await;
    });
}

#[test]
fn the_retry_of_an_abandoned_rejection_stores_no_second_dead_letter() {
    during_each_sync(async |scene: Scene| {
        scene.put_job().await;
        let reject = scene.lease_job().await;
        scene.give_up_on(reject()).await;
        reject().await;
        scene.assert_job_exists_once().await;
    });
}

#[test]
fn an_abandoned_get_of_the_management_api_stores_one_dead_letter_of_an_expired_message() {
    during_each_sync(async |scene: Scene| {
        scene.put_job().await;
        // Behind a message that does not expire, only a delivery finds that this one has.
        let messages = vec![v1::NewQueueMessage { ttl_ms: Some(1), ..Default::default() }];
        let request = v1::PutMessagesRequest { queue: "jobs".to_owned(), messages, ..Default::default() };
        scene.queues().put_messages(request).await.expect("stored");
        scene.let_settle().await;
        let body = r#"{"count": 2, "ackmode": "ack_requeue_true", "encoding": "auto"}"#;
        let get = || scene.node.send(HttpRequest::post("/api/queues/%2F/jobs/get", body));
        scene.give_up_on(get()).await;
        scene.let_settle().await;
        get().await;
        scene.let_settle().await;
        assert_eq!(scene.length("dead").await, (1, 0), "after {:?}", scene.patience);
    });
}

#[test]
fn an_abandoned_rejection_of_the_management_api_leaves_either_the_message_or_its_dead_letter() {
    during_each_sync(async |scene: Scene| {
        scene.put_job().await;
        let body = r#"{"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"}"#;
        scene.give_up_on(scene.node.send(HttpRequest::post("/api/queues/%2F/jobs/get", body))).await;
        scene.assert_job_exists_once().await;
    });
}

#[test]
fn an_abandoned_redrive_leaves_no_message_in_both_queues() {
    during_each_sync(async |scene: Scene| {
        scene.put_job().await;
        (scene.lease_job().await)().await;
        let redrive = v1::RedriveQueueRequest { name: "dead".to_owned(), ..Default::default() };
        scene.give_up_on(scene.queues().redrive_queue(redrive)).await;
        scene.assert_job_exists_once().await;
    });
}

/// Like [`during_each_sync`], for a plain queue and for an ordered one. The scenario gets the queue's `order_by`.
fn with_each_order(scenario: impl AsyncFn(Scene, &str)) {
    for order_by in ["", "routing-key"] {
        during_each_sync(async |scene: Scene| scenario(scene, order_by).await);
    }
}

/// The queue "jobs" has room for one message. Of two publishers, the first gives up.
async fn assert_limit_holds(scene: &Scene, order_by: &str, publish: impl AsyncFn()) {
    let request = v1::CreateQueueRequest {
        name: "jobs".to_owned(),
        order_by: order_by.to_owned(),
        max_messages: Some(1),
        overflow: v1::QueueOverflow::RejectNew.into(),
        ..Default::default()
    };
    scene.queues().create_queue(request).await.expect("created");
    let request = v1::SubscribeQueueRequest {
        queue: "jobs".to_owned(),
        exchange: "events".to_owned(),
        routing_keys: vec!["key".to_owned()],
        ..Default::default()
    };
    scene.queues().subscribe_queue(request).await.expect("subscribed");
    until_length(&mut scene.queues(), "jobs", 0, 0).await;

    scene.give_up_on(publish()).await;
    // The node must have noticed that the first publisher is gone.
    sleep(Duration::from_millis(SYNC_MS / 10)).await;
    publish().await;
    scene.let_settle().await;
    assert_eq!(scene.length("jobs").await, (1, 0), "by '{order_by}', after {:?}", scene.patience);
}

#[test]
fn an_abandoned_put_keeps_its_place_in_a_limited_queue() {
    with_each_order(async |scene: Scene, order_by: &str| {
        let messages = vec![v1::NewQueueMessage::default()];
        let request = v1::PutMessagesRequest { queue: "jobs".to_owned(), messages, ..Default::default() };
        assert_limit_holds(&scene, order_by, async || drop(scene.queues().put_messages(request.clone()).await))
            .await;
    });
}

#[test]
fn an_abandoned_publication_keeps_its_place_in_a_limited_queue() {
    with_each_order(async |scene: Scene, order_by: &str| {
        let request = v1::PublishMessagesRequest {
            exchange: "events".to_owned(),
            routing_key: "key".to_owned(),
            messages: vec![v1::NewQueueMessage::default()],
            ..Default::default()
        };
        assert_limit_holds(&scene, order_by, async || {
            drop(scene.queues().publish_messages(request.clone()).await)
        })
        .await;
    });
}

#[test]
fn an_abandoned_publication_of_the_management_api_keeps_its_place_in_a_limited_queue() {
    with_each_order(async |scene: Scene, order_by: &str| {
        let body = r#"{"routing_key": "key", "properties": {}, "payload": "a", "payload_encoding": "string"}"#;
        let request = || HttpRequest::post("/api/exchanges/%2F/events/publish", body);
        assert_limit_holds(&scene, order_by, async || drop(scene.node.send(request()).await)).await;
    });
}

#[test]
fn a_consumer_that_goes_away_while_it_joins_holds_no_message() {
    during_each_sync(async |scene: Scene| {
        scene.put_job().await;
        scene.give_up_on(Taker::start(&mut scene.queues(), "jobs", 10)).await;
        scene.let_settle().await;
        assert_eq!(scene.length("jobs").await, (1, 0), "after {:?}", scene.patience);
    });
}

#[test]
fn all_acknowledgements_of_a_share_fetch_count_although_its_connection_closes() {
    during_each_sync(async |scene: Scene| {
        scene.node.create("jobs", 2).await;
        for partition in 0..2 {
            append_at(&mut scene.node.log(), "jobs", partition, b"a", NOW).await;
        }
        let mut hasty = Member::join_over(scene.node.kafka_client(), "a", "jobs").await;
        let mut held = 0;
        while held < 2 {
            held += hasty.receive().await.len();
        }
        scene.give_up_on(hasty.fetch(&[(0, 0..1, ACCEPT), (1, 0..1, ACCEPT)])).await;
        drop(hasty);
        scene.let_settle().await;

        let mut next = Member::join_over(scene.node.kafka_client(), "b", "jobs").await;
        assert_eq!(deliveries(next.fetch(&[]).await), [], "after {:?}", scene.patience);
    });
}

#[test]
fn an_abandoned_change_of_one_limit_is_not_undone_by_the_change_of_another() {
    during_each_sync(async |scene: Scene| {
        let set = |limit: &str| HttpRequest::put(&format!("/api/vhost-limits/%2F/{limit}"), r#"{"value": 5}"#);
        scene.give_up_on(scene.node.send(set("max-queues"))).await;
        assert_eq!(scene.node.send(set("max-connections")).await.0, 204);
        scene.let_settle().await;
        let (_, limits) = scene.node.http("/api/vhost-limits/%2F").await;
        assert!(limits.contains("max-queues") && limits.contains("max-connections"), "{limits}");
    });
}

#[test]
fn the_protection_of_a_host_does_not_undo_an_abandoned_change_of_its_description() {
    during_each_sync(async |scene: Scene| {
        assert_eq!(scene.node.send(HttpRequest::put("/api/vhosts/shop", "")).await.0, 201);
        let describe = HttpRequest::put("/api/vhosts/shop", r#"{"description": "for orders"}"#);
        scene.give_up_on(scene.node.send(describe)).await;
        assert_eq!(scene.node.send(HttpRequest::post("/api/vhosts/shop/deletion/protection", "")).await.0, 204);
        scene.let_settle().await;
        let (_, host) = scene.node.http("/api/vhosts/shop").await;
        assert!(host.contains("for orders") && host.contains(r#""protected_from_deletion":true"#), "{host}");
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_creator_of_a_host_gets_its_permissions_although_its_first_request_is_abandoned() {
    // clerk:s3cret:word
    const LOGIN: &str = "Basic Y2xlcms6czNjcmV0OndvcmQ=";
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (disk, gate) = GatedDisk::new(directory.path());
    let node = SecureNode::start_on(
        &[],
        |config| config.http_api = true,
        async |parts| NodeEnvironment { data: NodeData::Disk(Arc::new(disk)), ..parts },
    )
    .await;
    let definition = r#"{"name": "clerk", "password": "s3cret:word", "tags": "administrator"}"#.to_owned();
    let clerk = v1::SetDefinitionRequest { kind: "users".to_owned(), definition };
    RabbitMqServiceClient::new(node.channel(ADMIN).await).set_definition(clerk).await.expect("created");
    let address = node.node.node.http_address();
    let status_of = async |request: HttpRequest| {
        request.header("authorization", LOGIN).send(address).await.expect("the node responds").status
    };

    gate.close();
    let mut stream = TcpStream::connect(address).await.expect("the node listens");
    let request = format!("PUT /api/vhosts/shop HTTP/1.1\r\nhost: {address}\r\nauthorization: {LOGIN}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("sent");
    soon("the node stores the host", gate.holds_one()).await;
    stream.shutdown().await.expect("closed");
    let _ = soon("the node closes the connection", stream.read_to_end(&mut Vec::new())).await;
    gate.open();

    assert!(matches!(status_of(HttpRequest::put("/api/vhosts/shop", "")).await, 201 | 204));
    eventually("the creator has permissions", async || {
        status_of(HttpRequest::get("/api/permissions/shop/clerk")).await == 200
    })
    .await;
}
