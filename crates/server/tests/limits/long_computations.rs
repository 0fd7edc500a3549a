//! Tests that no request keeps an async worker busy for long (R22). Each test gives the node a single worker, and
//! compares the longest pause of another task with the time that a huge request takes. The ratio does not depend on the
//! machine's speed.

use std::time::Duration;

use bytes::Bytes;
use highwater_harness::{Stopwatch, soon};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::list_offsets::{ListOffsetsRequest, ListOffsetsTopic};
use highwater_proto::v1;
use highwater_server::NodeConfig;
use tokio::runtime::Builder;
use tokio_util::sync::CancellationToken;

use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, produce, with_kafka};

async fn start() -> TestNode {
    let change = |config| NodeConfig { http_api: true, ..with_kafka(config) };
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), change).await;
    node.create("orders", 1, &[("max.message.bytes", "16777216")]).await;
    node
}

/// Runs `request` on a runtime of its own, so that the client's work does not count.
fn assert_worker_stays_free(request: impl AsyncFnOnce(&TestNode)) {
    let of_node = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
    let of_client = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let node = of_node.block_on(start());
    let (began, done) = (Stopwatch::start(), CancellationToken::new());
    let pause = of_node.spawn(longest_pause(done.clone()));
    of_client.block_on(soon("the response", request(&node)));
    let took = began.elapsed();
    done.cancel();
    let pause = of_node.block_on(pause).expect("no panic");
    assert!(pause < took / 4, "the worker paused for {pause:?} during a request of {took:?}");
}

async fn longest_pause(done: CancellationToken) -> Duration {
    let mut longest = Duration::ZERO;
    while !done.is_cancelled() {
        let before = Stopwatch::start();
        tokio::time::sleep(Duration::from_millis(1)).await;
        longest = longest.max(before.elapsed());
    }
    longest
}

#[test]
fn a_kafka_request_with_a_million_elements_leaves_the_worker_free() {
    let topics = vec![ListOffsetsTopic::default(); 1_000_000];
    assert_worker_stays_free(async |node| {
        let mut client = KafkaClient::connect(node).await;
        client.send(Api::ListOffsets, 5, &ListOffsetsRequest { topics, ..Default::default() }).await;
        assert!(client.receive_encoded().await.is_some());
    });
}

#[test]
fn a_grpc_request_with_a_million_records_leaves_the_worker_free() {
    let records = vec![v1::Record::default(); 1_000_000];
    let data = Some(v1::produce_request::Data::Records(v1::RecordList { records }));
    let request = v1::ProduceRequest { data, ..produce("orders", 0, Bytes::new()) };
    assert_worker_stays_free(async |node| {
        node.log().await.produce(request).await.expect("appended");
    });
}

#[test]
fn a_large_http_body_leaves_the_worker_free() {
    let body = format!(r#"{{"records": [{}]}}"#, vec![r#"{"value": "v"}"#; 160_000].join(","));
    assert_worker_stays_free(async |node| {
        let (status, answer) = node.http_post("/v1/topics/orders/records", &body).await;
        assert_eq!(status, 200, "{answer:.500}");
    });
}
