//! Tests what Kafka's clients see of transactions, with both versions of KIP-890.

use highwater_client::{Admin, Client, TopicPartition, v1};
use highwater_harness::{eventually, soon};
use highwater_kafka_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
};
use highwater_kafka_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use highwater_kafka_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use highwater_kafka_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use highwater_kafka_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use highwater_kafka_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse,
};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_records::BatchBuilder;
use highwater_types::{
    Clock as _, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, SystemClock, TimestampMs,
};

use crate::support::kafka_client::KafkaClient;
use crate::support::simulated::{NOW, Simulated, live};
use crate::support::{TestNode, until_healthy, until_healthy_at, until_led, with_kafka};

const TOPIC: &str = "orders";
const ID: &str = "checkout";
const READ_COMMITTED: i8 = 1;
const LATEST: i64 = -1;

#[derive(Clone, Copy)]
struct Versions {
    produce: i16,
    end: i16,
}

const OLDER: Versions = Versions { produce: 11, end: 4 };
const NEWER: Versions = Versions { produce: 12, end: 5 };

struct Producer {
    client: KafkaClient,
    versions: Versions,
    id: i64,
    epoch: i16,
    /// Timestamp of the records. A node refuses one that is far ahead of its clock.
    timestamp: TimestampMs,
}

async fn started(versions: Versions, transaction_timeout_ms: i32) -> (TestNode, Producer) {
    let node = TestNode::start_in(tempfile::tempdir().unwrap(), with_kafka).await;
    node.create(TOPIC, 1, &[]).await;
    until_healthy(&node, 1).await;
    let producer =
        Producer::init(KafkaClient::connect(&node).await, versions, transaction_timeout_ms, SystemClock.now())
            .await;
    (node, producer)
}

fn admin(node: &TestNode) -> Admin {
    Client::connect([node.node.grpc_address().to_string()]).unwrap().admin()
}

impl Producer {
    async fn init(
        mut client: KafkaClient,
        versions: Versions,
        transaction_timeout_ms: i32,
        timestamp: TimestampMs,
    ) -> Self {
        let request = InitProducerIdRequest {
            transactional_id: Some(ID.into()),
            transaction_timeout_ms,
            ..Default::default()
        };
        let assigned: InitProducerIdResponse = client.call(Api::InitProducerId, &request).await;
        assert_eq!(
            (assigned.error_code, assigned.producer_epoch),
            (0, 0),
            "Flink recognizes a new id by its epoch"
        );
        Self { client, versions, id: assigned.producer_id, epoch: 0, timestamp }
    }

    async fn add_partition(&mut self) {
        self.add_partition_of(TOPIC).await;
    }

    async fn add_partition_of(&mut self, topic: &str) {
        let topics = vec![AddPartitionsToTxnTopic { name: topic.into(), partitions: vec![0] }];
        let request = AddPartitionsToTxnRequest {
            transactional_id: ID.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics,
        };
        let code = soon("the previous transaction ends", async {
            loop {
                let added: AddPartitionsToTxnResponse =
                    self.client.call(Api::AddPartitionsToTxn, &request).await;
                let code = added.results_by_topic[0].results_by_partition[0].partition_error_code;
                if code != ErrorCode::ConcurrentTransactions.code() {
                    return code;
                }
            }
        });
        assert_eq!(code.await, 0);
    }

    async fn produce(&mut self, sequence: i32) -> i16 {
        self.send(BatchBuilder::new().transactional(true), sequence).await
    }

    async fn send(&mut self, builder: BatchBuilder, sequence: i32) -> i16 {
        let mut batch = builder.producer(ProducerId(self.id), ProducerEpoch(self.epoch), Sequence(sequence));
        batch.append(None, Some(b"value"), &[], self.timestamp).unwrap();
        let partition_data =
            vec![PartitionProduceData { index: 0, records: Some(batch.build().unwrap().into_bytes()) }];
        let topic_data = vec![TopicProduceData { name: TOPIC.into(), partition_data, ..Default::default() }];
        let request =
            ProduceRequest { transactional_id: Some(ID.into()), acks: -1, timeout_ms: 30_000, topic_data };
        let produced: ProduceResponse =
            self.client.call_version(Api::Produce, self.versions.produce, &request).await;
        produced.responses[0].partition_responses[0].error_code
    }

    fn end_request(&self, committed: bool) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: ID.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        }
    }

    async fn end(&mut self, committed: bool) -> EndTxnResponse {
        self.client.call_version(Api::EndTxn, self.versions.end, &self.end_request(committed)).await
    }

    async fn find(&mut self, timestamp: i64, isolation_level: i8) -> i64 {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, isolation_level, topics, timeout_ms: 30_000 };
        self.client.call::<ListOffsetsResponse>(Api::ListOffsets, &request).await.topics[0].partitions[0].offset
    }

    /// Waits until the log is stable up to `end`, and returns where its aborted transactions begin.
    async fn aborted_below(&mut self, end: i64) -> Vec<i64> {
        eventually("the markers are written", async || self.find(LATEST, READ_COMMITTED).await == end).await;
        let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
        let request = FetchRequest { isolation_level: READ_COMMITTED, topics, ..Default::default() };
        let fetched: FetchResponse = self.client.call_version(Api::Fetch, 12, &request).await;
        let data = &fetched.responses[0].partitions[0];
        assert_eq!(data.last_stable_offset, end);
        data.aborted_transactions.iter().flatten().map(|aborted| aborted.first_offset).collect()
    }

    async fn stage_offset(&mut self, committed_offset: i64) {
        let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() }];
        let topics = vec![TxnOffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id: ID.into(),
            group_id: ID.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics,
            ..Default::default()
        };
        let staged: TxnOffsetCommitResponse = self.client.call_version(Api::TxnOffsetCommit, 5, &request).await;
        assert_eq!(staged.topics[0].partitions[0].error_code, 0);
    }

    async fn group_offset(&mut self, require_stable: bool) -> Result<i64, i16> {
        let topics = Some(vec![OffsetFetchRequestTopic { name: TOPIC.into(), partition_indexes: vec![0] }]);
        let request = OffsetFetchRequest { group_id: ID.into(), topics, require_stable, ..Default::default() };
        let fetched: OffsetFetchResponse = self.client.call_version(Api::OffsetFetch, 7, &request).await;
        let partition = &fetched.topics[0].partitions[0];
        if partition.error_code == 0 { Ok(partition.committed_offset) } else { Err(partition.error_code) }
    }
}

#[tokio::test]
async fn no_search_for_committed_records_finds_an_open_one() {
    let (_node, mut producer) = started(NEWER, 60_000).await;
    assert_eq!(producer.produce(0).await, 0);
    for (timestamp, uncommitted, committed) in [(LATEST, 1, 0), (1, 0, -1)] {
        assert_eq!(
            (producer.find(timestamp, 0).await, producer.find(timestamp, READ_COMMITTED).await),
            (uncommitted, committed)
        );
    }
    producer.end(true).await;
    assert!(producer.aborted_below(2).await.is_empty());
    assert_eq!(producer.find(1, READ_COMMITTED).await, 0);
}

#[tokio::test]
async fn late_requests_of_an_older_client_neither_open_nor_end_a_transaction() {
    let (node, mut producer) = started(OLDER, 60_000).await;
    producer.add_partition().await;
    assert_eq!((producer.produce(0).await, producer.end(true).await.error_code), (0, 0));
    assert!(producer.aborted_below(2).await.is_empty());
    assert_eq!(producer.produce(1).await, ErrorCode::InvalidTxnState.code());

    let mut given_up = std::mem::replace(&mut producer.client, KafkaClient::connect(&node).await);
    producer.add_partition().await;
    assert_eq!(producer.produce(1).await, 0);
    given_up.send(Api::EndTxn, OLDER.end, &producer.end_request(true)).await;

    assert_eq!(given_up.receive_encoded().await, None);
    assert_eq!((producer.end(false).await.error_code, producer.aborted_below(4).await), (0, vec![2]));
}

/// Flink does this when it restores a checkpoint.
#[tokio::test]
async fn another_process_can_commit_with_the_same_epoch_and_do_so_again() {
    for (first, second) in [(OLDER, OLDER), (NEWER, NEWER), (NEWER, OLDER), (OLDER, NEWER)] {
        let (node, mut producer) = started(NEWER, 3_600_000).await;
        assert_eq!(producer.produce(0).await, 0);
        for versions in [first, second] {
            (producer.client, producer.versions) = (KafkaClient::connect(&node).await, versions);
            assert_eq!(producer.end(true).await.error_code, 0);
        }
        assert!(producer.aborted_below(2).await.is_empty());
    }
}

#[test]
fn a_commit_after_the_timeout_counts_as_fenced() {
    for versions in [OLDER, NEWER] {
        live(async {
            let node = Simulated::with_running_clock(|config| config).await;
            node.create(TOPIC, 1).await;
            until_healthy_at(AdminServiceClient::new(node.channel()), 1).await;
            let mut producer = Producer::init(node.kafka_client(), versions, 1, NOW).await;
            producer.add_partition().await;
            producer.aborted_below(1).await;
            assert_eq!(producer.produce(0).await, ErrorCode::InvalidProducerEpoch.code());
            assert_eq!(producer.end(true).await.error_code, ErrorCode::ProducerFenced.code());
        });
    }
}

#[tokio::test]
async fn an_offset_is_unstable_until_its_transaction_ends_and_counts_only_after_a_commit() {
    let (_node, mut producer) = started(NEWER, 60_000).await;
    for (commits, expected) in [(false, -1), (true, 7)] {
        producer.stage_offset(7).await;
        assert_eq!(producer.group_offset(false).await, Ok(-1));
        assert_eq!(producer.group_offset(true).await, Err(ErrorCode::UnstableOffsetCommit.code()));

        producer.epoch = producer.end(commits).await.producer_epoch;

        soon("the offset is stable", async { while producer.group_offset(true).await.is_err() {} }).await;
        assert_eq!(producer.group_offset(true).await, Ok(expected));
    }
}

#[tokio::test]
async fn after_an_undelete_a_commit_in_the_same_epoch_leaves_aborted_records_aborted() {
    let (node, mut producer) = started(OLDER, 60_000).await;
    node.create("other", 1, &[]).await;
    producer.add_partition().await;
    assert_eq!(producer.produce(0).await, 0);
    admin(&node)
        .delete_topic(v1::DeleteTopicRequest { topic: TOPIC.into(), ..Default::default() })
        .await
        .unwrap();
    assert_eq!(producer.end(false).await.error_code, 0);
    producer.add_partition_of("other").await;
    assert_eq!(producer.end(true).await.error_code, 0);

    let undeletion = v1::UndeleteTopicRequest { topic: TOPIC.into(), ..Default::default() };
    admin(&node).undelete_topic(undeletion).await.unwrap();
    until_led(&node, TOPIC).await;
    producer.add_partition().await;

    assert_eq!((producer.produce(1).await, producer.end(true).await.error_code), (0, 0));
    assert_eq!(producer.aborted_below(4).await, [0]);
}

#[tokio::test]
async fn a_pending_transaction_undoes_neither_a_reset_nor_a_deletion() {
    enum Change {
        Reset,
        DeleteOffset,
        DeleteGroup,
    }
    let (node, mut producer) = started(NEWER, 60_000).await;
    let admin = admin(&node);
    producer.add_partition().await;
    for (change, expected) in [(Change::Reset, 0), (Change::DeleteOffset, -1), (Change::DeleteGroup, -1)] {
        producer.stage_offset(7).await;
        let partition = TopicPartition::new(TOPIC, PartitionIndex(0));
        let changed = match change {
            Change::Reset => admin.reset_offsets(ID, &[(partition, Offset(0))]).await.unwrap().remove(0),
            Change::DeleteOffset => admin.delete_offsets(ID, &[partition]).await.unwrap().remove(0),
            Change::DeleteGroup => admin.delete_group(ID).await,
        };
        changed.unwrap();

        producer.epoch = producer.end(true).await.producer_epoch;

        // This waits for the markers.
        producer.add_partition().await;
        assert_eq!(producer.group_offset(true).await, Ok(expected));
    }
}

#[tokio::test]
async fn a_plain_batch_inside_its_producers_transaction_is_refused() {
    for versions in [OLDER, NEWER] {
        let (_node, mut producer) = started(versions, 60_000).await;
        producer.add_partition().await;
        assert_eq!(producer.produce(0).await, 0);
        assert_eq!(producer.send(BatchBuilder::new(), 1).await, ErrorCode::InvalidTxnState.code());
        assert_eq!(producer.produce(1).await, 0);
    }
}

#[tokio::test]
async fn a_first_transactional_batch_that_skips_a_sequence_is_refused_however_often_it_is_sent() {
    let (_node, mut producer) = started(NEWER, 60_000).await;
    for _ in 0..2 {
        assert_eq!(producer.produce(1).await, ErrorCode::OutOfOrderSequenceNumber.code());
    }
    assert_eq!((producer.produce(0).await, producer.produce(1).await), (0, 0));
}
