//! How the broker lets the schema registry check records, without knowing a schema itself.
//!
//! Most batches name a schema that the node knows, which a [`Screening`] sees in passing. The others wait for
//! [`SchemaChecks::check`] before they are queued.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use highwater_controller::TopicRecord;
use highwater_node_runtime::error::BrokerError;
use highwater_partition::NewRecord;
use highwater_records::{Batch, Inspector, RecordsError};
use highwater_types::limits::BATCH_DECOMPRESSED_BYTES_MAX;
use highwater_types::topic_config::SchemaRules;
use highwater_types::{TopicId, TopicName};
use tokio::time::Instant;

use super::Partitions;

/// Decides whether records follow the rules of their topic.
pub trait SchemaChecks: Send + Sync {
    /// Starts a quick look at one batch. Returns `None` if a quick look cannot be enough for these rules.
    fn screen(&self, topic: &TopicName, rules: SchemaRules) -> Option<Box<dyn Screening>>;

    /// Fails with `INVALID_RECORD` and the first bad record, or with a retriable error if the registry is unavailable.
    fn check(
        &self,
        topic: &TopicName,
        rules: SchemaRules,
        records: NewRecords,
        deadline: Instant,
    ) -> PendingCheck;
}

/// A look at records that neither waits nor parses.
pub trait Screening: Inspector {
    /// Returns whether all records so far are certain to follow the rules.
    fn has_passed(&self) -> bool;
}

/// Resolves once the records are known to follow the rules.
pub type PendingCheck = BoxFuture<'static, Result<(), BrokerError>>;

/// Records whose format has been verified. Clones are cheap.
#[derive(Clone)]
pub enum NewRecords {
    /// As their producer has encoded them.
    Batch(Batch),
    /// From a client that builds no batches.
    Single(Arc<[NewRecord]>),
}

impl NewRecords {
    /// Shows each record to the inspector.
    pub fn show_to(&self, inspector: &mut dyn Inspector) -> Result<(), RecordsError> {
        match self {
            Self::Batch(batch) => match batch.inspect_records_within(BATCH_DECOMPRESSED_BYTES_MAX, inspector) {
                // The partition has corrected this in its own copy.
                Err(RecordsError::MaxTimestampMismatch { .. }) => Ok(()),
                outcome => outcome,
            },
            Self::Single(records) => {
                records.iter().for_each(|record| record.show_to(inspector));
                Ok(())
            }
        }
    }
}

/// The check of one produce request.
pub(super) struct SchemaCheck<'a> {
    checks: Arc<dyn SchemaChecks>,
    topic: &'a TopicRecord,
    records: NewRecords,
    screening: Option<Box<dyn Screening>>,
}

impl Partitions {
    /// Connects the registry. The reference is weak, because the registry holds the broker.
    pub fn use_schema_checks(&self, checks: Weak<dyn SchemaChecks>) {
        assert!(self.schema_checks.set(checks).is_ok(), "a node has one registry");
    }

    /// Checks records as their leader will, for a caller that must know before it stores anything. Returns `None` if the
    /// topic accepts any bytes, or does not exist.
    pub fn check_schemas(
        &self,
        topic: TopicId,
        records: impl FnOnce() -> NewRecords,
        deadline: Instant,
    ) -> Result<Option<PendingCheck>, BrokerError> {
        let image = self.cluster.image();
        let Some(topic) = image.topic(topic) else { return Ok(None) };
        Ok(self.schema_check(topic, records)?.and_then(|check| check.rest(deadline)))
    }

    /// Returns `None` for a topic that accepts any bytes.
    pub(super) fn schema_check<'a>(
        &self,
        topic: &'a TopicRecord,
        records: impl FnOnce() -> NewRecords,
    ) -> Result<Option<SchemaCheck<'a>>, BrokerError> {
        if !topic.config.schemas.are_enforced() {
            return Ok(None);
        }
        let checks = self.schema_checks.get().and_then(Weak::upgrade).ok_or_else(BrokerError::stopping)?;
        Ok(Some(SchemaCheck { checks, topic, records: records(), screening: None }))
    }
}

impl SchemaCheck<'_> {
    /// Starts the screening. The caller must show it all records.
    pub(super) fn screen(&mut self) -> Option<&mut dyn Inspector> {
        self.screening = self.checks.screen(&self.topic.name, self.topic.config.schemas);
        Some(self.screening.as_deref_mut()?)
    }

    /// Returns what the records have to wait for, unless they have passed the screening.
    pub(super) fn rest(self, deadline: Instant) -> Option<PendingCheck> {
        if self.screening.is_some_and(|screening| screening.has_passed()) {
            return None;
        }
        Some(self.checks.check(&self.topic.name, self.topic.config.schemas, self.records, deadline))
    }
}
