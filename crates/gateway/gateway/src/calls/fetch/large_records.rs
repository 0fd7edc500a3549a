//! Keeps a record that exceeds the client's message limit from harming the other partitions of a fetch.
//!
//! A leader returns such a record only as the first one of its partition, and either the record or the other
//! partitions are left out. So this module takes the record out, and asks again for the partitions that were passed
//! over.

use std::time::Duration;

use highwater_broker::{Broker, BrokerError};
use highwater_proto::v1;
use highwater_proto::v1::fetch_result::Result as Outcome;
use highwater_types::limits;
use prost::Message as _;
use tokio::time::timeout;

use super::{failed, max_bytes_within, trim, withhold};
use crate::MessageLimit;
use crate::convert::record_format::result_size_bytes;

/// Each further fetch can read one more large record in vain.
const REFETCHES_MAX: usize = 16;
/// Time for a further fetch while the response has no records.
const REFETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The same while records wait for it. A partition may have been passed over because its bucket is slow.
const TOP_UP_TIMEOUT: Duration = Duration::from_millis(250);
/// If the client's limit is unknown, one in this many responses has the large record instead of the others. Chance
/// decides, because a client that cannot receive the record repeats the same request, possibly through another node.
const LARGE_TURN_ONE_IN: u64 = 4;
/// Upper bound for the ids, offsets and tags of a result with data.
const RESULT_FIELDS_BYTES: usize = 128;

/// A response that is being completed.
struct Draft<'a> {
    request: &'a v1::FetchRequest,
    limit: MessageLimit,
    results: Vec<v1::FetchResult>,
    /// The partitions whose record was taken out, by their index in the request.
    withheld: Vec<usize>,
    /// The first of their results.
    large: Option<(usize, v1::FetchResult)>,
}

/// Calls `fetch` once, unless a large record is in the way. Returns the response and the total size of its records.
pub(super) async fn fetch_around<F>(
    broker: &Broker,
    mut request: v1::FetchRequest,
    fetch: impl Fn(v1::FetchRequest) -> F,
) -> Result<(v1::FetchResponse, usize), BrokerError>
where
    F: Future<Output = Result<(v1::FetchResponse, usize), BrokerError>>,
{
    let limit = MessageLimit::of(request.max_message_bytes);
    if request.max_bytes == 0 {
        request.max_bytes = max_bytes_within(MessageLimit::Unknown, &request.partitions);
    }
    if limit != MessageLimit::Unknown {
        request.max_bytes = request.max_bytes.min(max_bytes_within(limit, &request.partitions));
    }
    let (response, mut bytes) = fetch(request.clone()).await?;
    let mut draft =
        Draft { request: &request, limit, results: response.results, withheld: Vec::new(), large: None };
    if bytes > draft.max_bytes() {
        bytes -= draft.take_out_large();
    }
    // Without records, no partition was passed over because of another one, unless that one had a large record.
    let mut goes_on = bytes > 0 || !draft.withheld.is_empty();
    for _ in 0..REFETCHES_MAX {
        let Some((indexes, rest)) = draft.passed_over(bytes).filter(|_| goes_on) else { break };
        let large_bytes = draft.large.as_ref().map_or(0, |(_, large)| result_size_bytes(large));
        let _counted = broker.partitions().outbound().count(bytes + large_bytes);
        let patience = if bytes == 0 { REFETCH_TIMEOUT } else { TOP_UP_TIMEOUT };
        let Ok(Ok((more, more_bytes))) = timeout(patience, fetch(rest)).await else { break };
        for (index, result) in indexes.into_iter().zip(more.results) {
            draft.results[index] = result;
        }
        let taken_out = draft.take_out_large();
        (bytes, goes_on) = (bytes + more_bytes - taken_out, taken_out > 0);
    }
    if let Some((index, large)) = draft.large.take()
        && (bytes == 0 || broker.random().next_u64() <= u64::MAX / LARGE_TURN_ONE_IN)
    {
        for (result, asked) in draft.results.iter_mut().zip(&request.partitions) {
            withhold(result, asked.offset);
        }
        bytes = result_size_bytes(&large);
        draft.results[index] = large;
    } else if bytes > draft.max_bytes() {
        bytes = trim(&mut draft.results, &request.partitions, request.max_bytes as usize);
    }
    Ok((v1::FetchResponse { results: draft.results }, bytes))
}

impl Draft<'_> {
    fn max_bytes(&self) -> usize {
        self.request.max_bytes as usize
    }

    /// Removes the records that would exceed the limit even alone. Returns their size.
    fn take_out_large(&mut self) -> usize {
        let mut taken_out = 0;
        loop {
            // Each new error leaves less room.
            let frame_bytes: usize = self.results.iter().map(bytes_without_records).sum();
            // A result above `max_bytes` is a single record or batch. A client that asks for more than gRPC's default
            // has raised its limit.
            let room = self.limit.safe_bytes().saturating_sub(frame_bytes).max(self.max_bytes());
            let found = self.results.iter().position(|result| result_size_bytes(result) > room);
            let Some(index) = found else { return taken_out };
            let (result, asked) = (&mut self.results[index], &self.request.partitions[index]);
            let (bytes, (subject, next_offset)) = (result_size_bytes(result), describe(result, asked));
            taken_out += bytes;
            self.withheld.push(index);
            if let Some(mut error) = self.limit.refusal(frame_bytes + bytes, || subject) {
                error.message = format!("{}, or skip to offset {next_offset}", error.message);
                result.result = failed(asked, &error).result;
                continue;
            }
            if self.large.is_none() {
                self.large = Some((index, result.clone()));
            }
            withhold(result, asked.offset);
        }
    }

    /// Returns the partitions that have records but got none, and a request for them. Returns `None` if the response,
    /// which has `bytes` of records, is full enough to explain that.
    fn passed_over(&self, bytes: usize) -> Option<(Vec<usize>, v1::FetchRequest)> {
        if bytes > self.max_bytes().min(limits::DECODED_FETCH_BYTES_MAX) / 8 {
            return None;
        }
        let is_passed_over = |index: &usize| {
            let asked = &self.request.partitions[*index];
            let Some(Outcome::Data(data)) = &self.results[*index].result else { return false };
            // Only the first records of a response may exceed the limit of their partition.
            (bytes == 0 || asked.max_bytes == 0)
                && data.next_offset == asked.offset
                && data.next_offset < data.high_watermark
                && !self.withheld.contains(index)
        };
        let indexes: Vec<usize> = (0..self.results.len()).filter(is_passed_over).collect();
        let request = v1::FetchRequest {
            partitions: indexes.iter().map(|&index| self.request.partitions[index].clone()).collect(),
            max_wait_ms: 0,
            max_bytes: u32::try_from(self.max_bytes() - bytes).unwrap_or(u32::MAX),
            ..*self.request
        };
        (!indexes.is_empty()).then_some((indexes, request))
    }
}

fn bytes_without_records(result: &v1::FetchResult) -> usize {
    let error_bytes = match &result.result {
        Some(Outcome::Error(error)) => error.encoded_len(),
        _ => 0,
    };
    result.topic.len() + RESULT_FIELDS_BYTES + error_bytes
}

/// Names the only record or batch of a result. Also returns the offset after it.
fn describe(result: &v1::FetchResult, asked: &v1::FetchPartition) -> (String, i64) {
    let Some(Outcome::Data(data)) = &result.result else { unreachable!("only data has a size") };
    let subject = match data.records.first() {
        Some(record) => format!("the record at offset {}", record.offset()),
        None => format!("the batch at offset {}, which RECORD_FORMAT_RECORDS would split,", asked.offset),
    };
    (subject, data.next_offset)
}
