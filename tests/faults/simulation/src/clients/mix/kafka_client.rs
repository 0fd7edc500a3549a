//! Writes and reads over Kafka's protocol, whose requests can be repeated one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_checker::Violation;
use highwater_kafka_wire::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use highwater_kafka_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
};
use highwater_kafka_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use highwater_kafka_wire::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use highwater_kafka_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};
use highwater_kafka_wire::{Api, Message};
use highwater_records::{BatchBuilder, split_compacted_batches};
use highwater_types::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::model::{Log, Outcome};
use super::{GROUP, Problem};
use crate::clients::impatience;
use crate::clients::kafka_connection::KafkaConnection;
use crate::machine::name_of;
use crate::network::{KAFKA_PORT, SimNetwork};
use crate::seeded_random::SeededRandom;

const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1200);
/// For all requests whose version makes no difference to transactions.
const VERSION: i16 = 3;
/// Names topics by id. As in Kafka, a node with older metadata takes a name for the deleted topic that had it.
const FETCH_VERSION: i16 = 13;
const READ_COMMITTED: i8 = 1;

pub(super) struct KafkaClient {
    network: SimNetwork,
    nodes: u64,
    chance: SeededRandom,
    idle: Mutex<BTreeMap<u64, KafkaConnection>>,
    /// The node that has last accepted a request.
    first_choice: Mutex<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TransactionVersion {
    /// All transactions of a producer have the same epoch, as with librdkafka.
    One,
    /// Each transaction has its own epoch, and the nodes add its partitions, as with the Java client.
    Two,
}

pub(super) struct Producer {
    version: TransactionVersion,
    transactional_id: Option<String>,
    id: i64,
    epoch: i16,
    /// The next one for each topic id and partition.
    sequences: BTreeMap<(String, PartitionIndex), i32>,
}

impl Producer {
    pub(super) fn advance(&mut self, log: &Log, records: usize) {
        *self.sequences.entry((log.topic_id.clone(), log.index)).or_default() += records as i32;
    }

    pub(super) fn note_end(&mut self, answer: &EndTxnResponse) {
        if self.version == TransactionVersion::Two {
            (self.id, self.epoch) = (answer.producer_id, answer.producer_epoch);
            self.sequences.clear();
        }
    }

    fn version_of(&self, api: Api) -> (Api, i16) {
        match (self.version, api) {
            (TransactionVersion::Two, Api::Produce) => (api, 12),
            (TransactionVersion::Two, Api::EndTxn | Api::TxnOffsetCommit) => (api, 5),
            _ => (api, VERSION),
        }
    }

    fn identity(&self) -> (String, i64, i16) {
        (self.transactional_id.clone().expect("only transactions ask"), self.id, self.epoch)
    }
}

impl KafkaClient {
    pub(super) fn new(network: SimNetwork, nodes: u64, chance: SeededRandom) -> Self {
        Self { network, nodes, chance, idle: Mutex::default(), first_choice: Mutex::new(1) }
    }

    pub(super) async fn init_producer(
        &self,
        transactional_id: Option<String>,
        transaction_timeout_ms: i32,
        version: TransactionVersion,
    ) -> Result<Producer, Problem> {
        let request = InitProducerIdRequest {
            transactional_id: transactional_id.clone(),
            transaction_timeout_ms,
            ..Default::default()
        };
        let assigned = self
            .call((Api::InitProducerId, VERSION), &request, |answer: &InitProducerIdResponse| answer.error_code)
            .await?;
        Ok(Producer {
            version,
            transactional_id,
            id: assigned.producer_id,
            epoch: assigned.producer_epoch,
            sequences: BTreeMap::new(),
        })
    }

    pub(super) async fn add_partition(&self, producer: &Producer, log: &Log) -> Result<(), Problem> {
        if producer.version == TransactionVersion::Two {
            return Ok(());
        }
        let (transactional_id, producer_id, producer_epoch) = producer.identity();
        let topics =
            vec![AddPartitionsToTxnTopic { name: log.topic.clone(), partitions: vec![log.index.0 as i32] }];
        let request = AddPartitionsToTxnRequest { transactional_id, producer_id, producer_epoch, topics };
        let code = |answer: &AddPartitionsToTxnResponse| {
            answer.results_by_topic[0].results_by_partition[0].partition_error_code
        };
        self.call(producer.version_of(Api::AddPartitionsToTxn), &request, code).await.map(drop)
    }

    /// Writes one record for each key. Returns the first offset.
    pub(super) async fn produce(
        &self,
        producer: &Producer,
        log: &Log,
        keys: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Offset, Problem> {
        let sequence =
            Sequence(producer.sequences.get(&(log.topic_id.clone(), log.index)).copied().unwrap_or_default());
        let transactional_id = producer.transactional_id.clone();
        let mut batch = BatchBuilder::new().transactional(transactional_id.is_some()).producer(
            ProducerId(producer.id),
            ProducerEpoch(producer.epoch),
            sequence,
        );
        for key in keys {
            batch.append(Some(&[*key]), value, &[], TimestampMs(0)).expect("the records are small");
        }
        let records = Some(batch.build().expect("there is a key").into_bytes());
        let partition_data = vec![PartitionProduceData { index: log.index.0 as i32, records }];
        let topic_data =
            vec![TopicProduceData { name: log.topic.clone(), partition_data, ..Default::default() }];
        let request = ProduceRequest { transactional_id, acks: -1, timeout_ms: 1000, topic_data };
        let code = |answer: &ProduceResponse| answer.responses[0].partition_responses[0].error_code;
        let answer = self.call(producer.version_of(Api::Produce), &request, code).await?;
        Ok(Offset(answer.responses[0].partition_responses[0].base_offset))
    }

    pub(super) async fn stage_offset(
        &self,
        producer: &Producer,
        log: &Log,
        offset: Offset,
    ) -> Result<(), Problem> {
        let (transactional_id, producer_id, producer_epoch) = producer.identity();
        let add = AddOffsetsToTxnRequest {
            transactional_id,
            producer_id,
            producer_epoch,
            group_id: GROUP.to_owned(),
        };
        if producer.version == TransactionVersion::One {
            self.call(producer.version_of(Api::AddOffsetsToTxn), &add, |answer: &AddOffsetsToTxnResponse| {
                answer.error_code
            })
            .await?;
        }
        let partitions = vec![TxnOffsetCommitRequestPartition {
            partition_index: log.index.0 as i32,
            committed_offset: offset.0,
            ..Default::default()
        }];
        let topics =
            vec![TxnOffsetCommitRequestTopic { name: log.topic.clone(), partitions, ..Default::default() }];
        let AddOffsetsToTxnRequest { transactional_id, group_id, .. } = add;
        let request = TxnOffsetCommitRequest {
            transactional_id,
            group_id,
            producer_id,
            producer_epoch,
            topics,
            ..Default::default()
        };
        let code = |answer: &TxnOffsetCommitResponse| answer.topics[0].partitions[0].error_code;
        self.call(producer.version_of(Api::TxnOffsetCommit), &request, code).await.map(drop)
    }

    pub(super) async fn end_transaction(
        &self,
        producer: &Producer,
        outcome: Outcome,
    ) -> Result<EndTxnResponse, Problem> {
        let (transactional_id, producer_id, producer_epoch) = producer.identity();
        let request = EndTxnRequest {
            transactional_id,
            producer_id,
            producer_epoch,
            committed: outcome == Outcome::Committed,
        };
        self.call(producer.version_of(Api::EndTxn), &request, |answer: &EndTxnResponse| answer.error_code).await
    }

    /// Reads up to the last stable offset. Like Kafka's consumers, it advances only by the batches that it gets.
    pub(super) async fn read_committed(&self, log: &Log, mut position: Offset) -> Result<Vec<Offset>, Problem> {
        let mut read = Vec::new();
        loop {
            let partitions = vec![FetchPartition {
                partition: log.index.0 as i32,
                fetch_offset: position.0,
                partition_max_bytes: 16 << 10,
                ..Default::default()
            }];
            let topics = vec![FetchTopic {
                topic_id: log.topic_id.parse().expect("a UUID"),
                partitions,
                ..Default::default()
            }];
            let request = FetchRequest {
                isolation_level: READ_COMMITTED,
                max_wait_ms: 500,
                topics,
                ..Default::default()
            };
            let code = |answer: &FetchResponse| answer.responses[0].partitions[0].error_code;
            let data = self
                .call((Api::Fetch, FETCH_VERSION), &request, code)
                .await?
                .responses
                .remove(0)
                .partitions
                .remove(0);
            let end = Offset(data.last_stable_offset);
            let next = add_committed(data, position, &mut read);
            if next >= end {
                return Ok(read);
            }
            if next == position {
                let what = format!("a reader of {log} over Kafka is stuck at {position}, before {end}");
                return Err(Problem(Violation::NotHealed, what));
            }
            position = next;
        }
    }

    /// Asks one node after another until one accepts the request.
    async fn call<T: Message>(
        &self,
        (api, version): (Api, i16),
        request: &impl Message,
        code: fn(&T) -> i16,
    ) -> Result<T, Problem> {
        let (first, mut codes) = (*self.first_choice.lock(), BTreeMap::new());
        // The model allows for a late copy of the other requests only after a slow call.
        if matches!(api, Api::Produce | Api::Fetch)
            && let Some(moment) = impatience::now_and_then(&self.chance)
        {
            let _ = timeout(moment, self.ask::<T>(first, api, version, request)).await;
        }
        for node in (first..=self.nodes).chain(1..first) {
            let Ok(Ok(answer)) = timeout(ATTEMPT_TIMEOUT, self.ask(node, api, version, request)).await else {
                continue;
            };
            if code(&answer) == 0 {
                *self.first_choice.lock() = node;
                return Ok(answer);
            }
            codes.insert(node, code(&answer));
        }
        Err(Problem::unavailable(format!("the nodes answer {} with the errors {codes:?}", api.name())))
    }

    async fn ask<T: Message>(
        &self,
        node: u64,
        api: Api,
        version: i16,
        request: &impl Message,
    ) -> std::io::Result<T> {
        let idle = self.idle.lock().remove(&node);
        let mut connection = match idle {
            Some(connection) => connection,
            None => KafkaConnection::open(&self.network, &format!("{}:{KAFKA_PORT}", name_of(node))).await?,
        };
        let answer = connection.call(api, version, request).await?;
        self.idle.lock().insert(node, connection);
        Ok(answer)
    }
}

/// Leaves out markers and aborted records. Returns the next position.
fn add_committed(data: PartitionData, from: Offset, read: &mut Vec<Offset>) -> Offset {
    let mut aborted = data.aborted_transactions.unwrap_or_default();
    let (mut aborting, mut next) = (BTreeSet::new(), from);
    for batch in data.records.unwrap_or_default().0.into_iter().flat_map(split_compacted_batches) {
        let batch = batch.expect("the node sends whole batches");
        let (attributes, producer) = (batch.header().attributes, batch.header().producer_id.0);
        next = batch.next_offset();
        let begun = aborted.extract_if(.., |transaction| transaction.first_offset < next.0);
        aborting.extend(begun.map(|transaction| transaction.producer_id));
        if attributes.is_control() {
            aborting.remove(&producer);
        } else if !(attributes.is_transactional() && aborting.contains(&producer)) {
            let offsets = batch.records().map(|record| record.expect("the batch is intact").offset);
            read.extend(offsets.filter(|offset| *offset >= from));
        }
    }
    next
}
