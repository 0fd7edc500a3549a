//! Turns keys and values into JSON. It first asks the registry for their schemas, with the client's rights, so that the
//! decoding itself can run on another thread.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use highwater_gateway::BrokerError;
use highwater_gateway::compute::{ComputeThreads, Effort};
use highwater_proto::v1;
use highwater_schemas::{
    Frame, FrameError, Part, Reading, RecordError, Schema, SchemaId, SchemaRef, integer_key,
};
use highwater_types::ErrorCode;
use prost::Message as _;
use tokio::time::Instant;

use super::decoder_choice::{Choice, Choices, PlainType};
use crate::caller::Caller;
use crate::content::record_to_json;

/// A decoder keeps its schemas in memory, also after the registry's cache has dropped them.
const SCHEMAS_BYTES_MAX: usize = 8 << 20;
/// A page ends with the record whose JSON reaches this size. The size of the stored records says nothing about it.
const PAGE_JSON_BYTES: usize = 4 << 20;
/// Bounds the work for records that fail late, and so add nothing to the page's size.
const PAGE_TIME: Duration = Duration::from_secs(1);

/// Few, so that they leave the cores to producers and consumers.
pub(super) static DECODERS: ComputeThreads = ComputeThreads::new(2);

/// The schemas of some records.
pub(super) struct Decoder {
    choices: Choices,
    schemas: HashMap<SchemaRef, Result<(SchemaId, Arc<Schema>), BrokerError>>,
    /// For the schemas that keys name which look like integers: whether all their subjects are for values.
    is_for_values: HashMap<SchemaRef, bool>,
    /// Number of records, from the first on, whose schemas were looked up. At least one, if there are any.
    pub(super) covered: usize,
    /// Set if the registry could not tell whether it has a schema.
    pub(super) outage: Option<BrokerError>,
}

/// What a decoder needs of a record.
pub(super) trait Parts: Sync {
    fn parts(&self) -> (Option<&[u8]>, Option<&[u8]>, &[v1::Header]);
}

/// A key or a value as JSON.
pub(super) struct Decoded<'a> {
    pub(super) json: String,
    /// For a search: the same with its dates and times in their other form.
    pub(super) other_json: Option<String>,
    pub(super) source: Source<'a>,
}

pub(super) enum Source<'a> {
    Schema(SchemaId, &'a Schema),
    Plain(PlainType),
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Page,
    Search,
}

/// Why a key or a value that should have JSON has none.
pub(super) enum Undecoded<'a> {
    Header(FrameError),
    NoSchema(&'a BrokerError),
    Mismatch(SchemaId, RecordError),
    KeyWithSchemaOfValues(SchemaId),
    Length(PlainType, usize),
}

/// Converts the first records, as many as a page has room and time for. Their JSON counts toward the outbound budget.
pub(super) async fn decode_page(
    caller: &Caller,
    choices: Choices,
    records: Vec<v1::StoredRecord>,
) -> Vec<v1::HttpRecord> {
    let decoder = Decoder::for_records(caller, choices, &records).await;
    let budget = caller.api.budgets.outbound.clone();
    let effort = Effort::long_if(!decoder.schemas.is_empty());
    // Later reads wait while this page does, so that small records cannot queue up any amount of JSON.
    let expected = budget.share(if effort == Effort::Long { PAGE_JSON_BYTES } else { 0 });
    let decode = move || {
        let _expected = expected;
        let deadline = Instant::now() + PAGE_TIME;
        let mut page = Vec::new();
        let mut bytes = 0;
        for record in records.into_iter().take(decoder.covered) {
            let [key_decoded, value_decoded] = [Part::Key, Part::Value].map(|part| decoder.show(&record, part));
            bytes += key_decoded.iter().chain(&value_decoded).map(|part| part.encoded_len()).sum::<usize>();
            page.push(v1::HttpRecord { key_decoded, value_decoded, ..record_to_json(record) });
            if bytes >= PAGE_JSON_BYTES || Instant::now() >= deadline {
                break;
            }
        }
        (page, budget.count(bytes))
    };
    // The printer of the response counts the page from here on.
    let (page, _memory) = DECODERS.run(effort, decode).await;
    page
}

impl Decoder {
    pub(super) async fn for_records(caller: &Caller, choices: Choices, records: &[impl Parts]) -> Self {
        let fetched_at = Instant::now();
        let mut decoder =
            Self { choices, schemas: HashMap::new(), is_for_values: HashMap::new(), covered: 0, outage: None };
        let mut bytes = 0;
        for record in records {
            for part in [Part::Value, Part::Key] {
                let Some(Ok(Frame { schema, .. })) =
                    choices.of_part(part).reading().map(|_| frame(record, part))
                else {
                    continue;
                };
                if !decoder.schemas.contains_key(&schema) {
                    bytes += decoder.look_up(caller, schema, fetched_at).await;
                }
                if let (Some(_), Ok((id, _))) = (decoder.integer(record, part), &decoder.schemas[&schema]) {
                    decoder
                        .is_for_values
                        .entry(schema)
                        .or_insert_with(|| caller.api.registry.is_only_for_values(*id));
                }
            }
            decoder.covered += 1;
            if bytes >= SCHEMAS_BYTES_MAX {
                break;
            }
        }
        decoder
    }

    /// Returns `None` if there is nothing to decode. The record must be among the covered ones.
    pub(super) fn decode(
        &self,
        record: &impl Parts,
        part: Part,
        purpose: Purpose,
    ) -> Option<Result<Decoded<'_>, Undecoded<'_>>> {
        let choice = self.choices.of_part(part);
        let plain = |kind, json| Decoded { json, other_json: None, source: Source::Plain(kind) };
        if let Choice::Plain(kind) = choice {
            let bytes = data(record, part)?;
            return Some(
                kind.to_json(bytes).map(|json| plain(kind, json)).ok_or(Undecoded::Length(kind, bytes.len())),
            );
        }
        let decoded = self.by_schema(record, part, choice.reading()?, purpose);
        let has_no_schema = match &decoded {
            Some(Ok(_)) => false,
            Some(Err(Undecoded::NoSchema(error))) => error.code == ErrorCode::UnknownSchema,
            Some(Err(_)) | None => true,
        };
        let shows_integers = choice == Choice::Auto || purpose == Purpose::Search;
        match self.integer(record, part).filter(|_| has_no_schema && shows_integers) {
            Some(integer) => Some(Ok(plain(PlainType::Int64, integer.to_string()))),
            None => decoded,
        }
    }

    fn by_schema(
        &self,
        record: &impl Parts,
        part: Part,
        reading: Reading,
        purpose: Purpose,
    ) -> Option<Result<Decoded<'_>, Undecoded<'_>>> {
        let frame = match frame(record, part) {
            Ok(frame) => frame,
            Err(FrameError::NoPrefix) => return None,
            Err(error) => return Some(Err(Undecoded::Header(error))),
        };
        let (id, schema) = match &self.schemas[&frame.schema] {
            Ok((id, schema)) => (*id, &**schema),
            Err(error) => return Some(Err(Undecoded::NoSchema(error))),
        };
        // Each integer from 2^24 on names some id, and its last three bytes can fit that schema by chance.
        if self.integer(record, part).is_some() && self.is_for_values[&frame.schema] {
            return Some(Err(Undecoded::KeyWithSchemaOfValues(id)));
        }
        let decoded = schema.decode(&frame, reading).map(|json| {
            let other = Reading { times_as_text: !reading.times_as_text, ..reading };
            let has_other = purpose == Purpose::Search && schema.has_times();
            let other_json = has_other.then(|| schema.decode(&frame, other).ok()).flatten();
            Decoded { json, other_json, source: Source::Schema(id, schema) }
        });
        Some(decoded.map_err(|error| Undecoded::Mismatch(id, error)))
    }

    /// Returns the number if the part is a key that may be an integer.
    fn integer(&self, record: &impl Parts, part: Part) -> Option<i64> {
        let guesses = part == Part::Key && matches!(self.choices.of_part(part), Choice::Unnamed | Choice::Auto);
        data(record, part).filter(|_| guesses && header(record, part).is_none()).and_then(integer_key)
    }

    fn show(&self, record: &impl Parts, part: Part) -> Option<v1::DecodedContent> {
        let mut shown = v1::DecodedContent::default();
        match self.decode(record, part, Purpose::Page)? {
            Ok(Decoded { json, source, .. }) => {
                shown.json = Some(json);
                match source {
                    Source::Schema(id, _) => shown.schema_id = Some(id.0),
                    Source::Plain(kind) => shown.decoder = Some(kind.name().to_owned()),
                }
            }
            Err(reason) => {
                shown.error = Some(reason.to_string());
                if let Undecoded::Mismatch(id, _) | Undecoded::KeyWithSchemaOfValues(id) = reason {
                    shown.schema_id = Some(id.0);
                }
            }
        }
        Some(shown)
    }

    /// Returns the memory that the answer holds.
    async fn look_up(&mut self, caller: &Caller, schema: SchemaRef, fetched_at: Instant) -> usize {
        let lookup = caller.api.registry.schema(&caller.rights, schema, fetched_at);
        let found = match &self.outage {
            // Each further unknown id would wait for the leader again.
            Some(outage) => lookup.now_or_never().unwrap_or_else(|| Err(outage.clone())),
            None => lookup.await,
        };
        if let Err(error) = &found
            && error.code.is_retriable()
        {
            self.outage = Some(error.clone());
        }
        let bytes =
            found.as_ref().map_or_else(|error| error.message.len(), |(_, schema)| schema.memory_bytes());
        self.schemas.insert(schema, found);
        bytes
    }
}

fn frame(record: &impl Parts, part: Part) -> Result<Frame<'_>, FrameError> {
    Frame::parse(data(record, part).ok_or(FrameError::NoPrefix)?, header(record, part))
}

fn data(record: &impl Parts, part: Part) -> Option<&[u8]> {
    let (key, value, _) = record.parts();
    if part == Part::Key { key } else { value }
}

fn header(record: &impl Parts, part: Part) -> Option<&[u8]> {
    let (_, _, headers) = record.parts();
    headers.iter().rfind(|header| header.key == part.header())?.value.as_deref()
}

impl Parts for v1::Record {
    fn parts(&self) -> (Option<&[u8]>, Option<&[u8]>, &[v1::Header]) {
        (self.key.as_deref(), self.value.as_deref(), &self.headers)
    }
}

impl Parts for v1::StoredRecord {
    fn parts(&self) -> (Option<&[u8]>, Option<&[u8]>, &[v1::Header]) {
        (self.key.as_deref(), self.value.as_deref(), &self.headers)
    }
}

impl std::fmt::Display for Undecoded<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Header(error) => error.fmt(f),
            Self::NoSchema(error) => f.write_str(&error.message),
            Self::Mismatch(id, error) => write!(f, "schema {id} cannot read it at {error}"),
            Self::KeyWithSchemaOfValues(id) => {
                write!(f, "schema {id} is for values, so this is probably an integer")
            }
            Self::Length(kind, bytes) => write!(f, "it has {bytes} bytes, so it is no {}", kind.name()),
        }
    }
}
