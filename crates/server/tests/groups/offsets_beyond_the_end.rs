//! Tests attempts to reset a group's offset to a value above the high watermark (for example, a timestamp
//! passed by mistake). Such an offset is rejected with an error that contains the high watermark, and the
//! committed offset does not change.

use highwater_proto::v1;
use highwater_proto::v1::group_service_client::GroupServiceClient;

use crate::support::{TestNode, append, once_led, three_nodes};

fn reset(offsets: &[(u32, i64)]) -> v1::ResetOffsetsRequest {
    let reset = |(partition, offset): &(u32, i64)| v1::OffsetReset {
        topic: "orders".to_owned(),
        partition: *partition,
        offset: *offset,
        ..v1::OffsetReset::default()
    };
    v1::ResetOffsetsRequest { group: "billing".to_owned(), offsets: offsets.iter().map(reset).collect() }
}

/// Resets offsets. Returns the error, if any, for each offset.
async fn errors(node: &TestNode, offsets: &[(u32, i64)]) -> Vec<Option<(String, String)>> {
    let mut client = GroupServiceClient::new(node.connect().await);
    let results = once_led(async || client.reset_offsets(reset(offsets)).await).await.results;
    results.into_iter().map(|result| result.error.map(|error| (error.code, error.message))).collect()
}

async fn committed(node: &TestNode) -> Vec<(u32, Option<i64>)> {
    let request = v1::FetchOffsetsRequest { group: "billing".to_owned(), topics: Vec::new() };
    let mut client = GroupServiceClient::new(node.connect().await);
    let offsets = once_led(async || client.fetch_offsets(request.clone()).await).await.offsets;
    offsets.into_iter().map(|offset| (offset.partition, offset.offset)).collect()
}

#[tokio::test]
async fn resetting_an_offset_above_the_high_watermark_is_refused() {
    let nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 3, 1, &[]).await;
    let mut log = nodes[0].log().await;
    for number in 0..9 {
        append(&mut log, "orders", number % 3, b"order").await;
    }
    // The partitions have different leaders. Send the request to each node once.
    for node in &nodes {
        assert_eq!(errors(node, &[(0, 1), (1, 3), (2, 0)]).await, [None, None, None]);
        let told = errors(node, &[(0, 1_766_000_000), (1, 2), (2, 4)]).await;
        for refused in [&told[0], &told[2]] {
            let (code, message) = refused.as_ref().expect("beyond the end");
            assert!(
                code == "OFFSET_OUT_OF_RANGE" && message.contains("the log, which is 3"),
                "{code}: {message}"
            );
        }
        assert_eq!(told[1], None);
        assert_eq!(committed(node).await, [(0, Some(1)), (1, Some(2)), (2, Some(0))]);
    }
    for node in nodes {
        node.stop().await;
    }
}
