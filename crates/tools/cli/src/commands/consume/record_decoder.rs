//! `consume --decode`: turns keys and values into JSON, with the schemas that they name.
//!
//! Only an answer of the registry makes a record undecodable. While there is none, the command waits, and then fails.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use highwater_client::{Admin, ErrorCode, Record};
use highwater_schemas::{Frame, FrameError, Part, SchemaId, SchemaRef};
use highwater_types::PartitionIndex;
use tokio::time::{Instant, sleep};

use super::schema_list::SchemaList;
use crate::error::CliError;
use crate::registered_schema::RegisteredSchema;
use crate::retry_notice::RetryNotice;

/// The cache is emptied above this size. The schemas of one topic hardly ever reach it.
const CACHE_BYTES_MAX: usize = 256 << 20;
/// The client has already retried for some seconds when it returns an error.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// What each 64-bit integer below 2^24 seems to name. No registration gets this id, so one lookup settles it.
const ID_OF_SMALL_INTEGERS: SchemaRef = SchemaRef::Id(SchemaId(0));

#[derive(Debug)]
pub(super) struct RecordDecoder {
    admin: Admin,
    topic: String,
    /// `None` waits for the registry for ever.
    retry_for: Option<Duration>,
    /// Each schema, or the reason why it will never decode a record.
    cache: HashMap<SchemaRef, Result<RegisteredSchema, String>>,
    cache_bytes: usize,
    /// Exists once a record has named an unknown schema.
    list: Option<SchemaList>,
}

/// How to show a key or a value.
#[derive(Debug)]
pub(super) enum Decoded {
    /// Nothing suggests a schema.
    Plain,
    Json {
        id: SchemaId,
        json: String,
    },
    Failed {
        reason: String,
    },
}

impl RecordDecoder {
    pub(super) fn new(admin: Admin, topic: String, retry_for: Option<Duration>) -> Self {
        Self { admin, topic, retry_for, cache: HashMap::new(), cache_bytes: 0, list: None }
    }

    /// Returns the schemas that must be loaded before these parts of the records are decoded.
    pub(super) fn missing(
        &mut self,
        partition: PartitionIndex,
        records: &[Record],
        parts: &[Part],
    ) -> BTreeSet<SchemaRef> {
        if self.cache_bytes > CACHE_BYTES_MAX {
            (self.cache, self.cache_bytes) = (HashMap::new(), 0);
        }
        let mut missing = BTreeSet::new();
        for record in records {
            let list = self.list.as_ref().filter(|list| list.is_newer_than(partition, record.offset));
            let named = parts.iter().filter_map(|part| Some(frame(record, *part)?.ok()?.schema));
            let uncached = named.filter(|name| !self.cache.contains_key(name));
            missing.extend(uncached.filter(|name| list.is_none_or(|list| list.contains(*name))));
        }
        missing
    }

    /// Fetches those of the schemas that exist. Cancel-safe.
    pub(super) async fn load(&mut self, names: &BTreeSet<SchemaRef>) -> Result<(), CliError> {
        let (began, mut notice) = (Instant::now(), RetryNotice::default());
        loop {
            let loaded = self.try_load(names).await;
            let has_time = self.retry_for.is_none_or(|limit| began.elapsed() < limit);
            match loaded {
                Err(CliError::Client(error)) if error.is_retriable() && has_time => notice.report(Some(error)),
                loaded => return loaded.inspect(|()| notice.report(None)),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) fn decode(&self, record: &Record, part: Part) -> Decoded {
        let frame = match frame(record, part) {
            None => return Decoded::Plain,
            // Most topics with a schema for their values have plain keys.
            Some(Err(FrameError::NoPrefix)) if part == Part::Key => return Decoded::Plain,
            Some(Err(error)) => return Decoded::Failed { reason: error.to_string() },
            Some(Ok(frame)) => frame,
        };
        let reason = match self.cache.get(&frame.schema) {
            Some(Ok(RegisteredSchema { id, schema })) => match schema.decode(&frame, Default::default()) {
                Ok(json) => return Decoded::Json { id: *id, json },
                Err(error) => format!("it does not fit schema {id}: {error}"),
            },
            Some(Err(reason)) => reason.clone(),
            None => not_found(frame.schema),
        };
        Decoded::Failed { reason }
    }

    async fn try_load(&mut self, names: &BTreeSet<SchemaRef>) -> Result<(), CliError> {
        let mut is_list_current = false;
        for &name in names {
            let is_unlisted = self.list.as_ref().is_some_and(|list| !list.contains(name));
            if self.cache.contains_key(&name) || (is_list_current && is_unlisted) {
                continue;
            }
            self.fetch(name).await?;
            if !self.cache.contains_key(&name) && !is_list_current {
                self.list = Some(SchemaList::fetch(&self.admin, &self.topic, self.list.as_ref()).await?);
                is_list_current = true;
            }
        }
        Ok(())
    }

    /// Does not cache that a schema is unknown, because a later registration can get its id.
    async fn fetch(&mut self, name: SchemaRef) -> Result<(), CliError> {
        let entry = match RegisteredSchema::fetch(&self.admin, name).await {
            Ok(found) => Ok(found),
            Err(error @ CliError::UnusableSchema { .. }) => Err(error.to_string()),
            Err(CliError::Client(error)) => match error.code() {
                Some(ErrorCode::InvalidSchema) => Err(error.to_string()),
                Some(ErrorCode::UnknownSchema | ErrorCode::AccessDenied) => match name {
                    ID_OF_SMALL_INTEGERS => Err(not_found(name)),
                    _ => return Ok(()),
                },
                _ => return Err(error.into()),
            },
            Err(error) => return Err(error),
        };
        self.cache_bytes += entry.as_ref().map_or_else(String::len, |found| found.schema.memory_bytes());
        self.cache.insert(name, entry);
        Ok(())
    }
}

/// Returns `None` for a null key or value.
fn frame(record: &Record, part: Part) -> Option<Result<Frame<'_>, FrameError>> {
    let data = match part {
        Part::Key => record.key.as_deref()?,
        Part::Value => record.value.as_deref()?,
    };
    let header = record.headers.iter().rfind(|header| header.key == part.header());
    Some(Frame::parse(data, header.and_then(|header| header.value.as_deref())))
}

fn not_found(name: SchemaRef) -> String {
    format!("schema {name} does not exist, or you may not read it")
}
