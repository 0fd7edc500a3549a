//! Tests clients that read a large batch in small pages of single records.

use highwater_harness::until;
use highwater_proto::v1;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_records::{BatchBuilder, Compression};
use highwater_types::TimestampMs;
use tonic::transport::Channel;

use crate::support::{TestNode, data, fetch, once_led, produce};

const RECORDS: i64 = 5000;

fn value(tag: &str, offset: i64) -> String {
    format!("{tag}{:0100}", offset.pow(4))
}

/// Creates the topic with one batch.
async fn fill(node: &TestNode, tag: &str, compression: Compression) -> LogServiceClient<Channel> {
    node.create("orders", 1, &[]).await;
    let (mut builder, mut log) = (BatchBuilder::new().compression(compression), node.log().await);
    for offset in 0..RECORDS {
        builder.append(None, Some(value(tag, offset).as_bytes()), &[], TimestampMs::NONE).expect("fits");
    }
    let request = produce("orders", 0, builder.build().expect("not empty").into_bytes());
    once_led(async || log.produce(request.clone()).await).await;
    log
}

/// Checks the page at an offset, and returns the next offset.
async fn page(log: &mut LogServiceClient<Channel>, tag: &str, from: i64) -> Result<i64, String> {
    let format = v1::RecordFormat::Records.into();
    let request = v1::FetchRequest { max_bytes: 8 << 10, format, ..fetch("orders", 0, from) };
    let page = data(log.fetch(request).await.expect("answered").into_inner().results.remove(0))?;
    let values: Vec<_> = page.records.iter().map(|record| record.value().to_vec()).collect();
    let expected: Vec<_> = (from..page.next_offset).map(|offset| value(tag, offset).into_bytes()).collect();
    assert!(!values.is_empty() && values == expected, "at {from}");
    Ok(page.next_offset)
}

async fn records_read_from_log(node: &TestNode) -> String {
    let metrics = node.http("/metrics").await.1;
    let name = "highwater_topic_consumed_records_total{topic=\"orders\"} ";
    metrics.lines().find_map(|line| line.strip_prefix(name)).expect("a metric").to_owned()
}

#[tokio::test]
async fn the_pages_of_read_come_from_the_kept_batch() {
    let node = TestNode::start().await;
    fill(&node, "a", Compression::None).await;
    let mut client = RecordServiceClient::new(node.connect().await);
    let mut request = v1::ReadRequest { topic: "orders".to_owned(), max_records: 100, ..Default::default() };
    for number in 0..20_i64 {
        let page = client.read(request.clone()).await.expect("records").into_inner();
        assert_eq!(page.records[0].offset, number * 100);
        request.cursor = page.cursor;
    }
    assert_eq!(records_read_from_log(&node).await, RECORDS.to_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_is_read_from_the_log_once_for_all_its_pages_and_then_forgotten() {
    for compression in [Compression::None, Compression::Zstd] {
        let node = TestNode::start().await;
        let (mut log, mut next) = (fill(&node, "a", compression).await, 0);
        while next < RECORDS {
            next = page(&mut log, "a", next).await.expect("records");
        }
        assert_eq!(records_read_from_log(&node).await, RECORDS.to_string());
        until("the memory is free", || node.node.broker().partitions().outbound().held_bytes() == 0).await;
    }
}

#[tokio::test]
async fn a_kept_batch_serves_neither_deleted_records_nor_a_recreated_topic() {
    let node = TestNode::start().await;
    let (mut log, mut admin) = (fill(&node, "a", Compression::None).await, node.admin().await);
    let next = page(&mut log, "a", 0).await.expect("records");
    let partitions = vec![v1::DeleteRecordsPartition { partition: 0, before_offset: 1000 }];
    let request = v1::DeleteRecordsRequest { topic: "orders".to_owned(), partitions, ..Default::default() };
    admin.delete_records(request).await.expect("deleted");
    assert_eq!(page(&mut log, "a", next).await, Err("OFFSET_OUT_OF_RANGE".to_owned()));
    page(&mut log, "a", 1000).await.expect("records");

    let request = v1::DeleteTopicRequest { topic: "orders".to_owned(), ..Default::default() };
    admin.delete_topic(request).await.expect("deleted");
    fill(&node, "b", Compression::None).await;
    page(&mut log, "b", next).await.expect("records");
}

#[tokio::test]
async fn a_kept_batch_counts_as_memory_for_responses_and_gives_way_to_them() {
    let node = TestNode::start().await;
    let mut log = fill(&node, "a", Compression::Zstd).await;
    let next = page(&mut log, "a", 0).await.expect("records");
    let budget = node.node.broker().partitions().outbound().clone();
    assert!(budget.held_bytes() > 500_000);
    let _responses = budget.count(budget.capacity_bytes() - 100_000);
    page(&mut log, "a", next).await.expect("records");
    assert!(!budget.shortage().is_recent(), "the reader waited until the batch expired");
}
