//! Appends batches and records to partitions.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::{InTransaction, ProduceData, Produced};
use highwater_partition::{AppendHold, Appended, Condition, NewAppend, PartitionError, WriterBatch};
use highwater_records::{Batch, RecordsError};
use highwater_transactions::Producer;
use highwater_types::limits::BATCH_BYTES_MAX;
use highwater_types::{Offset, TopicName};
use tokio::time::Instant;

use super::Location;
use super::Partitions;
use super::Route;
use super::keep_queue::{keep_queue, may_be_missed};
use super::request_metrics::Operation;
use super::schema_checks::{NewRecords, PendingCheck, SchemaCheck};
use crate::memory::BytesPermit;

/// A batch that is queued for append. Resolves once the batch is committed: it is then readable, and durable on
/// a majority of the replicas, as defined by the topic's `durability`. Dropping the future does not cancel the
/// append.
///
/// An error means that the batch was not written. The exception is `TIMEOUT`: the batch may have been written,
/// or may still be written later.
pub struct PendingProduce {
    outcome: Pin<Box<dyn Future<Output = Result<Produced, BrokerError>> + Send>>,
    hold: Option<AppendHold>,
}

impl PendingProduce {
    /// Lets a batch from [`Partitions::submit_held`] go on. Polling or dropping this future does so too.
    pub fn release(&mut self) {
        self.hold = None;
    }
}

impl Future for PendingProduce {
    type Output = Result<Produced, BrokerError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.release();
        self.outcome.as_mut().poll(context)
    }
}

/// Progress of a batch that was submitted to a partition.
pub enum Submission {
    /// The batch is queued for append.
    Queued(PendingProduce),
    /// The partition does not serve yet, has no room, or must ask the transaction's coordinator or the schema registry.
    /// Resolves once the batch is queued or rejected. Dropping the future before that withdraws the batch.
    Waiting(BoxFuture<'static, Result<PendingProduce, BrokerError>>),
}

impl Submission {
    /// Waits until the batch is queued. Cancel-safe: if the future is dropped earlier, nothing is written.
    ///
    /// # Errors
    /// Returns an error if the batch was rejected. In that case, nothing is written.
    pub async fn queued(self) -> Result<PendingProduce, BrokerError> {
        match self {
            Self::Queued(pending) => Ok(pending),
            Self::Waiting(queued) => queued.await,
        }
    }
}

impl Partitions {
    /// Validates a batch and queues it for append, unless it has to wait. To pipeline batches to a partition in
    /// order, submit each one after the previous one is queued, and await the [`PendingProduce`]s separately.
    /// A queued batch keeps the request's `memory` until its outcome, also if nobody waits for that.
    ///
    /// # Errors
    /// Returns an error if the batch was rejected. In that case, nothing is written.
    pub fn submit(
        self: &Arc<Self>,
        location: Location,
        data: ProduceData,
        memory: Option<Arc<BytesPermit>>,
        deadline: Instant,
    ) -> Result<Submission, BrokerError> {
        let mut submission = self.submit_held(location, data, memory, deadline)?;
        if let Submission::Queued(pending) = &mut submission {
            pending.release();
        }
        Ok(submission)
    }

    /// Like [`Partitions::submit`], but the batch may wait for [`PendingProduce::release`]. Batches that are queued behind
    /// it by then share its round of replication.
    ///
    /// # Errors
    /// Returns the same errors as [`Partitions::submit`].
    pub fn submit_held(
        self: &Arc<Self>,
        location: Location,
        data: ProduceData,
        memory: Option<Arc<BytesPermit>>,
        deadline: Instant,
    ) -> Result<Submission, BrokerError> {
        let validated = self.validate(location, data, deadline);
        let (append, produce, waits) =
            validated.inspect_err(|error| self.counters.failed(Operation::Produce, error))?;
        let append = append.keeping(memory);
        let is_ready = waits.schemas.is_none() && waits.transaction.is_none() && waits.keys_since.is_none();
        Ok(match append.try_admit().filter(|_| is_ready) {
            Some(permit) => {
                let (pending, hold) = append.queue_held(permit);
                Submission::Queued(PendingProduce { hold: Some(hold), ..produce.pending(pending.outcome()) })
            }
            None => Submission::Waiting(Box::pin(async move {
                if let Some(check) = waits.schemas {
                    check.await.map_err(|error| produce.refused(error))?;
                }
                if let Some((within, producer)) = waits.transaction {
                    produce.enlist(&within, producer).await?;
                }
                if let Some((since, sent)) = waits.keys_since.zip(produce.of_writer.clone()) {
                    let partition = produce.route.partition.clone();
                    let appended = async move { partition.append_if_unchanged(append, &sent, since).await };
                    return Ok(produce.pending(Box::pin(appended)));
                }
                match append.wait_and_queue().await {
                    Ok(pending) => Ok(produce.pending(pending.outcome())),
                    Err(error) => Err(produce.failed(&error)),
                }
            })),
        })
    }

    /// Finds the partition on this node and validates the batch for it.
    fn validate(
        self: &Arc<Self>,
        location: Location,
        data: ProduceData,
        deadline: Instant,
    ) -> Result<(NewAppend, Produce, Waits), BrokerError> {
        let began = Instant::now();
        if self.stopping.is_cancelled() {
            return Err(BrokerError::stopping());
        }
        let route = location.local?;
        if location.is_internal && !location.is_from_node {
            return Err(about(&route, only_readable(&route.topic.name)));
        }
        let mut waits = Waits::default();
        let mut of_writer = None;
        let mut check;
        let (count, append) = match data {
            ProduceData::Batch(bytes, first, within) => {
                let batch = self.parse(bytes, &route)?;
                waits.transaction = self.unadmitted(&batch, within, &route)?;
                check = self.schema_check(&route.topic, || NewRecords::Batch(batch.clone()))?;
                let screening = check.as_mut().and_then(SchemaCheck::screen);
                (i64::from(batch.record_count()), route.partition.new_append(batch, first, deadline, screening))
            }
            ProduceData::OfWriter { batch, condition, within, is_continuation } => {
                let batch = self.parse(batch, &route)?;
                waits.transaction = self.unadmitted(&batch, within, &route)?;
                check = self.schema_check(&route.topic, || NewRecords::Batch(batch.clone()))?;
                let screening = check.as_mut().and_then(SchemaCheck::screen);
                if let Some(Condition::KeysUnchangedSince(since)) = condition {
                    waits.keys_since = Some(since);
                }
                let sent =
                    of_writer.insert(Box::new(WriterBatch { batch, condition, is_continuation, deadline }));
                (i64::from(sent.batch.record_count()), route.partition.new_append_of_writer(sent, screening))
            }
            ProduceData::Records(records) => {
                check = self.schema_check(&route.topic, || NewRecords::Single(records.as_slice().into()))?;
                if let Some(screening) = check.as_mut().and_then(SchemaCheck::screen) {
                    records.iter().for_each(|record| record.show_to(screening));
                }
                let count = i64::try_from(records.len()).unwrap_or(i64::MAX);
                (count, route.partition.new_append_of_records(records, deadline))
            }
        };
        let append = append.map_err(|error| self.explain(&error, &route))?;
        waits.schemas = check.and_then(|check| check.rest(deadline));
        Ok((append, Produce { partitions: Arc::clone(self), route, count, began, of_writer }, waits))
    }

    fn parse(&self, bytes: Bytes, route: &Route) -> Result<Batch, BrokerError> {
        // The parser would take its length for corrupt, and clients retry that error until they time out.
        if bytes.len() > BATCH_BYTES_MAX {
            let error = PartitionError::BatchTooLarge { bytes: bytes.len(), max: BATCH_BYTES_MAX };
            return Err(self.explain(&error, route));
        }
        Batch::parse(bytes).map_err(|error| about(route, invalid_batch(&error)))
    }

    fn unadmitted(
        &self,
        batch: &Batch,
        within: Option<InTransaction>,
        route: &Route,
    ) -> Result<Unadmitted, BrokerError> {
        if !batch.is_transactional() {
            return Ok(None);
        }
        let within = within.ok_or_else(|| {
            about(route, BrokerError::invalid_request("a transactional batch needs a transactional id"))
        })?;
        let producer = Producer::new(batch.producer_id(), batch.producer_epoch());
        let is_new = route.partition.needs_admission(producer.id(), producer.epoch());
        Ok(is_new.map_err(|error| self.explain(&error, route))?.then_some((within, producer)))
    }
}

/// What a valid batch needs from others before it can be queued.
#[derive(Default)]
struct Waits {
    schemas: Option<PendingCheck>,
    transaction: Unadmitted,
    /// The offset from which the log must be searched for its keys.
    keys_since: Option<Offset>,
}

/// The transaction of a batch, if the partition does not know it yet.
type Unadmitted = Option<(InTransaction, Producer)>;

/// A produce request in progress.
struct Produce {
    partitions: Arc<Partitions>,
    route: Route,
    /// Number of records.
    count: i64,
    began: Instant,
    /// Boxed, so that the requests of other producers stay small.
    of_writer: Option<Box<WriterBatch>>,
}

impl Produce {
    async fn enlist(&self, within: &InTransaction, producer: Producer) -> Result<(), BrokerError> {
        let partition = &self.route.partition;
        let enlisted = self.partitions.transactions.enlist(within, producer, partition.id()).await;
        let number = enlisted.map_err(|error| self.refused(error))?;
        partition.admit(producer.id(), producer.epoch(), number);
        Ok(())
    }

    fn pending(
        self,
        append: impl Future<Output = Result<Appended, PartitionError>> + Send + 'static,
    ) -> PendingProduce {
        let outcome = Box::pin(async move {
            let mut outcome = append.await;
            if let Some(sent) = &self.of_writer {
                outcome = Box::pin(self.route.partition.outcome_for_writer(sent, outcome)).await;
            }
            match outcome {
                Ok(appended) => {
                    let (cluster, topic) = (&self.partitions.cluster, self.route.partition.id().topic);
                    if may_be_missed(&cluster.image(), topic) {
                        let kept = Box::pin(keep_queue(cluster, topic)).await;
                        kept.map_err(|error| self.refused(error))?;
                    }
                    self.partitions.counters.produce_us.record_time(self.began.elapsed());
                    Ok(produced(&appended, self.count))
                }
                Err(error) => Err(self.failed(&error)),
            }
        });
        PendingProduce { outcome, hold: None }
    }

    /// Counts the refusal of a coordinator or of the schema registry, and names the partition in it.
    fn refused(&self, error: BrokerError) -> BrokerError {
        self.partitions.counters.failed(Operation::Produce, &error);
        about(&self.route, error)
    }

    /// Counts a failure, and returns it as an error for the client.
    fn failed(&self, error: &PartitionError) -> BrokerError {
        let error = self.partitions.explain(error, &self.route);
        self.partitions.counters.failed(Operation::Produce, &error);
        error
    }
}

fn about(route: &Route, error: BrokerError) -> BrokerError {
    error.with_topic(route.topic.name.as_str()).with_partition(route.index)
}

fn produced(appended: &Appended, count: i64) -> Produced {
    Produced {
        base_offset: appended.base_offset,
        last_offset: appended.base_offset.plus(count - 1),
        log_append_time: appended.log_append_time,
        log_start: appended.log_start,
    }
}

pub(super) fn only_readable(topic: &TopicName) -> BrokerError {
    BrokerError::invalid_request(format!("'{topic}' is the cluster's own topic: clients only read it"))
}

fn invalid_batch(error: &RecordsError) -> BrokerError {
    BrokerError::new(error.code(), format!("the batch is not valid: {error}"))
}
