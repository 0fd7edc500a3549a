//! Executes a request with a large body: estimates its memory, reserves it, and only then parses the body, on another
//! thread.

use std::borrow::Cow;

use bytes::Bytes;
use highwater_gateway::BytesPermit;
use highwater_gateway::compute::Effort;
use highwater_proto::v1;
use http::Uri;

use crate::binding::{bind, check_value_count, json_text};
use crate::caller::Caller;
use crate::failure::Failure;
use crate::record_list::RecordList;
use crate::response::{self, Response};
use crate::routes::{Input, Route};
use crate::schema::{self, PARSERS};
use crate::{records, request_body};

/// The content exists as JSON, parsed, and encoded for the call.
const MEMORY_PER_BYTE: usize = 3;
/// A dynamic message allocates a whole node of a B-tree for its first field.
const MEMORY_PER_VALUE: usize = 512;

/// `received` is the reservation for the body.
pub(crate) async fn execute(
    route: &'static Route,
    uri: Uri,
    body: Bytes,
    received: Option<BytesPermit>,
    caller: Caller,
) -> Result<Response, Failure> {
    // A raw body is passed on without a look at its bytes.
    let effort = Effort::long_if(route.input != Input::Raw);
    let (surveyed, received) = PARSERS.run(effort, move || (survey(route, body), received)).await;
    let Survey { body, list, values_at_once } = surveyed?;
    let bytes = parsed_bytes(body.len(), values_at_once);
    let memory = request_body::reserve(&caller.api.budgets.http_parsed, bytes).await?;
    drop(received);
    let Some(list) = list else {
        let (message, _memory) = PARSERS.run(effort, move || (bind(route, &uri, body), memory)).await;
        return route.execute(caller, message?, Effort::Long).await;
    };
    drop(body);
    let parse = move || {
        (bind(route, &uri, list.envelope()).map(schema::typed::<v1::WriteRecordsRequest>), list, memory)
    };
    let (envelope, list, memory) = PARSERS.run(Effort::Long, parse).await;
    records::write_list(&caller, envelope?, list, memory).await.map(response::with_json)
}

/// Estimates the memory for executing a request.
pub(crate) fn parsed_bytes(body_bytes: usize, values: usize) -> usize {
    body_bytes * MEMORY_PER_BYTE + values * MEMORY_PER_VALUE
}

/// What one pass over a body tells without parsing it.
struct Survey {
    body: Bytes,
    list: Option<RecordList>,
    values_at_once: usize,
}

fn survey(route: &Route, body: Bytes) -> Result<Survey, Failure> {
    if route.input == Input::Raw {
        return Ok(Survey { body, list: None, values_at_once: 0 });
    }
    let json = match json_text(&body)? {
        Cow::Borrowed(text) => body.slice_ref(text.as_bytes()),
        Cow::Owned(text) => Bytes::from(text),
    };
    let values = check_value_count(&json)?;
    let list = if route.operation == "WriteRecords" { RecordList::find(&json) } else { None };
    Ok(Survey { values_at_once: list.as_ref().map_or(values, RecordList::values_at_once), body: json, list })
}
