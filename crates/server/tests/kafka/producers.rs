//! Tests idempotent producers that use Kafka's protocol.

use highwater_harness::eventually;
use highwater_kafka_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use highwater_kafka_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_proto::v1;
use highwater_records::BatchBuilder;
use highwater_types::{Clock as _, ProducerEpoch, ProducerId, Sequence, SystemClock, TimestampMs};

use crate::support::kafka_client::KafkaClient;
use crate::support::simulated::NOW;
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{TestNode, describe, until_healthy_at, with_kafka};

/// Last version of `Produce` that identifies topics by name.
const VERSION: i16 = 12;

async fn with_orders() -> (TestNode, KafkaClient) {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
    node.create("orders", 1, &[]).await;
    let client = KafkaClient::connect(&node).await;
    (node, client)
}

/// Returns a produce request with one record.
fn batch(producer: i64, epoch: i16, sequence: i32) -> ProduceRequest {
    batch_at(SystemClock.now(), producer, epoch, sequence)
}

fn batch_at(time: TimestampMs, producer: i64, epoch: i16, sequence: i32) -> ProduceRequest {
    let mut builder =
        BatchBuilder::new().producer(ProducerId(producer), ProducerEpoch(epoch), Sequence(sequence));
    builder.append(None, Some(b"value"), &[], time).expect("fits");
    let records = builder.build().expect("not empty").into_bytes();
    let partition = PartitionProduceData { index: 0, records: Some(records) };
    let topic =
        TopicProduceData { name: "orders".to_owned(), partition_data: vec![partition], ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() }
}

async fn answer(client: &mut KafkaClient) -> PartitionProduceResponse {
    let mut response: ProduceResponse = client.receive(Api::Produce, VERSION).await;
    response.responses.remove(0).partition_responses.remove(0)
}

async fn produce(client: &mut KafkaClient, request: &ProduceRequest) -> PartitionProduceResponse {
    client.send(Api::Produce, VERSION, request).await;
    answer(client).await
}

#[tokio::test]
async fn each_producer_gets_an_id_and_writes_each_batch_once() {
    let (_node, mut client) = with_orders().await;
    let mut ids = Vec::new();
    for _ in 0..2 {
        let request = InitProducerIdRequest::default();
        let producer: InitProducerIdResponse = client.call(Api::InitProducerId, &request).await;
        assert_eq!((producer.error_code, producer.producer_epoch), (ErrorCode::None.code(), 0));
        ids.push(producer.producer_id);
    }
    assert_ne!(ids[0], ids[1]);
    for (sequence, offset) in [(0, 0), (1, 1), (0, 0), (1, 1), (2, 2)] {
        let produced = produce(&mut client, &batch(ids[0], 0, sequence)).await;
        assert_eq!((produced.error_code, produced.base_offset), (ErrorCode::None.code(), offset));
    }
}

#[tokio::test]
async fn a_producer_that_the_partition_does_not_know_goes_on_at_its_sequence() {
    let (_node, mut client) = with_orders().await;
    // The partition has no state for this producer, as if the topic had been created again.
    for sequence in 70..73 {
        client.send(Api::Produce, VERSION, &batch(5, 0, sequence)).await;
    }
    for offset in 0..3 {
        let produced = answer(&mut client).await;
        assert_eq!((produced.error_code, produced.base_offset), (ErrorCode::None.code(), offset));
    }
    assert_eq!(produce(&mut client, &batch(5, 0, 71)).await.base_offset, 1, "a retry");
    let gap = produce(&mut client, &batch(5, 0, 80)).await;
    assert_eq!(gap.error_code, ErrorCode::OutOfOrderSequenceNumber.code());
    assert_eq!(gap.log_start_offset, 0, "Java's producer needs it");
    assert_eq!(produce(&mut client, &batch(5, 1, 0)).await.error_code, ErrorCode::None.code());
    assert_eq!(produce(&mut client, &batch(5, 0, 73)).await.error_code, ErrorCode::InvalidProducerEpoch.code());
}

#[tokio::test]
async fn a_rejected_first_batch_is_not_overtaken_by_the_second_even_on_another_connection() {
    for first in [0, 70] {
        let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
        let rejected = produce(&mut KafkaClient::connect(&node).await, &batch(5, 0, first)).await;
        assert_eq!(rejected.error_code, ErrorCode::UnknownTopicOrPartition.code());
        node.create("orders", 1, &[]).await;
        let mut client = KafkaClient::connect(&node).await;
        let second = produce(&mut client, &batch(5, 0, first + 1)).await;
        assert_eq!(second.error_code, ErrorCode::NotEnoughReplicas.code(), "all clients retry this error");
        for (sequence, offset) in [(first, 0), (first + 1, 1)] {
            let produced = produce(&mut client, &batch(5, 0, sequence)).await;
            assert_eq!((produced.error_code, produced.base_offset), (ErrorCode::None.code(), offset));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_gap_behind_a_passing_refusal_is_retried_and_only_a_lasting_one_is_out_of_order() {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    nodes[0].create("orders", 1).await;
    let leader = describe(&nodes[0], "orders").await.partitions[0].leader_node_id.expect("led") as u8;
    let node = nodes.remove(usize::from(leader) - 1);
    let mut client = node.kafka_client();
    let mut send = async |sequence| produce(&mut client, &batch_at(NOW, 5, 0, sequence)).await.error_code;
    assert_eq!(send(0).await, 0);
    for follower in nodes.drain(..) {
        follower.stop().await;
    }
    eventually("the leader has lost its majority", async || send(0).await != 0).await;
    assert_eq!(send(1).await, ErrorCode::LeaderNotAvailable.code());
    for id in (1..=3).filter(|id| *id != leader) {
        nodes.push(cluster.start_node(id).await);
    }
    until_healthy_at(node.admin(), 3).await;
    assert_eq!([send(2).await, send(3).await], [ErrorCode::NotEnoughReplicas.code(); 2]);
    assert_eq!(send(2).await, ErrorCode::OutOfOrderSequenceNumber.code(), "the retries began without 1");
    assert_eq!([send(1).await, send(2).await, send(3).await], [0; 3]);
}

/// When the old leader refuses a batch, librdkafka can send the next one to the new leader before it has queued the retry.
#[tokio::test(start_paused = true)]
async fn a_batch_that_overtakes_a_retry_at_a_new_leader_is_sent_again() {
    let (_cluster, nodes) = SimulatedCluster::start().await;
    nodes[0].create("orders", 1).await;
    let lead = async |to_node_id| {
        let transfer =
            v1::TransferLeaderRequest { topic: "orders".to_owned(), to_node_id, ..Default::default() };
        nodes[0].admin().transfer_leader(transfer).await.expect("it leads");
    };
    let mut client = nodes[0].kafka_client();
    let mut send =
        async |producer, sequence| produce(&mut client, &batch_at(NOW, producer, 0, sequence)).await.error_code;
    let (again, elsewhere) = (ErrorCode::NotEnoughReplicas.code(), ErrorCode::NotLeaderOrFollower.code());
    // What node 1 has refused as a follower, or in an earlier term, does not make a batch the producer's oldest.
    let [never_refused, refused_by_follower, refused_earlier, unknown] = [5, 6, 7, 8];
    lead(2).await;
    lead(1).await;
    for producer in [never_refused, refused_by_follower, refused_earlier] {
        eventually("node 1 takes batches", async || send(producer, 0).await == 0).await;
    }
    assert_ne!(send(refused_earlier, 2).await, 0);
    lead(2).await;
    for producer in [refused_by_follower, unknown] {
        assert_eq!(send(producer, 2).await, elsewhere);
    }
    lead(1).await;
    eventually("node 1 takes batches", async || send(never_refused, 0).await == 0).await;

    let mut answers = Vec::new();
    for producer in [never_refused, refused_by_follower, refused_earlier, unknown] {
        answers.push([send(producer, 2).await, send(producer, 1).await, send(producer, 2).await]);
    }
    assert_eq!(answers, [[again, 0, 0]; 4]);
    let lasting_gap = [send(never_refused, 9).await, send(never_refused, 9).await];
    assert_eq!(lasting_gap, [again, ErrorCode::OutOfOrderSequenceNumber.code()]);
}

#[tokio::test]
async fn a_batch_is_written_even_if_its_request_has_no_time_to_wait() {
    let (_node, mut client) = with_orders().await;
    produce(&mut client, &ProduceRequest { timeout_ms: 0, ..batch(5, 0, 0) }).await;
    assert_eq!(produce(&mut client, &batch(5, 0, 1)).await.base_offset, 1);
}

/// KafkaJS asks only its first broker for the supported versions.
#[tokio::test]
async fn the_first_request_of_a_connection_may_be_large() {
    let (_node, mut client) = with_orders().await;
    let mut request = batch(5, 0, 0);
    let filler = PartitionProduceData { index: 1, records: Some(vec![0; 5 << 20].into()) };
    request.topic_data[0].partition_data.push(filler);
    assert_eq!(produce(&mut client, &request).await.error_code, ErrorCode::None.code());
}

/// Clients send requests without waiting for the responses to earlier ones.
#[tokio::test]
async fn pipelined_requests_are_executed_and_answered_in_order() {
    const LATEST: i64 = -1;
    let (_node, mut client) = with_orders().await;
    for sequence in 0..3 {
        client.send(Api::Produce, VERSION, &batch(5, 0, sequence)).await;
    }
    let end = ListOffsetsPartition { timestamp: LATEST, ..Default::default() };
    let topic = ListOffsetsTopic { name: "orders".to_owned(), partitions: vec![end] };
    let request = ListOffsetsRequest { topics: vec![topic], ..Default::default() };
    let version = *Api::ListOffsets.versions().end();
    client.send(Api::ListOffsets, version, &request).await;
    client.send(Api::Produce, VERSION, &batch(5, 0, 3)).await;
    for offset in 0..3 {
        assert_eq!(answer(&mut client).await.base_offset, offset);
    }
    let found: ListOffsetsResponse = client.receive(Api::ListOffsets, version).await;
    assert_eq!(found.topics[0].partitions[0].offset, 3, "after the batches before it, and before the next one");
    assert_eq!(answer(&mut client).await.base_offset, 3);
}

#[tokio::test]
async fn a_batch_without_acknowledgement_is_not_answered_and_its_failure_closes_the_connection() {
    let (_node, mut client) = with_orders().await;
    let unacknowledged = |sequence| ProduceRequest { acks: 0, ..batch(5, 0, sequence) };
    client.send(Api::Produce, VERSION, &unacknowledged(0)).await;
    assert_eq!(
        produce(&mut client, &batch(5, 0, 1)).await.base_offset,
        1,
        "the first response is for this batch"
    );
    // The partition rejects this batch, because there is a gap before it.
    client.send(Api::Produce, VERSION, &unacknowledged(7)).await;
    assert_eq!(client.receive_encoded().await, None);
}
