//! Tests that a node notices groups without progress while nobody asks, in simulated time.

use std::time::Duration;

use highwater_client::{Admin, ProducerConfig, ProducerRecord, TopicPartition};
use highwater_proto::v1;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_types::PartitionIndex;
use tokio::time::sleep;

use crate::support::simulated::{Simulated, live_for, seeded};

const MINUTE: Duration = Duration::from_secs(60);

/// Starts a node with a topic that has two records.
async fn node_with_orders() -> (Simulated, Admin) {
    let node = Simulated::with_running_clock(|config| config).await;
    node.create("orders", 1).await;
    let client = node.client(seeded(2));
    let producer = client.producer(ProducerConfig::default()).expect("the defaults are valid");
    for value in ["poison", "next"] {
        producer.send("orders", ProducerRecord::value(value)).await.expect("queued").await.expect("stored");
    }
    (node, client.admin())
}

/// Joins the group, and returns the token with which the member holds the first record.
async fn take_first_record(node: &Simulated) -> String {
    let mut request = v1::PollRequest {
        group: "billing".to_owned(),
        topics: vec!["orders".to_owned()],
        max_records: 1,
        wait_ms: Some(1000),
        ..Default::default()
    };
    loop {
        let polled = RecordServiceClient::new(node.channel()).poll(request.clone()).await.expect("polled");
        let v1::PollResponse { records, token, .. } = polled.into_inner();
        if !records.is_empty() {
            return token;
        }
        request.token = token;
    }
}

async fn commit(node: &Simulated, request: v1::CommitRequest) {
    let request = v1::CommitRequest { group: "billing".to_owned(), ..request };
    RecordServiceClient::new(node.channel()).commit(request).await.expect("accepted");
}

#[test]
fn a_member_that_hangs_is_reported_until_it_commits() {
    live_for(MINUTE, async {
        let (node, admin) = node_with_orders().await;
        let token = take_first_record(&node).await;
        sleep(MINUTE / 4).await;
        assert!(admin.stalled_groups("").await.unwrap().is_empty(), "it may just be busy");

        sleep(MINUTE / 2).await;
        let stall = admin.stalled_groups("").await.unwrap()["billing"];
        assert!(!stall.is_crash_loop && stall.duration >= MINUTE / 2, "{stall:?}");
        let partitions = admin.stalled_partitions("billing").await.unwrap();
        assert!(partitions.contains_key(&TopicPartition::new("orders", PartitionIndex(0))), "{partitions:?}");

        commit(&node, v1::CommitRequest { token, ..Default::default() }).await;
        assert!(admin.stalled_partitions("billing").await.unwrap().is_empty());
    });
}

#[test]
fn members_that_give_up_on_the_same_record_are_a_crash_loop() {
    live_for(MINUTE * 2, async {
        let (node, admin) = node_with_orders().await;
        for _ in 0..5 {
            let token = take_first_record(&node).await;
            commit(&node, v1::CommitRequest { token, leave: true, abandon: true, ..Default::default() }).await;
            sleep(MINUTE / 4).await;
        }
        let stall = admin.stalled_groups("").await.unwrap()["billing"];
        assert!(stall.is_crash_loop && stall.restarts >= 2, "{stall:?}");
    });
}
