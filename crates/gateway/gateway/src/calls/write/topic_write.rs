//! Decides the partition of each record of a request, and builds the batches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, Condition, PendingCheck, TopicRef, WriteTarget};
use highwater_proto::v1;
use highwater_records::{BatchBuilder, Header, RecordsError, partition_for_key};
use highwater_types::limits::{BATCH_BYTES_MAX, PRODUCER_WINDOW_BATCHES};
use highwater_types::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use prost::Message as _;

use super::Resend;
use super::append_batches::condition;
use super::delivery::{Delivered, Delivery, Retry, Run};
use super::outcome::WriteOutcome;
use super::partition_batches::PartitionBatches;
use super::token::Token;
use crate::calls::added_partitions::only_partition_of;
use crate::compute::sized;
use crate::leader_calls::BatchTerms;
use crate::{Session, convert};

/// Each split costs memory and a round of replication. This is enough for 4 MiB in batches of 1 KiB.
const SPLITS_MAX: usize = 4096;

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
    /// `None` if each partition must store all of its records or none.
    split_bytes: Option<usize>,
    splits: usize,
    may_postpone: bool,
    skipped: BTreeSet<u32>,
    batches: BTreeMap<u32, PartitionBatches>,
    /// Of each record.
    partitions: Vec<u32>,
}

/// The batches of a request, and the checks that must pass before any of them is sent.
struct Built {
    /// A partition allows gaps between runs, so it would accept a later one in place of one that has failed. A round has
    /// at most one run for each partition, and is sent only after the round before it is written.
    rounds: Vec<Vec<Run>>,
    /// Of each batch, by partition.
    record_counts: BTreeMap<u32, Vec<i32>>,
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
        let may_split = (request.transaction.is_some() || request.may_split) && condition.is_none();
        let split_bytes = token.filter(|_| may_split).and_then(|token| token.split_bytes);
        // If the topic's limit has fallen, the leader would refuse the token's size, also in a retry.
        let split_bytes = split_bytes.map(|bytes| bytes.min(target.split_bytes()));
        let skipped: BTreeSet<u32> = request.skipped_partitions.into_iter().collect();
        let drawn = partition_for_key(&seed.to_le_bytes(), hashed_partitions).0;
        let unskipped = (drawn..hashed_partitions).chain(0..drawn).find(|index| !skipped.contains(index));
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
            keyless_partition: unskipped.unwrap_or(drawn),
            split_bytes,
            splits: 0,
            may_postpone: request.may_postpone,
            skipped,
            batches: BTreeMap::new(),
            partitions: Vec::with_capacity(request.records.len()),
        };
        // A batch that grew record by record would be copied each time that it doubles.
        for record in &request.records {
            if let Some(batches) = write.place(record)? {
                batches.expect(record.encoded_len());
            }
        }
        for (index, record) in request.records.into_iter().enumerate() {
            write.encode(write.partitions[index], record)?;
        }
        Ok(write)
    }

    /// Encodes the next record into the batch of its partition.
    pub fn push(&mut self, record: v1::NewRecord) -> Result<(), BrokerError> {
        self.place(&record)?;
        self.encode(self.partitions[self.partitions.len() - 1], record)
    }

    /// Notes the partition of the next record. Returns its batches, unless it is skipped.
    fn place(&mut self, record: &v1::NewRecord) -> Result<Option<&mut PartitionBatches>, BrokerError> {
        let partition = match (record.partition, &record.key) {
            (Some(partition), _) => partition,
            // The condition would not see the key's records in another partition.
            (None, Some(key)) if self.condition.is_some() => {
                only_partition_of(&self.session.broker, self.target.name(), key, self.hashed_partitions)?
            }
            (None, Some(key)) => partition_for_key(key, self.hashed_partitions).0,
            (None, None) => self.keyless_partition,
        };
        let (topic, count) = (self.target.name(), self.target.partition_count());
        if partition >= count {
            let message = format!("topic {topic} has no partition {partition}, only 0 to {}", count - 1);
            return Err(BrokerError::new(ErrorCode::UnknownTopicOrPartition, message).with_topic(topic));
        }
        self.partitions.push(partition);
        Ok((!self.skipped.contains(&partition)).then(|| self.batches.entry(partition).or_default()))
    }

    fn encode(&mut self, partition: u32, record: v1::NewRecord) -> Result<(), BrokerError> {
        let Some(batches) = self.batches.get_mut(&partition) else { return Ok(()) };
        let headers: Vec<_> =
            record.headers.into_iter().map(|header| Header::new(header.key, header.value)).collect();
        self.has_client_time |= record.timestamp_ms.is_some();
        let timestamp = record.timestamp_ms.map_or(self.now, TimestampMs);
        let content = (record.key.as_deref(), record.value.as_deref());
        let before = batches.builders.len().max(1);
        batches.append(content, &headers, timestamp, self.split_bytes).map_err(no_batch)?;
        self.splits += batches.builders.len() - before;
        // Outside a transaction, a partition recognizes a retry only among the producer's last batches.
        let (used, batches_max) = match self.transaction {
            Some(_) => (self.splits, SPLITS_MAX),
            None => (batches.builders.len(), PRODUCER_WINDOW_BATCHES),
        };
        if used > batches_max {
            let message = format!(
                "nothing was written: the records need more than {batches_max} batches of the topic's \
                 max.message.bytes, so send fewer at a time"
            );
            return Err(BrokerError::new(ErrorCode::MessageTooLarge, message));
        }
        Ok(())
    }

    /// Writes the batches. If the future is dropped, any of them may be written.
    ///
    /// # Errors
    /// Returns an error if no batch was sent, such as `THROTTLED` above the quota.
    pub fn finish(mut self) -> BoxFuture<'static, Result<WriteOutcome, BrokerError>> {
        Box::pin(async move {
            self.check_partitions()?;
            let bytes: usize = self.builders().map(BatchBuilder::size_in_bytes).sum();
            self.session.count_or_reject(bytes)?;
            let next_token = self.next_token().await?;
            let has_several = self.builders().any(|builder| builder.record_count() > 1);
            let advise = |error| if has_several { advise_on_size(error) } else { error };
            let Built { rounds, record_counts, checks } = sized(bytes, || self.build(bytes)).map_err(advise)?;
            let memory =
                Arc::new(self.session.broker.partitions().admit(bytes, convert::produce_deadline(0)).await?);
            for (partition, check) in checks {
                check.await.map_err(|error| self.unwritten(partition, error))?;
            }
            let retry = match (self.resend, self.token) {
                (_, Some(_)) => Retry::AlsoUnknown,
                (Resend::WholeRequest, None) => Retry::Unwritten,
                (Resend::MissingRecords, None) => Retry::Never,
            };
            let terms = &BatchTerms {
                topic: TopicRef { name: self.target.name().to_owned(), id: Some(self.target.id()) },
                condition: self.condition,
                transaction: convert::in_transaction(
                    self.transaction.take().unwrap_or_default().transactional_id,
                ),
            };
            // With a single partition, there is no other that the writer could go on with.
            let postpones = self.may_postpone && self.target.partition_count() > 1;
            let mut delivered = Delivered::default();
            for mut runs in rounds {
                runs.retain(|run| !delivered.errors.contains_key(&run.partition));
                let calls = self.session.leader_calls();
                let delivery =
                    Delivery { calls, target: &self.target, terms, retry, postpones, memory: &memory };
                delivery.run(runs, &mut delivered).await;
                if !postpones && !delivered.errors.is_empty() {
                    break;
                }
            }
            let result = match self.failure(&delivered.errors, postpones) {
                Some(error) => Err(advise(self.blame_clocks(error))),
                None => Ok(next_token),
            };
            Ok(WriteOutcome::new(result, self.partitions, &record_counts, delivered))
        })
    }

    /// Returns the error with which the request fails, unless there is none or its partitions are postponed.
    fn failure(&self, errors: &BTreeMap<u32, BrokerError>, postpones: bool) -> Option<BrokerError> {
        // An unknown outcome matters most, because any other error would say that its records are not stored.
        let worst = errors.values().min_by_key(|error| error.code != ErrorCode::Timeout)?;
        let broker = &self.session.broker;
        let is_for_other_node = broker.partitions().is_stopping() || broker.cluster().is_out_of_touch();
        let is_lasting = errors.values().any(|error| !error.code.is_retriable());
        (!postpones || is_lasting || is_for_other_node).then(|| worst.clone())
    }

    fn builders(&self) -> impl Iterator<Item = &BatchBuilder> {
        self.batches.values().flat_map(|batches| &batches.builders)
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
        match (self.batches.len(), self.condition) {
            _ if self.partitions.is_empty() => {
                Err(BrokerError::invalid_request("the request holds no records"))
            }
            (2.., Some(_)) => Err(BrokerError::invalid_request(
                "with expected_offset, all records must go to one partition: give them one key, or name the partition",
            )),
            _ => Ok(()),
        }
    }

    async fn next_token(&self) -> Result<String, BrokerError> {
        let Some(token) = self.token else { return Ok(String::new()) };
        let longest = self.batches.values().map(PartitionBatches::record_count).max().unwrap_or(1);
        let sequence = token.sequence.plus(i32::try_from(longest).expect("a request's records fit 31 bits"));
        let producer = match token.is_used_up_at(sequence) {
            true => self.session.broker.producer_ids().allocate().await?.id,
            false => token.producer,
        };
        // Otherwise, a later record of a key could go to an added partition, ahead of the skipped ones.
        let partitions = if self.skipped.is_empty() { self.target.partition_count() } else { token.partitions };
        let split_bytes = Some(self.target.split_bytes());
        Ok(Token { producer, sequence, partitions, split_bytes, ..token }.encode())
    }

    fn build(&mut self, bytes: usize) -> Result<Built, BrokerError> {
        let (id, epoch, sequence) = match (self.token, self.transaction.as_ref().map(convert::producer)) {
            (Some(token), Some(producer)) => (producer.id(), producer.epoch(), token.sequence),
            (Some(token), None) => (token.producer, ProducerEpoch(0), token.sequence),
            (None, _) => (ProducerId::NONE, ProducerEpoch(-1), Sequence::NONE),
        };
        // For a single batch, the leader's check comes early enough. Unless it is postponed: the client can then no longer
        // part a refused record from the others.
        let has_several = self.builders().nth(1).is_some() || (self.may_postpone && self.partitions.len() > 1);
        let checks_first = self.resend == Resend::WholeRequest && has_several;
        // A transaction's write can have more batches than a partition remembers of those that it has just stored.
        let has_runs = self.transaction.is_none()
            && bytes <= BATCH_BYTES_MAX
            && self.session.broker.cluster().all_nodes_pipeline_calls();
        let mut built = Built { rounds: Vec::new(), record_counts: BTreeMap::new(), checks: Vec::new() };
        for (partition, PartitionBatches { builders, .. }) in std::mem::take(&mut self.batches) {
            let (mut sequence, mut batches) = (sequence, Vec::new());
            for builder in builders {
                let mut builder = builder.transactional(self.transaction.is_some());
                let batch = builder.build_smallest_as(id, epoch, sequence).map_err(no_batch)?;
                if checks_first {
                    let (index, deadline) = (PartitionIndex(partition), convert::produce_deadline(0));
                    let partitions = self.session.broker.partitions();
                    let checked = partitions.check_write(&self.target, index, &batch, self.now, deadline);
                    let pending = checked.map_err(|error| self.unwritten(partition, error))?;
                    built.checks.extend(pending.map(|check| (partition, check)));
                }
                if self.token.is_some() {
                    sequence = sequence.plus(batch.record_count());
                }
                built.record_counts.entry(partition).or_default().push(batch.record_count());
                batches.push(batch.into_bytes());
            }
            let runs = batches.chunks(if has_runs { batches.len() } else { 1 });
            built.rounds.resize_with(built.rounds.len().max(runs.len()), Vec::new);
            for (round, run) in built.rounds.iter_mut().zip(runs) {
                round.push(Run { partition, batches: run.to_vec() });
            }
        }
        Ok(built)
    }

    fn unwritten(&self, partition: u32, error: BrokerError) -> BrokerError {
        BrokerError::new(error.code, format!("nothing was written: {error}"))
            .with_topic(self.target.name())
            .with_partition(PartitionIndex(partition))
    }
}

fn no_batch(error: RecordsError) -> BrokerError {
    BrokerError::new(error.code(), format!("nothing was written: {error}"))
}

/// For a request that has a batch with several records.
fn advise_on_size(mut error: BrokerError) -> BrokerError {
    if error.code == ErrorCode::MessageTooLarge {
        error.message += "; a partition stores its records of a request together, so send fewer at a time, or use a \
                          transaction without expected_offset, in which only each record must fit";
    }
    error
}
