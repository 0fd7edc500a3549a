//! The quick look at ids, which an async worker takes while it verifies a batch.

use std::sync::Arc;

use highwater_broker::Screening;
use highwater_records::{Inspector, RecordView};
use highwater_schemas::{Part, SchemaRef};
use highwater_types::TopicName;
use highwater_types::topic_config::{SchemaRules, SchemaValidation, SubjectNaming};

use super::{checked_parts, frame_of, has_schema, subject_of_topic};
use crate::catalog::Catalog;
use crate::subject::Subject;

pub(super) struct IdScreening {
    catalog: Arc<Catalog>,
    parts: Vec<ScreenedPart>,
    has_passed: bool,
}

struct ScreenedPart {
    part: Part,
    subject: Subject,
    /// The records of a batch nearly always have one schema, so this saves all lookups but the first.
    last_passed: Option<SchemaRef>,
}

impl IdScreening {
    /// Returns `None` if a rule needs a parsed schema.
    pub(super) fn new(catalog: Arc<Catalog>, topic: &TopicName, rules: SchemaRules) -> Option<Self> {
        let parts = checked_parts(rules).map(|(part, rule)| {
            let needs_only_id = rule.validation == SchemaValidation::Id && rule.naming == SubjectNaming::Topic;
            needs_only_id.then(|| ScreenedPart {
                part,
                subject: subject_of_topic(topic, part),
                last_passed: None,
            })
        });
        Some(Self { catalog, parts: parts.collect::<Option<_>>()?, has_passed: true })
    }
}

impl Inspector for IdScreening {
    fn inspect(&mut self, record: &RecordView<'_>) {
        for ScreenedPart { part, subject, last_passed } in &mut self.parts {
            match frame_of(record, *part) {
                None => {}
                Some(Ok(frame)) if *last_passed == Some(frame.schema) => {}
                Some(Ok(frame)) if self.has_passed && has_schema(&self.catalog, subject, frame.schema) => {
                    *last_passed = Some(frame.schema);
                }
                Some(_) => self.has_passed = false,
            }
        }
    }
}

impl Screening for IdScreening {
    fn has_passed(&self) -> bool {
        self.has_passed
    }
}
