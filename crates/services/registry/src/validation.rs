//! Decides whether the records of a batch follow the rules of their topic.
//!
//! A record is accepted by whatever this node knows, but rejected for its id only by a catalog with all confirmed changes
//! (SR4). Soft-deleted versions count, because running producers keep their ids.

mod record_check;
mod screening;

use std::sync::Arc;

use highwater_broker::{BrokerError, NewRecords, PendingCheck, SchemaChecks, Screening};
use highwater_gateway::compute::{ComputeThreads, Effort};
use highwater_records::RecordView;
use highwater_schemas::{Frame, FrameError, Part, SchemaRef};
use highwater_types::topic_config::{SchemaRule, SchemaRules, SchemaValidation};
use highwater_types::{ErrorCode, TopicName};
use tokio::time::Instant;

use self::record_check::{Fault, RecordCheck, Refusal};
use self::screening::IdScreening;
use crate::catalog::Catalog;
use crate::log::Log;
use crate::parsed_schemas::ParsedSchemas;
use crate::subject::Subject;

/// Each can hold a whole decompressed batch.
static VALIDATORS: ComputeThreads = ComputeThreads::new(4);

pub(crate) struct Validator {
    pub(crate) log: Arc<Log>,
    pub(crate) parsed: Arc<ParsedSchemas>,
}

/// A batch that waits for a thread.
struct Job {
    topic: TopicName,
    rules: SchemaRules,
    records: NewRecords,
    parsed: Arc<ParsedSchemas>,
    deadline: Instant,
}

impl SchemaChecks for Validator {
    fn screen(&self, topic: &TopicName, rules: SchemaRules) -> Option<Box<dyn Screening>> {
        Some(Box::new(IdScreening::new(self.log.catalog(), topic, rules)?))
    }

    fn check(
        &self,
        topic: &TopicName,
        rules: SchemaRules,
        records: NewRecords,
        deadline: Instant,
    ) -> PendingCheck {
        let received_at = Instant::now();
        let log = Arc::clone(&self.log);
        let job =
            Arc::new(Job { topic: topic.clone(), rules, records, parsed: Arc::clone(&self.parsed), deadline });
        Box::pin(async move {
            let mut refusal = job.run(log.catalog()).await?;
            if refusal.as_ref().is_some_and(|refusal| matches!(refusal.fault, Fault::Unregistered(_))) {
                // An earlier error would let the producer's next batch overtake this one's retry.
                refusal = job.run(log.catch_up_by(received_at, deadline).await?).await?;
            }
            refusal.map_or(Ok(()), |refusal| Err(job.explain(refusal)))
        })
    }
}

impl Job {
    async fn run(self: &Arc<Self>, catalog: Arc<Catalog>) -> Result<Option<Refusal>, BrokerError> {
        // A request that is dropped frees its records at once, unless they are being checked.
        let job = Arc::downgrade(self);
        let checked = VALIDATORS.run(Effort::Long, move || {
            let job = job.upgrade()?;
            let mut check = RecordCheck::new(&job, &catalog);
            Some(job.records.show_to(&mut check).map(|()| check.into_refusal()))
        });
        let checked = checked.await.expect("this call keeps the job");
        checked.map_err(|error| BrokerError::new(error.code(), format!("the batch is not valid: {error}")))
    }

    /// The reason comes early, because AMQP cuts a message after 255 bytes.
    fn explain(&self, Refusal { index, part, fault }: Refusal) -> BrokerError {
        let topic = &self.topic;
        let (Fault::Unregistered(reason) | Fault::Invalid(reason)) = fault else {
            let message =
                format!("the records for topic '{topic}' were not validated in time: send smaller batches");
            return BrokerError::new(ErrorCode::Throttled, message);
        };
        let place = if index == 0 { String::new() } else { format!(" at index {index} of the batch") };
        let message =
            format!("the {part}{place} is refused: {reason} (topic '{topic}' has {part}.schema.validation)");
        BrokerError { invalid_records: [index].into(), ..BrokerError::new(ErrorCode::InvalidRecord, message) }
    }
}

/// Returns the parts of a record that have a rule.
fn checked_parts(rules: SchemaRules) -> impl Iterator<Item = (Part, SchemaRule)> {
    [(Part::Key, rules.key), (Part::Value, rules.value)]
        .into_iter()
        .filter(|(_, rule)| rule.validation != SchemaValidation::None)
}

/// Returns `None` for null, which every topic accepts.
#[inline]
fn frame_of<'a>(record: &RecordView<'a>, part: Part) -> Option<Result<Frame<'a>, FrameError>> {
    let data = match part {
        Part::Key => record.key?,
        Part::Value => record.value?,
    };
    let header = record.headers.iter().rfind(|(name, _)| *name == part.header().as_bytes());
    Some(Frame::parse(data, header.and_then(|(_, value)| *value)))
}

fn subject_of_topic(topic: &TopicName, part: Part) -> Subject {
    Subject::unchecked(&format!("{topic}-{part}"))
}

fn has_schema(catalog: &Catalog, subject: &Subject, name: SchemaRef) -> bool {
    catalog.schemas_named(name).any(|schema| catalog.uses_in(schema.id, subject).next().is_some())
}
