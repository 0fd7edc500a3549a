//! Makes stragglers: messages that are unfinished when their queue has deleted them from its log.

use highwater_client::{Client, NewMessage};
use highwater_harness::{eventually, soon};
use highwater_proto::v1;

use super::{TestNode, bounds};

/// Number of messages that overtake the stragglers.
pub(crate) const OVERTAKING: i64 = 100;

/// Puts and finishes further messages, and waits until the log is empty. Other consumers must hold all earlier messages, or
/// those must have a lower priority than 1.
pub(crate) async fn overtake(node: &TestNode, client: &Client, queue: &str) {
    let small_segments = v1::AlterTopicConfigsRequest {
        topic: queue.to_owned(),
        set: [("segment.bytes".to_owned(), "16384".to_owned())].into(),
        ..Default::default()
    };
    client.admin().alter_topic_configs(small_segments).await.expect("altered");
    let handle = client.queue(queue);
    for _ in 0..OVERTAKING {
        soon("the message is stored", handle.put(NewMessage::new(vec![b'x'; 1000]).priority(1)))
            .await
            .expect("put");
        let held = soon("the message is delivered", handle.get()).await.expect("taken").expect("it is there");
        assert_eq!(held.message.body().len(), 1000, "a straggler was taken");
        soon("it is finished", held.finish()).await.expect("stored");
    }
    until_bounds(node, queue, |start, end| end - start < OVERTAKING / 2).await;
}

/// Waits until the start and the end of a topic's log meet a condition.
pub(crate) async fn until_bounds(node: &TestNode, topic: &str, holds: impl Fn(i64, i64) -> bool) {
    let mut log = node.log().await;
    eventually(&format!("the log of {topic} changes"), async || {
        bounds(&mut log, topic, 0).await.is_ok_and(|(start, end)| holds(start, end))
    })
    .await;
}
