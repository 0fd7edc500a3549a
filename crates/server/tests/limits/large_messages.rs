//! Tests records and queue messages above the limit of a stock gRPC client.

use std::collections::BTreeSet;

use highwater_harness::{eventually_some, soon};
use highwater_proto::v1;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_server::NodeConfig;

use crate::support::clusters::leader;
use crate::support::work_queues::{Queues, Taker, body, create, put, queues, until_length};
use crate::support::{TestNode, append, at, code, data, fetch, three_nodes, three_nodes_with};

const LIMIT: u32 = 4 << 20;
const TOPIC: [(&str, &str); 1] = [("max.message.bytes", "8388608")];

fn large() -> String {
    "x".repeat(5 << 20)
}

/// Each partition gets a small record, and partition 0 a large one behind it.
async fn fill(node: &TestNode, partitions: u32) {
    let mut log = node.log().await;
    for partition in 0..partitions {
        append(&mut log, "orders", partition, b"small").await;
    }
    append(&mut log, "orders", 0, large().as_bytes()).await;
}

fn next_offsets(response: v1::FetchResponse) -> Vec<Result<i64, String>> {
    response.results.into_iter().map(|result| data(result).map(|data| data.next_offset)).collect()
}

fn assert_names_offset_1(error: &v1::ErrorDetail) {
    assert_eq!(error.code, "MESSAGE_TOO_LARGE");
    assert!(error.message.contains("at offset 1") && error.message.contains("of 524"), "{error:?}");
}

/// Returns a client with the default limit, for a queue with a large message between two small ones.
async fn mixed_queue(node: &TestNode) -> Queues {
    let mut queues = queues(node).await;
    create(&mut queues, "jobs", "").await;
    for body in ["before", large().as_str(), "after"] {
        put(&mut queues, "jobs", &[body]).await;
    }
    queues
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_names_a_record_above_the_stated_limit_and_returns_all_others() {
    let nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 6, 1, &TOPIC).await;
    for partition in 0..6 {
        leader(&nodes, "orders", partition).await;
    }
    fill(&nodes[0], 6).await;
    for node in &nodes {
        let mut log = LogServiceClient::new(node.connect().await);
        for format in [v1::RecordFormat::Batches, v1::RecordFormat::Records] {
            let mut request = v1::FetchRequest {
                partitions: (0..6).map(|partition| at("orders", partition, 0)).collect(),
                max_bytes: 50 << 20,
                max_message_bytes: LIMIT,
                format: format.into(),
                ..Default::default()
            };
            let before = log.fetch(request.clone()).await.expect("it fits").into_inner();
            assert_eq!(next_offsets(before), vec![Ok(1); 6]);
            request.partitions[0].offset = 1;
            let mut response = log.fetch(request).await.expect("it fits").into_inner();
            let Some(v1::fetch_result::Result::Error(error)) = response.results.remove(0).result else {
                panic!("the record is not named")
            };
            assert_names_offset_1(&error);
            assert_eq!(next_offsets(response), vec![Ok(1); 5]);
        }
    }
}

#[tokio::test]
async fn without_a_stated_limit_a_large_record_and_other_partitions_take_turns_in_either_order() {
    let node = TestNode::start().await;
    node.create("orders", 2, &TOPIC).await;
    fill(&node, 2).await;
    let mut log = node.log().await;
    for order in [[(0, 1), (1, 0)], [(1, 0), (0, 1)]] {
        let partitions = order.map(|(partition, offset)| at("orders", partition, offset)).to_vec();
        let (request, mut seen) = (v1::FetchRequest { partitions, ..Default::default() }, BTreeSet::new());
        soon("both partitions have had a turn", async {
            while seen.len() < 2 {
                let mut response = log.fetch(request.clone()).await.expect("answered").into_inner();
                response.results.sort_by_key(|result| result.partition);
                seen.insert(next_offsets(response));
            }
        })
        .await;
        assert_eq!(seen, BTreeSet::from([vec![Ok(1), Ok(1)], vec![Ok(2), Ok(0)]]));
    }
}

#[tokio::test]
async fn a_message_above_the_stated_limit_is_named_and_only_it_returns() {
    let node = TestNode::start().await;
    let (mut queues, queue) = (mixed_queue(&node).await, "jobs".to_owned());
    let start = v1::TakeMessagesStart { queue, max_message_bytes: LIMIT, ..Default::default() };
    let mut taker = Taker::start_with(&mut queues, start).await.expect("a consumer");
    for expected in ["before", "after"] {
        let message = taker.next().await;
        assert_eq!((body(&message), message.returns), (expected, 0));
        taker.finish(&message).await;
    }
    assert_names_offset_1(&taker.too_large[0]);
    let returned = until_length(&mut queues, "jobs", 1, 0).await.returned;
    assert_eq!((returned[0].offset, returned[0].returns), (1, 1));
}

#[tokio::test]
async fn a_message_that_breaks_a_stream_neither_blocks_its_neighbours_nor_counts_for_them() {
    let node = TestNode::start().await;
    let mut queues = mixed_queue(&node).await;
    let mut broken = Taker::start(&mut queues, "jobs", 10).await;
    let before = broken.next().await;
    broken.finish(&before).await;
    soon("the large message", broken.responses.message()).await.expect_err("it is above the limit");
    drop(broken);
    let after = Taker::start(&mut queues, "jobs", 10).await.next().await;
    assert_eq!((body(&after), after.returns), ("after", 0));
}

/// Returns the offsets of all records that a request finds.
async fn read_all(node: &TestNode, mut request: v1::ReadRequest) -> Result<Vec<i64>, String> {
    let mut client = RecordServiceClient::new(node.connect().await).max_decoding_message_size(usize::MAX);
    let mut offsets = Vec::new();
    loop {
        let page = soon("a page", client.read(request.clone())).await.map_err(|status| code(&status))?;
        let page = page.into_inner();
        offsets.extend(page.records.iter().map(|record| record.offset));
        if page.is_at_end {
            return Ok(offsets);
        }
        request.cursor = page.cursor;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_writes_and_reads_records_above_the_default_limit_as_their_leader_does() {
    let nodes = three_nodes_with(|config| NodeConfig { http_api: true, ..config }).await;
    nodes[0].create_replicated("orders", 1, 1, &[TOPIC[0], ("keyed", "true")]).await;
    leader(&nodes, "orders", 0).await;
    // Compression must not make the forwarded batch small.
    let mut state = 1_u64;
    let mut noise = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state.to_be_bytes()[0]
    };
    let value: Vec<u8> = (0..5 << 20).map(|_| noise()).collect();
    let record = v1::NewRecord { key: Some("ada".into()), value: Some(value.into()), ..Default::default() };
    let write = v1::WriteRequest { topic: "orders".to_owned(), records: vec![record], ..Default::default() };
    for node in &nodes {
        RecordServiceClient::new(node.connect().await).write(write.clone()).await.expect("written");
    }

    let max_message_bytes = 20 << 20;
    let topic = v1::ReadRequest { topic: "orders".to_owned(), max_message_bytes, ..Default::default() };
    let key = v1::ReadRequest { partition_of_key: Some("ada".into()), only_key: true, ..topic.clone() };
    let latest = v1::ReadRequest { only_latest: true, ..key.clone() };
    for node in &nodes {
        for (request, offsets) in [(&topic, vec![0, 1, 2]), (&key, vec![0, 1, 2]), (&latest, vec![2])] {
            assert_eq!(read_all(node, request.clone()).await, Ok(offsets), "{request:?}");
            let of_stock_client = v1::ReadRequest { max_message_bytes: 0, ..request.clone() };
            assert_eq!(read_all(node, of_stock_client).await.unwrap_err(), "MESSAGE_TOO_LARGE", "{request:?}");
        }
        let request = v1::FetchRequest { max_message_bytes, ..fetch("orders", 0, 2) };
        assert_eq!(next_offsets(node.log().await.fetch(request).await.expect("read").into_inner()), [Ok(3)]);
        assert_eq!(node.http("/v1/topics/orders/records?key=ada&only_latest=true").await.0, 200);

        let mut client = RecordServiceClient::new(node.connect().await).max_decoding_message_size(usize::MAX);
        let (group, topics) = (format!("group-{}", node.node.id()), vec!["orders".to_owned()]);
        let start = v1::StartPosition { position: Some(v1::start_position::Position::Offset(2)) };
        let mut poll =
            v1::PollRequest { group, topics, start: Some(start), max_message_bytes, ..Default::default() };
        let polled = eventually_some("the member gets a record", async || {
            let response = client.poll(poll.clone()).await.expect("polled").into_inner();
            poll.token = response.token;
            response.records.first().map(|record| record.offset)
        });
        assert_eq!(polled.await, 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_takes_queue_messages_and_lists_above_the_default_limit() {
    let nodes = three_nodes().await;
    create(&mut queues(&nodes[0]).await, "jobs", "").await;
    leader(&nodes, "jobs", 0).await;
    for node in &nodes {
        let mut queues = queues(node).await.max_decoding_message_size(usize::MAX);
        put(&mut queues, "jobs", &[large().as_str()]).await;
        let mut taker = Taker::start(&mut queues, "jobs", 1).await;
        let message = taker.next().await;
        assert_eq!(body(&message).len(), large().len());
        taker.finish(&message).await;
        taker.close().await;

        let request = v1::DescribeTopicsRequest { names: vec!["x".repeat(200); 25_000], ..Default::default() };
        let refused = node.admin().await.describe_topics(request).await.expect_err("too many names");
        assert_eq!(code(&refused), "INVALID_REQUEST");
    }
}

#[tokio::test]
async fn a_client_with_a_raised_limit_that_collects_messages_gets_all_in_order() {
    let node = TestNode::start().await;
    let mut queues = mixed_queue(&node).await.max_decoding_message_size(usize::MAX);
    let mut taker = Taker::start(&mut queues, "jobs", 3).await;
    for offset in 0..3 {
        let message = taker.next().await;
        assert_eq!((message.offset, message.returns), (offset, 0));
    }
}

#[tokio::test]
async fn a_large_message_does_not_hide_its_neighbours_from_browsing() {
    let node = TestNode::start().await;
    let mut queues = mixed_queue(&node).await;
    let request = |max_message_bytes| v1::BrowseQueueRequest {
        name: "jobs".to_owned(),
        from_offset: 0,
        max_message_bytes,
        ..Default::default()
    };
    let page = queues.browse_queue(request(0)).await.expect("it fits").into_inner();
    assert_eq!((page.messages.len(), page.next_offset), (1, Some(1)));
    let page = queues.browse_queue(request(LIMIT)).await.expect("it fits").into_inner();
    assert_names_offset_1(page.messages[1].error.as_ref().expect("an error"));
    assert_eq!(page.messages[2].body, "after");
}

#[tokio::test]
async fn a_reply_above_the_stated_limit_fails_only_its_own_call() {
    let node = TestNode::start().await;
    let mut queues = queues(&node).await;
    let request = v1::ReceiveRepliesRequest { max_message_bytes: LIMIT };
    let mut replies = queues.receive_replies(request).await.expect("a stream").into_inner();
    let address = soon("an address", replies.message()).await.expect("no error").expect("a response").address;
    for (body, code) in [(large(), Some("MESSAGE_TOO_LARGE")), ("small".to_owned(), None)] {
        let message =
            v1::NewQueueMessage { body: body.into(), correlation_id: "7".to_owned(), ..Default::default() };
        let request =
            v1::PutMessagesRequest { queue: address.clone(), messages: vec![message], ..Default::default() };
        queues.put_messages(request).await.expect("sent");
        let response = soon("a reply", replies.message()).await.expect("no error").expect("a response");
        let reply = response.reply.expect("a reply");
        assert_eq!(reply.error.map(|error| error.code).as_deref(), code);
        assert_eq!(reply.headers[0].value(), b"7");
    }
}
