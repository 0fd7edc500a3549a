//! Tests that a confirmed message stays until a worker finishes it, or a limit that the user has asked for drops it.

use std::time::Duration;

use highwater_harness::eventually;
use highwater_proto::v1;
use highwater_proto::v1::work_service_client::WorkServiceClient;
use tokio::time::sleep;

use crate::support::bounds;
use crate::support::simulated::Simulated;
use crate::support::work_queues::Queues;

const JOBS: &str = "jobs";

struct Scene {
    node: Simulated,
    queues: Queues,
}

impl Scene {
    async fn new() -> Self {
        let node = Simulated::with_running_clock(|config| config).await;
        Self { queues: Queues::new(node.channel()), node }
    }

    async fn create(&mut self, settings: v1::CreateQueueRequest) {
        self.queues
            .create_queue(v1::CreateQueueRequest { name: JOBS.to_owned(), ..settings })
            .await
            .expect("created");
    }

    async fn delete(&mut self, queue: &str) {
        let request = v1::DeleteQueueRequest { name: queue.to_owned(), ..Default::default() };
        self.queues.delete_queue(request).await.expect("deleted");
    }

    async fn put(&mut self, body: &'static str, delay_ms: u64) -> Result<(), tonic::Status> {
        let messages = vec![v1::NewQueueMessage { body: body.into(), ..Default::default() }];
        let request =
            v1::PutMessagesRequest { queue: JOBS.to_owned(), messages, delay_ms, ..Default::default() };
        self.queues.put_messages(request).await.map(drop)
    }

    /// Takes a message, and settles it. Waits for up to a minute.
    async fn work(&self, queue: &str, outcome: v1::Outcome) -> Option<String> {
        let mut worker = WorkServiceClient::new(self.node.channel());
        let take = v1::TakeRequest { queue: queue.to_owned(), wait_ms: Some(60_000), ..Default::default() };
        let message = worker.take(take).await.expect("taken").into_inner().messages.pop()?;
        let settle = v1::SettleRequest {
            queue: queue.to_owned(),
            receipts: vec![message.receipt],
            outcome: outcome.into(),
            ..Default::default()
        };
        worker.settle(settle).await.expect("settled");
        Some(String::from_utf8(message.body.to_vec()).expect("text"))
    }

    async fn finish(&self, queue: &str) -> Option<String> {
        self.work(queue, v1::Outcome::Finish).await
    }
}

#[tokio::test(start_paused = true)]
async fn retention_deletes_only_finished_messages() {
    for is_adopted in [true, false] {
        let mut scene = Scene::new().await;
        if is_adopted {
            scene.node.create(JOBS, 1).await;
        }
        scene.create(Default::default()).await;
        let set = [("retention.ms", "1000"), ("retention.bytes", "1")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let alter =
            v1::AlterTopicConfigsRequest { topic: JOBS.to_owned(), set: set.into(), ..Default::default() };
        scene.node.admin().alter_topic_configs(alter).await.expect("altered");
        for body in ["first", "second"] {
            scene.put(body, 0).await.expect("confirmed");
        }
        sleep(Duration::from_secs(90)).await;
        assert_eq!(scene.finish(JOBS).await.as_deref(), Some("first"));
        sleep(Duration::from_secs(150)).await;
        eventually("it is deleted", async || bounds(&mut scene.node.log(), JOBS, 0).await == Ok((1, 2))).await;
        assert_eq!(scene.finish(JOBS).await.as_deref(), Some("second"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_message_waits_for_its_deleted_dead_letter_queue() {
    let mut scene = Scene::new().await;
    scene.create(v1::CreateQueueRequest { dead_letter_queue: "failed".to_owned(), ..Default::default() }).await;
    scene.put("job", 0).await.expect("confirmed");
    scene.delete("failed").await;
    assert_eq!(scene.work(JOBS, v1::Outcome::Reject).await.as_deref(), Some("job"));
    sleep(Duration::from_secs(10)).await;
    let again = v1::CreateQueueRequest { name: "failed".to_owned(), ..Default::default() };
    scene.queues.create_queue(again).await.expect("created");
    assert_eq!(scene.finish("failed").await.as_deref(), Some("job"));
}

#[tokio::test(start_paused = true)]
async fn a_delayed_message_keeps_its_queue_from_expiring() {
    let mut scene = Scene::new().await;
    scene.create(v1::CreateQueueRequest { expires_ms: Some(20_000), ..Default::default() }).await;
    scene.put("later", 100_000).await.expect("confirmed");
    sleep(Duration::from_secs(105)).await;
    assert_eq!(scene.finish(JOBS).await.as_deref(), Some("later"));
}

#[tokio::test(start_paused = true)]
async fn a_purge_and_a_deletion_remove_only_the_earlier_delayed_messages() {
    for is_purged in [true, false] {
        let mut scene = Scene::new().await;
        scene.create(Default::default()).await;
        scene.put("earlier", 10_000).await.expect("confirmed");
        if is_purged {
            let purge = v1::PurgeQueueRequest { name: JOBS.to_owned(), ..Default::default() };
            scene.queues.purge_queue(purge).await.expect("purged");
        } else {
            scene.delete(JOBS).await;
            scene.create(Default::default()).await;
        }
        scene.put("later", 20_000).await.expect("confirmed");
        assert_eq!(scene.finish(JOBS).await.as_deref(), Some("later"));
        assert_eq!(scene.finish(JOBS).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_queue_returns_with_exactly_its_unfinished_messages() {
    let mut scene = Scene::new().await;
    scene.create(Default::default()).await;
    for (body, delay_ms) in [("finished", 0), ("waiting", 0), ("delayed", 10_000)] {
        scene.put(body, delay_ms).await.expect("confirmed");
    }
    assert_eq!(scene.finish(JOBS).await.as_deref(), Some("finished"));
    scene.delete(JOBS).await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(scene.put("refused", 0).await.unwrap_err().code(), tonic::Code::NotFound);
    let undelete = v1::UndeleteTopicRequest { topic: JOBS.to_owned(), ..Default::default() };
    scene.node.admin().undelete_topic(undelete).await.expect("brought back");
    let mut left = Vec::new();
    while let Some(body) = scene.finish(JOBS).await {
        left.push(body);
    }
    assert_eq!(left, ["waiting", "delayed"]);
}

#[tokio::test(start_paused = true)]
async fn a_maximum_length_refuses_new_messages_by_default() {
    for is_altered in [true, false] {
        let mut scene = Scene::new().await;
        scene
            .create(v1::CreateQueueRequest { max_messages: (!is_altered).then_some(1), ..Default::default() })
            .await;
        let alter =
            v1::AlterQueueRequest { name: JOBS.to_owned(), max_messages: Some(1), ..Default::default() };
        scene.queues.alter_queue(alter).await.expect("altered");
        scene.put("first", 0).await.expect("confirmed");
        assert_eq!(scene.put("second", 0).await.unwrap_err().code(), tonic::Code::ResourceExhausted);
        assert_eq!(scene.finish(JOBS).await.as_deref(), Some("first"));
    }
}
