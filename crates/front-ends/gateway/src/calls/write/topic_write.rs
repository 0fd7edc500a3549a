//! Decides the partition of each record of a request, and builds one batch for each partition.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, Condition, PendingCheck, WriteTarget};
use highwater_proto::internal::v1::{AppendBatchesRequest, PartitionBatch};
use highwater_proto::v1;
use highwater_records::{BatchBuilder, Header, RecordsError, partition_for_key};
use highwater_types::{ErrorCode, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::append_batches::condition;
use super::delivery::{Delivery, Retry};
use super::token::Token;
use super::{Resend, sized};
use crate::{Session, convert};

/// The records of one request on their way to a topic. Nothing is written before [`TopicWrite::finish`].
pub struct TopicWrite {
    session: Session,
    target: WriteTarget,
    token: Option<Token>,
    transaction: Option<v1::TransactionHandle>,
    condition: Option<Condition>,
    resend: Resend,
    now: TimestampMs,
    /// Whether the client has set the time of any record.
    has_client_time: bool,
    hashed_partitions: u32,
    /// Records without a key stay together, and so keep their order.
    keyless_partition: u32,
    builders: BTreeMap<u32, BatchBuilder>,
    /// Of each record.
    partitions: Vec<u32>,
}

/// What has become of the records of a request.
pub struct WriteOutcome {
    /// The next token, which is empty if the request had none, or the reason why records lack an offset.
    pub result: Result<String, BrokerError>,
    partitions: Vec<u32>,
    base_offsets: BTreeMap<u32, Offset>,
}

/// The batches of a request, and the checks that must pass before any of them is sent.
struct Built {
    batches: Vec<PartitionBatch>,
    checks: Vec<(u32, PendingCheck)>,
}

impl TopicWrite {
    pub(super) fn new(
        session: Session,
        target: WriteTarget,
        token: Option<Token>,
        request: v1::WriteRequest,
        resend: Resend,
    ) -> Result<Self, BrokerError> {
        let hashed_partitions = token.map_or(target.partition_count(), |token| token.partitions);
        let seed = token.map_or_else(|| session.broker.random().next_u64(), Token::seed);
        let condition = condition(request.expected_offset, request.per_key)?;
        let mut write = Self {
            now: session.broker.clock().latest(),
            has_client_time: false,
            session,
            target,
            token,
            transaction: request.transaction,
            condition,
            resend,
            hashed_partitions,
            keyless_partition: partition_for_key(&seed.to_le_bytes(), hashed_partitions).0,
            builders: BTreeMap::new(),
            partitions: Vec::with_capacity(request.records.len()),
        };
        request.records.into_iter().try_for_each(|record| write.push(record))?;
        Ok(write)
    }

    /// Encodes the next record into the batch of its partition.
    pub fn push(&mut self, record: v1::NewRecord) -> Result<(), BrokerError> {
        let partition = match (record.partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_for_key(key, self.hashed_partitions).0,
            (None, None) => self.keyless_partition,
        };
        let (topic, count) = (self.target.name(), self.target.partition_count());
        if partition >= count {
            let message = format!("topic {topic} has no partition {partition}, only 0 to {}", count - 1);
            return Err(BrokerError::new(ErrorCode::UnknownTopicOrPartition, message).with_topic(topic));
        }
        let headers: Vec<_> =
            record.headers.into_iter().map(|header| Header::new(header.key, header.value)).collect();
        self.has_client_time |= record.timestamp_ms.is_some();
        let timestamp = record.timestamp_ms.map_or(self.now, TimestampMs);
        let builder = self.builders.entry(partition).or_default();
        builder
            .append(record.key.as_deref(), record.value.as_deref(), &headers, timestamp)
            .map_err(no_batch)?;
        self.partitions.push(partition);
        Ok(())
    }

    /// Writes the batches. If the future is dropped, any of them may be written.
    ///
    /// # Errors
    /// Returns an error if no batch was sent, such as `THROTTLED` above the quota.
    pub fn finish(mut self) -> BoxFuture<'static, Result<WriteOutcome, BrokerError>> {
        Box::pin(async move {
            self.check_partitions()?;
            let bytes: usize = self.builders.values().map(BatchBuilder::size_in_bytes).sum();
            self.session.count_or_reject(bytes)?;
            let next_token = self.next_token().await?;
            let Built { batches, checks } = sized(bytes, || self.build())?;
            let _admitted = self.session.broker.partitions().admit(bytes, convert::produce_deadline(0)).await?;
            for (partition, check) in checks {
                check.await.map_err(|error| self.unwritten(partition, error))?;
            }
            let retry = match (self.resend, self.token) {
                (_, Some(_)) => Retry::AlsoUnknown,
                (Resend::WholeRequest, None) => Retry::Unwritten,
                (Resend::MissingRecords, None) => Retry::Never,
            };
            let envelope = AppendBatchesRequest {
                topic: self.target.name().to_owned(),
                topic_id: self.target.id().to_string(),
                transactional_id: self.transaction.take().unwrap_or_default().transactional_id,
                expected_offset: self.condition.map(|condition| condition.offset().0),
                per_key: matches!(self.condition, Some(Condition::KeysUnchangedSince(_))),
                batches: Vec::new(),
            };
            let delivery = Delivery { session: &self.session, target: &self.target, envelope, retry };
            let (base_offsets, error) = delivery.run(batches).await;
            Ok(WriteOutcome {
                result: error.map_or(Ok(next_token), |error| Err(self.blame_clocks(error))),
                partitions: self.partitions,
                base_offsets,
            })
        })
    }

    /// If a leader refuses this node's time, the request is not at fault, and another node can serve it.
    fn blame_clocks(&self, error: BrokerError) -> BrokerError {
        if error.code != ErrorCode::InvalidTimestamp || self.has_client_time {
            return error;
        }
        let message = format!("the nodes' clocks disagree, so try another node: {}", error.message);
        BrokerError { code: ErrorCode::Unavailable, message, ..error }
    }

    fn check_partitions(&self) -> Result<(), BrokerError> {
        match (self.builders.len(), self.condition) {
            (0, _) => Err(BrokerError::invalid_request("the request holds no records")),
            (2.., Some(_)) => Err(BrokerError::invalid_request(
                "with expected_offset, all records must go to one partition: give them one key, or name the partition",
            )),
            _ => Ok(()),
        }
    }

    async fn next_token(&self) -> Result<String, BrokerError> {
        let Some(token) = self.token else { return Ok(String::new()) };
        let longest = self.builders.values().map(BatchBuilder::record_count).max().unwrap_or(1);
        let sequence = token.sequence.plus(i32::try_from(longest).expect("a batch's records fit 31 bits"));
        let producer = match token.is_used_up_at(sequence) {
            true => self.session.broker.producer_ids().allocate().await?.id,
            false => token.producer,
        };
        Ok(Token { producer, sequence, partitions: self.target.partition_count(), ..token }.encode())
    }

    fn build(&mut self) -> Result<Built, BrokerError> {
        let (id, epoch, sequence) = match (self.token, self.transaction.as_ref().map(convert::producer)) {
            (Some(token), Some(producer)) => (producer.id(), producer.epoch(), token.sequence),
            (Some(token), None) => (token.producer, ProducerEpoch(0), token.sequence),
            (None, _) => (ProducerId::NONE, ProducerEpoch(-1), Sequence::NONE),
        };
        // For a single batch, the leader's check comes early enough.
        let checks_first = self.resend == Resend::WholeRequest && self.builders.len() > 1;
        let mut batches = Vec::with_capacity(self.builders.len());
        let mut checks = Vec::new();
        for (partition, builder) in std::mem::take(&mut self.builders) {
            let mut builder = builder.transactional(self.transaction.is_some());
            let batch = builder.build_smallest_as(id, epoch, sequence).map_err(no_batch)?;
            if checks_first {
                let partitions = self.session.broker.partitions();
                let checked = partitions.check_write(
                    &self.target,
                    PartitionIndex(partition),
                    &batch,
                    self.now,
                    convert::produce_deadline(0),
                );
                let pending = checked.map_err(|error| self.unwritten(partition, error))?;
                checks.extend(pending.map(|check| (partition, check)));
            }
            batches.push(PartitionBatch { partition, batch: batch.into_bytes() });
        }
        Ok(Built { batches, checks })
    }

    fn unwritten(&self, partition: u32, error: BrokerError) -> BrokerError {
        BrokerError::new(error.code, format!("nothing was written: {error}"))
            .with_topic(self.target.name())
            .with_partition(PartitionIndex(partition))
    }
}

impl WriteOutcome {
    /// Returns the place of each record, in the order of the request.
    pub fn records(&self) -> impl Iterator<Item = v1::WrittenRecord> {
        let mut next = self.base_offsets.clone();
        self.partitions.iter().map(move |&partition| {
            let offset = next.get_mut(&partition).map(|next| {
                next.0 += 1;
                next.0 - 1
            });
            v1::WrittenRecord { partition, offset }
        })
    }

    pub(super) fn into_response(self) -> Result<v1::WriteResponse, BrokerError> {
        let offsets = self.records().filter_map(|record| record.offset).collect();
        Ok(v1::WriteResponse { token: self.result?, partitions: self.partitions, offsets })
    }
}

fn no_batch(error: RecordsError) -> BrokerError {
    BrokerError::new(error.code(), format!("nothing was written: {error}"))
}
