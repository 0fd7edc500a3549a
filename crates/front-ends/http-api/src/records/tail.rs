//! Follows a topic with server-sent events. An event is a whole page, and its id is the cursor after it, so a client
//! that resumes neither misses nor repeats a record. The next page is read only when the connection has room for it.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use highwater_proto::v1;
use http::HeaderValue;
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message as _;
use tokio::time::{Instant, sleep_until};
use tonic::body::Body;

use super::reader::Reader;
use crate::caller::Caller;
use crate::failure::Failure;
use crate::response::{self, Response};
use crate::schema;

/// Proxies close a silent connection. New partitions are noticed this often too.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// Least time between events without progress, as during an election.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const EVENT_RECORDS_MAX: u32 = 1000;

struct Tail {
    reader: Reader,
    refreshed_at: Instant,
}

pub(crate) async fn tail(mut caller: Caller, request: v1::TailRecordsRequest) -> Result<Response, Failure> {
    let starts_at_end = request.from.is_empty() && !request.only_latest;
    let request = v1::ReadRecordsRequest {
        topic: request.topic,
        partitions: request.partitions,
        from: if starts_at_end { "latest".to_owned() } else { request.from },
        cursor: caller.last_event_id.take().unwrap_or(request.cursor),
        contains: request.contains,
        regex: request.regex,
        field: request.field,
        limit: EVENT_RECORDS_MAX,
        wait_ms: 0,
        search: request.search,
        key: request.key,
        key_base64: request.key_base64,
        only_key: request.only_key,
        only_latest: request.only_latest,
        newest_first: false,
        decode: request.decode,
        key_decoder: request.key_decoder,
        value_decoder: request.value_decoder,
    };
    let stopping = caller.api.stopping.clone().cancelled_owned();
    let mut tail = Tail { reader: Reader::open(caller, request).await?, refreshed_at: Instant::now() };
    // Before the response begins, a missing right can still have its status. A browser then stops reconnecting.
    let first = tail.next_event(Duration::ZERO).await?;
    let later = stream::unfold(Some(tail), |tail| async {
        let mut tail = tail?;
        Some(match tail.next_event(HEARTBEAT_INTERVAL).await {
            Ok(event) => (event, Some(tail)),
            Err(failure) => (format!("event: failure\ndata: {}\n\n", failure.to_json()).into(), None),
        })
    });
    let events = stream::iter([first])
        .chain(later)
        .take_until(stopping)
        .map(|event| Ok::<_, Infallible>(Frame::data(event)));
    let mut response = response::with_body("text/event-stream", Body::new(StreamBody::new(events)));
    // nginx would otherwise collect the events in its buffer.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

impl Tail {
    async fn next_event(&mut self, wait: Duration) -> Result<Bytes, Failure> {
        let retry_at = Instant::now() + RETRY_PAUSE.min(wait);
        let page = match self.next_page(wait).await {
            Ok(page) => page,
            Err(failure) if failure.is_transient() => {
                // An expired login looks transient too, but needs a new request.
                self.reader.caller.rights.check_login()?;
                v1::RecordPage {
                    cursor: self.reader.cursor(),
                    errors: vec![*failure.detail],
                    ..Default::default()
                }
            }
            Err(failure) => return Err(failure),
        };
        if page.scanned == 0 {
            sleep_until(retry_at).await;
        }
        let bytes = page.encoded_len();
        let to_text = move || {
            format!("id: {}\ndata: {}\n\n", page.cursor, schema::to_json(schema::dynamic("RecordPage", &page)))
        };
        Ok(response::print(&self.reader.caller, bytes, to_text).await)
    }

    async fn next_page(&mut self, wait: Duration) -> Result<v1::RecordPage, Failure> {
        if self.refreshed_at.elapsed() >= HEARTBEAT_INTERVAL {
            self.reader.refresh().await?;
            self.refreshed_at = Instant::now();
        }
        self.reader.next_page(wait).await
    }
}
