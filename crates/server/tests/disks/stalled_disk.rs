//! Tests a node on a disk whose syncs hang. Once a partition's queue on a produce stream is full, the node
//! rejects further requests for that partition with `THROTTLED` and does not append their records. Other
//! requests on the stream are still processed. The partition resumes as soon as the disk does.

use std::sync::Arc;
use std::time::Duration;

use highwater_harness::{soon, timeout_without_stalls};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_server::{NodeConfig, NodeData, NodeEnvironment};
use highwater_storage::journal::JournalOptions;
use highwater_types::{ClusterId, NodeId, SystemRandom, limits};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::support::broker_on_store::{open, serve};
use crate::support::gated_disk::GatedDisk;
use crate::support::{TestNode, append, batch, bounds, describe, produce, until_healthy};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_partition_is_throttled_and_does_not_delay_others_on_its_stream() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (disk, gate) = GatedDisk::new(directory.path());
    let store = open(disk, JournalOptions::default());
    let channel = serve(store, ClusterId::draw(&SystemRandom)).await;
    let mut log = LogServiceClient::new(channel.clone());
    let create = v1::CreateTopicRequest { name: "orders".into(), ..Default::default() };
    AdminServiceClient::new(channel).create_topic(create).await.expect("created");
    assert_eq!(append(&mut log, "orders", 0, b"first").await, 0);

    gate.close();
    let lane = u64::try_from(limits::PRODUCE_LANE_REQUESTS_MAX).expect("small");
    let (sender, receiver) = mpsc::channel(1);
    let one = batch(1, 10).into_bytes();
    let send = async |correlation_id: u64, topic: &str| {
        let request = Some(produce(topic, 0, one.clone()));
        sender.send(v1::ProduceStreamRequest { correlation_id, request }).await.expect("open");
    };
    let opened = soon("the stream", log.produce_stream(ReceiverStream::new(receiver))).await;
    let mut answers = opened.expect("opened").into_inner();
    let beyond = 5;
    for correlation_id in 0..lane + beyond {
        soon("it is taken", send(correlation_id, "orders")).await;
    }
    let elsewhere = lane + beyond;
    send(elsewhere, "nothing").await;
    let answer = soon("the other's answer", answers.message()).await.expect("lives on").expect("goes on");
    assert_eq!(answer.correlation_id, elsewhere, "the lane itself has no answer yet");

    gate.open();
    for correlation_id in 0..lane + beyond {
        let answer = soon("an answer", answers.message()).await.expect("lives on").expect("goes on");
        assert_eq!(answer.correlation_id, correlation_id);
        match answer.result.expect("always set") {
            v1::produce_stream_response::Result::Ack(_) => assert!(correlation_id < lane),
            v1::produce_stream_response::Result::Error(error) => {
                assert!(correlation_id >= lane, "{correlation_id}: {error:?}");
                assert_eq!((error.code.as_str(), error.retriable), ("THROTTLED", true));
            }
        }
    }
    let end = i64::try_from(lane).expect("small") + 1;
    assert_eq!(bounds(&mut log, "orders", 0).await, Ok((0, end)), "what was refused was not written");
    send(0, "orders").await;
    let answer = soon("an answer", answers.message()).await.expect("lives on").expect("goes on");
    assert!(matches!(answer.result, Some(v1::produce_stream_response::Result::Ack(_))), "{answer:?}");
}

/// All nodes share the only worker, so the test ends only if that worker never waits for the frozen disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_on_a_frozen_file_system_gives_way_and_says_why() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (disk, _) = GatedDisk::new(directory.path());
    let (writes, first) = (Arc::clone(&disk.writes), TestNode::start().await);
    let seed = first.node.grpc_address().to_string();
    let _second = TestNode::join(2, &seed).await;
    let frozen = TestNode::start_on(
        |config| NodeConfig { node: NodeId(3), seeds: vec![seed], ..config },
        async |parts| NodeEnvironment { data: NodeData::Disk(Arc::new(disk)), ..parts },
    )
    .await;
    let topics = [("used", "fsync"), ("relaxed", "memory"), ("fresh", "fsync")];
    for (topic, durability) in topics {
        first.create_replicated(topic, 3, 3, &[("durability", durability)]).await;
    }
    until_healthy(&first, 3).await;
    let log = first.log().await;
    let write = async |topic: &str, partition| {
        while log.clone().produce(produce(topic, partition, batch(1, 10).into_bytes())).await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let write_to = |count: usize| {
        futures_util::future::join_all(
            topics[..count].iter().flat_map(|(topic, _)| [0, 1, 2].map(|partition| write(topic, partition))),
        )
    };
    soon("the segments exist", write_to(2)).await;

    writes.close();
    let written = timeout_without_stalls(Duration::from_secs(15), write_to(3)).await;
    let (faults, metrics) = (frozen.node.broker().admin().faults(), frozen.http("/metrics").await.1);
    writes.open();
    written.expect("other nodes take over");
    assert!(faults[0].message.starts_with("the disk of node 3 hangs"), "{faults:?}");
    assert!(metrics.contains("highwater_node_faults{kind=\"disk_hung\"} 1"));
    until_healthy(&first, 3).await;
    let partitions = describe(&first, "used").await.partitions;
    assert!(partitions.iter().all(|partition| partition.leader_node_id != Some(3)), "it is back at once");
}
