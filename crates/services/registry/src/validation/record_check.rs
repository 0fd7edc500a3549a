//! Finds the first record of a batch that breaks a rule, and the reason. It may parse schemas, so it needs its own thread.

use std::sync::Arc;

use highwater_records::{Inspector, RecordView};
use highwater_schemas::{Frame, Part, Schema, SchemaRef};
use highwater_types::topic_config::{SchemaRule, SchemaValidation, SubjectNaming};
use tokio::time::Instant;

use super::{Job, checked_parts, frame_of, has_schema, subject_of_topic};
use crate::catalog::Catalog;
use crate::subject::Subject;

/// A look at the clock costs as much as the check of a small record.
const RECORDS_PER_CLOCK_LOOK: u32 = 16;

pub(super) struct RecordCheck<'a> {
    job: &'a Job,
    catalog: &'a Catalog,
    parts: Vec<PartCheck>,
    next_index: u32,
    refusal: Option<Refusal>,
}

pub(super) struct Refusal {
    pub(super) index: u32,
    pub(super) part: Part,
    pub(super) fault: Fault,
}

pub(super) enum Fault {
    /// A newer catalog may accept the record.
    Unregistered(String),
    Invalid(String),
    /// The producer no longer waits.
    TooLate,
}

/// The check of the keys or of the values. It remembers the previous record's schema.
struct PartCheck {
    part: Part,
    rule: SchemaRule,
    last_parsed: Option<(SchemaRef, Arc<Schema>)>,
    /// With the names that the record's type can have, if that is part of the subject.
    last_registered: Option<(SchemaRef, Vec<String>)>,
}

impl<'a> RecordCheck<'a> {
    pub(super) fn new(job: &'a Job, catalog: &'a Catalog) -> Self {
        let parts = checked_parts(job.rules).map(|(part, rule)| PartCheck {
            part,
            rule,
            last_parsed: None,
            last_registered: None,
        });
        Self { job, catalog, parts: parts.collect(), next_index: 0, refusal: None }
    }

    pub(super) fn into_refusal(self) -> Option<Refusal> {
        self.refusal
    }
}

impl Inspector for RecordCheck<'_> {
    fn inspect(&mut self, record: &RecordView<'_>) {
        if self.refusal.is_some() {
            return;
        }
        let index = self.next_index;
        self.next_index += 1;
        let is_late = index.is_multiple_of(RECORDS_PER_CLOCK_LOOK) && Instant::now() > self.job.deadline;
        self.refusal = self.parts.iter_mut().find_map(|check| {
            let fault =
                if is_late { Fault::TooLate } else { check.check(self.job, self.catalog, record).err()? };
            Some(Refusal { index, part: check.part, fault })
        });
    }
}

impl PartCheck {
    fn check(&mut self, job: &Job, catalog: &Catalog, record: &RecordView<'_>) -> Result<(), Fault> {
        let Some(frame) = frame_of(record, self.part) else { return Ok(()) };
        let frame = frame
            .map_err(|error| Fault::Invalid(format!("{error}; write it with a serializer for the registry")))?;
        self.check_subject(job, catalog, &frame)?;
        if self.rule.validation == SchemaValidation::Full {
            let validated = self.parsed(job, catalog, frame.schema)?.validate(&frame);
            validated.map_err(|error| {
                Fault::Invalid(format!("it does not fit schema {} at {error}", frame.schema))
            })?;
        }
        Ok(())
    }

    fn check_subject(&mut self, job: &Job, catalog: &Catalog, frame: &Frame<'_>) -> Result<(), Fault> {
        let name = frame.schema;
        let mut records = Vec::new();
        if self.rule.naming != SubjectNaming::Topic {
            records.extend(self.parsed(job, catalog, name)?.record_names(frame).into_iter().map(str::to_owned));
        }
        if self.last_registered.as_ref().is_some_and(|(schema, last)| *schema == name && *last == records) {
            return Ok(());
        }
        let subjects: Vec<_> = match self.rule.naming {
            SubjectNaming::Topic => vec![subject_of_topic(&job.topic, self.part)],
            SubjectNaming::Record => records.iter().map(|record| Subject::unchecked(record)).collect(),
            SubjectNaming::TopicAndRecord => {
                records.iter().map(|record| Subject::unchecked(&format!("{}-{record}", job.topic))).collect()
            }
        };
        let unnamed = || Fault::Invalid(format!("schema {name} gives its type no name, so it has no subject"));
        let subject = subjects.first().ok_or_else(unnamed)?;
        if !subjects.iter().any(|subject| has_schema(catalog, subject, name)) {
            return Err(Fault::Unregistered(format!("its schema {name} is no version of subject '{subject}'")));
        }
        self.last_registered = Some((name, records));
        Ok(())
    }

    fn parsed(&mut self, job: &Job, catalog: &Catalog, name: SchemaRef) -> Result<&Schema, Fault> {
        let schema = match self.last_parsed.take() {
            Some((last, schema)) if last == name => schema,
            _ => {
                let unknown = || Fault::Unregistered(format!("the registry has no schema {name}"));
                let stored = catalog.schemas_named(name).next().ok_or_else(unknown)?;
                job.parsed.get(catalog, stored).map_err(|error| Fault::Invalid(error.message))?
            }
        };
        let (_, schema) = self.last_parsed.insert((name, schema));
        Ok(schema)
    }
}
