//! `BrowseQueue`: reads the unfinished messages of a queue from its log. Never delivers one, so looking at a queue
//! changes neither the order of its messages nor their delivery counts.

use highwater_access::Transfer;
use highwater_consumer_groups::GroupName;
use highwater_gateway::admin::{AdminCall, Call, Reply, Scope};
use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::{MessageLimit, to};
use highwater_proto::v1;
use highwater_types::{ErrorCode, Offset};
use prost::Message as _;

use super::describe::dead_letter;
use crate::QueueSession;
use crate::amqp_headers::amqp_headers;
use crate::api_messages::content;
use crate::message::{PROPERTIES, PublishedMessage, read_record};
use crate::rights::{OnQueue, queue_of};

const PAGE_MESSAGES_MAX: usize = 50;
/// A page ends with the message that reaches this size.
const PAGE_BYTES: usize = 1 << 20;
/// Small, because many finished messages can lie between two unfinished ones.
const READ_BYTES: u32 = 64 << 10;
/// Room for the tag and the length of a message, and for the offset of the next page.
const FRAME_BYTES: usize = 16;

/// Returns a page of the messages that wait or are held. They count toward the client's quota.
impl AdminCall<QueueSession> for v1::BrowseQueueRequest {
    type Right = OnQueue<to::Consume>;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.name)
    }

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        let queue = queue_of(call).await?.topic();
        let mut meter = queues.session.meter(Transfer::Consume);
        meter.ready().await;
        let inspected = queues.inspect(&queue).await?;
        let (floor, end) = (inspected.backlog.floor.unwrap_or(inspected.log.start), inspected.log.end);
        let mut next = Offset(self.from_offset.try_into().unwrap_or(i64::MAX)).max(floor).min(end);
        let (mut messages, mut bytes) = (Vec::new(), 0);
        let limit = MessageLimit::of(self.max_message_bytes);
        let group = GroupName::new(queue.name.as_str())?;
        let open = match next < end {
            true if queue.stream.is_some() => std::iter::once(next..end).collect(),
            true => queues.engine.0.calls.unfinished(&group, queue.partition_id(), next..end).await?.ranges,
            false => Vec::new(),
        };
        let first_open =
            |from: Offset| Some(open.get(open.partition_point(|range| range.end <= from))?.start.max(from));
        'page: for _ in 0..PAGE_MESSAGES_MAX {
            let Some(first) = first_open(next) else { break };
            next = first.next();
            let records = match queues.engine.read_at_most(&queue, first, READ_BYTES).await {
                // The message was finished and deleted a moment ago.
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => continue,
                records => records?,
            };
            if records.is_empty() && queue.stream.is_some() {
                // Only markers and aborted records are left.
                next = end;
            }
            for record in records {
                let offset = Offset(record.offset());
                if offset < first || first_open(offset) != Some(offset) {
                    continue;
                }
                let message = browsed(&self.name, record, limit);
                let size = message.encoded_len() + FRAME_BYTES;
                if !messages.is_empty() && bytes + size > limit.safe_bytes() {
                    next = offset;
                    break 'page;
                }
                bytes += size;
                messages.push(message);
                next = offset.next();
                if messages.len() == PAGE_MESSAGES_MAX || bytes >= PAGE_BYTES {
                    break 'page;
                }
            }
        }
        meter.count(bytes);
        Ok(v1::BrowseQueueResponse { messages, next_offset: first_open(next).map(|offset| offset.0) })
    }
}

fn browsed(queue: &str, record: v1::Record, limit: MessageLimit) -> v1::BrowsedMessage {
    let (offset, timestamp_ms) = (record.offset(), record.timestamp_ms);
    let dead_letter = dead_letter(queue, &record);
    let PublishedMessage { exchange, routing_key, content: published, .. } = read_record(record.clone(), queue);
    let has_properties = record.headers.iter().any(|header| header.key == PROPERTIES);
    let amqp_headers = if has_properties { amqp_headers(&published.properties) } else { Vec::new() };
    let (body, headers) = content(record);
    let message = v1::BrowsedMessage {
        offset,
        timestamp_ms,
        body,
        headers,
        dead_letter,
        error: None,
        exchange,
        routing_key,
        amqp_headers,
    };
    match limit.refusal(message.encoded_len() + FRAME_BYTES, || format!("the message at offset {offset}")) {
        Some(error) => {
            v1::BrowsedMessage { offset, timestamp_ms, error: Some(detail(error)), ..Default::default() }
        }
        None => message,
    }
}
