//! Turns keys and values into JSON. It first asks the registry for their schemas, with the client's rights, so that the
//! decoding itself can run on another thread.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use highwater_gateway::BrokerError;
use highwater_gateway::compute::{ComputeThreads, Effort};
use highwater_proto::v1;
use highwater_schemas::{Frame, FrameError, Part, RecordError, Schema, SchemaId, SchemaRef};
use prost::Message as _;
use tokio::time::Instant;

use crate::caller::Caller;
use crate::content::record_to_json;

/// A decoder keeps its schemas in memory, also after the registry's cache has dropped them.
const SCHEMAS_BYTES_MAX: usize = 8 << 20;
/// A page ends with the record whose JSON reaches this size. The size of the stored records says nothing about it.
const PAGE_JSON_BYTES: usize = 4 << 20;
/// Bounds the work for records that fail late, and so add nothing to the page's size.
const PAGE_TIME: Duration = Duration::from_secs(1);

/// Few, so that they leave the cores to producers and consumers.
static DECODERS: ComputeThreads = ComputeThreads::new(2);

/// The schemas of some records.
#[derive(Default)]
pub(super) struct Decoder {
    schemas: HashMap<SchemaRef, Result<(SchemaId, Arc<Schema>), BrokerError>>,
    /// Number of records, from the first on, whose schemas were looked up. At least one, if there are any.
    pub(super) covered: usize,
    /// Set if the registry could not tell whether it has a schema.
    pub(super) outage: Option<BrokerError>,
}

/// What a decoder needs of a record.
pub(super) trait Parts: Sync {
    fn parts(&self) -> (Option<&[u8]>, Option<&[u8]>, &[v1::Header]);
}

/// Why a key or a value that names a schema has no JSON.
pub(super) enum Undecoded<'a> {
    Header(FrameError),
    NoSchema(&'a BrokerError),
    Mismatch(SchemaId, RecordError),
}

/// Converts the first records, as many as a page has room and time for. Their JSON counts toward the outbound budget.
pub(super) async fn decode_page(caller: &Caller, records: Vec<v1::StoredRecord>) -> Vec<v1::HttpRecord> {
    let decoder = Decoder::for_records(caller, &records).await;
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
    pub(super) async fn for_records(caller: &Caller, records: &[impl Parts]) -> Self {
        let fetched_at = Instant::now();
        let mut decoder = Self::default();
        let mut bytes = 0;
        for record in records {
            for part in [Part::Value, Part::Key] {
                if let Ok(Frame { schema, .. }) = frame(record, part)
                    && !decoder.schemas.contains_key(&schema)
                {
                    bytes += decoder.look_up(caller, schema, fetched_at).await;
                }
            }
            decoder.covered += 1;
            if bytes >= SCHEMAS_BYTES_MAX {
                break;
            }
        }
        decoder
    }

    /// Returns `None` if the part names no schema. The record must be among the covered ones.
    pub(super) fn decode(
        &self,
        record: &impl Parts,
        part: Part,
    ) -> Option<Result<(SchemaId, String), Undecoded<'_>>> {
        let frame = match frame(record, part) {
            Ok(frame) => frame,
            Err(FrameError::NoPrefix) => return None,
            Err(error) => return Some(Err(Undecoded::Header(error))),
        };
        Some(match &self.schemas[&frame.schema] {
            Ok((id, schema)) => {
                schema.decode(&frame, Default::default()).map(|json| (*id, json)).map_err(|error| Undecoded::Mismatch(*id, error))
            }
            Err(error) => Err(Undecoded::NoSchema(error)),
        })
    }

    fn show(&self, record: &impl Parts, part: Part) -> Option<v1::DecodedContent> {
        let (id, json, error) = match self.decode(record, part)? {
            Ok((id, json)) => (Some(id), Some(json), None),
            Err(reason @ Undecoded::Mismatch(id, _)) => (Some(id), None, Some(reason.to_string())),
            Err(reason) => (None, None, Some(reason.to_string())),
        };
        Some(v1::DecodedContent { schema_id: id.map(|id| id.0), json, error })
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
    let (key, value, headers) = record.parts();
    let data = if part == Part::Key { key } else { value };
    let header = headers.iter().rfind(|header| header.key == part.header());
    Frame::parse(data.ok_or(FrameError::NoPrefix)?, header.and_then(|header| header.value.as_deref()))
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
        }
    }
}
