//! `consume --decode`: turns keys and values into JSON, with the schemas that they name.
//!
//! Only an answer of the registry makes a record undecodable. While there is none, the command waits, and then fails.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use clap::ValueEnum;
use highwater_client::{Admin, ErrorCode, Record, v1};
use highwater_schemas::{Frame, FrameError, MapEntries, Part, Reading, SchemaId, SchemaRef, integer_key};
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
    reading: Reading,
    /// For the schemas that keys name which look like integers: whether all their subjects are for values. `None` until
    /// that is loaded.
    is_for_values: HashMap<SchemaRef, Option<bool>>,
    /// Each schema, or the reason why it will never decode a record.
    cache: HashMap<SchemaRef, Result<RegisteredSchema, String>>,
    cache_bytes: usize,
    /// Exists once a record has named an unknown schema.
    list: Option<SchemaList>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum MapEntriesArg {
    /// Java, Python and Go
    Counted,
    /// JavaScript, also KafkaJS, and Java with normalize.schemas
    Skipped,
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
    pub(super) fn new(
        admin: Admin,
        topic: String,
        retry_for: Option<Duration>,
        maps: Option<MapEntriesArg>,
    ) -> Self {
        let map_entries = maps.map(|maps| match maps {
            MapEntriesArg::Counted => MapEntries::Counted,
            MapEntriesArg::Skipped => MapEntries::Skipped,
        });
        let reading = Reading { map_entries, ..Reading::default() };
        Self {
            admin,
            topic,
            retry_for,
            reading,
            is_for_values: HashMap::new(),
            cache: HashMap::new(),
            cache_bytes: 0,
            list: None,
        }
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
            if parts.contains(&Part::Key)
                && let (Some(_), Some(Ok(Frame { schema, .. }))) = (integer(record), frame(record, Part::Key))
                && (missing.contains(&schema) || self.cache.get(&schema).is_some_and(Result::is_ok))
                && self.is_for_values.entry(schema).or_default().is_none()
            {
                missing.insert(schema);
            }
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
        let may_be_integer = part == Part::Key && integer(record).is_some();
        let reason = match self.cache.get(&frame.schema) {
            // Each integer from 2^24 on names some id, and its last three bytes can fit that schema by chance.
            Some(Ok(_)) if may_be_integer && self.is_for_values.get(&frame.schema) == Some(&Some(true)) => {
                format!("schema {} is for values, so this is probably an integer", frame.schema)
            }
            Some(Ok(RegisteredSchema { id, schema })) => match schema.decode(&frame, self.reading) {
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
        for name in names.iter().filter(|name| self.is_for_values.contains_key(name)).collect::<Vec<_>>() {
            let Some(Ok(RegisteredSchema { id, .. })) = self.cache.get(name) else {
                self.is_for_values.remove(name);
                continue;
            };
            let deleted = v1::DeletedSchemas::Included.into();
            let request = v1::ListSchemaVersionsRequest { id: Some(id.0), deleted, ..Default::default() };
            let versions = match self.admin.list_schema_versions(&request).await {
                // It has been deleted since it was fetched.
                Err(error) if !error.is_retriable() => Vec::new(),
                listed => listed?,
            };
            let is_for_values =
                !versions.is_empty() && versions.iter().all(|it| Part::Value.has_subject(&it.subject));
            self.is_for_values.insert(*name, Some(is_for_values));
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

/// Returns the number if the key looks like an integer, and no header names its schema.
pub(super) fn integer(record: &Record) -> Option<i64> {
    let has_header = record.headers.iter().any(|header| header.key == Part::Key.header());
    record.key.as_deref().filter(|_| !has_header).and_then(integer_key)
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
