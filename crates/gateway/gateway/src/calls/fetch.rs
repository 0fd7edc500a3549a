//! `Fetch`: a long poll across several partitions. This node serves the partitions that it leads and forwards
//! the rest of the request. For partitions with different leaders, see `multi_leader`.

mod large_records;
mod multi_leader;

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{
    BatchCache, Broker, BrokerError, Fetch, FetchOutcome, FetchPartition, Isolation, LeaderHint,
};
use highwater_proto::v1;
use highwater_types::{ErrorCode, Offset, PartitionIndex, limits};

use self::large_records::fetch_around;
use super::authorize::Authorize as _;
use crate::convert::broker_error::detail;
use crate::convert::encoded_records::{ENCODED_FORMAT, Encoder};
use crate::convert::record_format::{self, RecordFormat};
use crate::convert::{self};
use crate::forward::{
    Forwarding, LeaderPart, Origin, PooledClient, await_response, deadline_after, missing_result,
    split_by_leader,
};
use crate::leader_calls::Effect;
use crate::{MessageLimit, Session};

/// Time allowed for another node to read the records, on top of the wait time in the request. The node might
/// have to read old records from disk.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a partition's result, not counting the topic name and the records. Leaves room for an id,
/// the offsets and an error message.
const RESULT_BYTES: usize = 512;

impl Session {
    /// Reads partitions from whichever nodes lead them. Returns the response and the total size of its records. The
    /// caller must count that size toward the outbound budget.
    pub fn fetch(
        &self,
        request: v1::FetchRequest,
    ) -> BoxFuture<'_, Result<(v1::FetchResponse, usize), BrokerError>> {
        let fetcher = Fetcher { broker: &self.broker, forwarding: &self.forwarding, origin: self.origin };
        let fetch = move |request| fetcher.fetch(request);
        Box::pin(self.checked_fetch(request, move |request| async move {
            // Without a limit, the client's own node decides whose turn it is.
            match self.origin == Origin::Node && request.max_message_bytes == 0 {
                true => fetch(request).await,
                false => fetch_around(&self.broker, request, fetch).await,
            }
        }))
    }

    /// Like [`Session::fetch`], for partitions that have the same leader. `leader` is `None` if it is this node.
    /// Without `max_message_bytes`, a large record is treated like any other.
    pub async fn fetch_from(
        &self,
        leader: Option<&LeaderHint>,
        request: v1::FetchRequest,
    ) -> Result<(v1::FetchResponse, usize), BrokerError> {
        let fetch = move |request| fetch_from(leader, &self.broker, &self.forwarding, request);
        let limited = move |request: v1::FetchRequest| match request.max_message_bytes {
            0 => fetch(request),
            _ => fetch_around(&self.broker, request, fetch).boxed(),
        };
        self.checked_fetch(request, limited).await
    }

    async fn checked_fetch<F>(
        &self,
        request: v1::FetchRequest,
        fetch: impl FnOnce(v1::FetchRequest) -> F,
    ) -> F::Output
    where
        F: Future<Output = Result<(v1::FetchResponse, usize), BrokerError>>,
    {
        request.authorize(self)?;
        let mut meter = self.meter(Transfer::Consume);
        meter.ready().await;
        let asked = (!self.rights.is_admin()).then(|| request.clone());
        let (response, bytes) = fetch(request).await?;
        meter.count(bytes);
        // The client might have lost access while the call was waiting for records.
        asked.map_or(Ok(()), |asked| asked.authorize(self))?;
        Ok((response, bytes))
    }
}

/// Executes fetch requests.
#[derive(Clone, Copy)]
pub(crate) struct Fetcher<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) forwarding: &'a Forwarding,
    pub(crate) origin: Origin,
}

impl Fetcher<'_> {
    /// Executes a fetch. Returns the response and the total size of its records.
    pub(crate) async fn fetch(
        self,
        mut request: v1::FetchRequest,
    ) -> Result<(v1::FetchResponse, usize), BrokerError> {
        if request.max_bytes == 0 {
            request.max_bytes = max_bytes_within(MessageLimit::Unknown, &request.partitions);
        }
        if request.partitions.len() > limits::PARTITIONS_PER_REQUEST_MAX {
            return serve_locally(self.broker, request).await;
        }
        let target = |asked: &v1::FetchPartition| {
            Forwarding::target(self.broker, self.origin, &asked.topic, asked.partition)
        };
        let shares = split_by_leader(request.partitions.iter().map(target));
        match &shares[..] {
            [] => serve_locally(self.broker, request).await,
            [LeaderPart { leader, .. }] => {
                fetch_from(leader.as_ref(), self.broker, self.forwarding, request).await
            }
            _ => multi_leader::fetch(self, request, shares).await,
        }
    }
}

/// Returns the size limit for the records that keeps the whole response within the client's limit.
fn max_bytes_within(limit: MessageLimit, partitions: &[v1::FetchPartition]) -> u32 {
    let rest: usize = partitions.iter().map(|asked| asked.topic.len() + RESULT_BYTES).sum();
    u32::try_from(limit.safe_bytes().saturating_sub(rest)).unwrap_or(u32::MAX).max(1)
}

/// Fetches partitions that have the same leader. `leader` is `None` if this node is the leader. Returns the
/// response and the total size of its records.
pub fn fetch_from<'a>(
    leader: Option<&'a LeaderHint>,
    broker: &'a Broker,
    forwarding: &'a Forwarding,
    request: v1::FetchRequest,
) -> BoxFuture<'a, Result<(v1::FetchResponse, usize), BrokerError>> {
    Box::pin(async move {
        match leader {
            None => serve_locally(broker, request).await,
            Some(leader) => forward(broker, forwarding, leader, request).await,
        }
    })
}

/// Fetches partitions from another node. On failure, the result for each partition contains the error.
///
/// The other node may wait for records, so no memory is reserved during the call. Records that arrive when the outbound
/// budget has no room are dropped, and fetched again.
async fn forward(
    broker: &Broker,
    forwarding: &Forwarding,
    leader: &LeaderHint,
    mut request: v1::FetchRequest,
) -> Result<(v1::FetchResponse, usize), BrokerError> {
    let (budget, max) = (broker.partitions().outbound(), limits::FORWARDED_FETCH_BYTES_MAX);
    loop {
        let share = budget.admit(convert::bytes_or(request.max_bytes, max).min(max)).await.bytes();
        request.max_bytes = u32::try_from(share).unwrap_or(u32::MAX);
        let (answer, bytes) = forward_once(forwarding, leader, &request).await?;
        if bytes == 0 || budget.has_room() {
            return Ok((answer, bytes));
        }
        request.max_wait_ms = 0;
    }
}

async fn forward_once(
    forwarding: &Forwarding,
    leader: &LeaderHint,
    request: &v1::FetchRequest,
) -> Result<(v1::FetchResponse, usize), BrokerError> {
    let asked = &request.partitions;
    let wait = Duration::from_millis(u64::from(request.max_wait_ms).min(limits::FETCH_WAIT_MS_MAX));
    let fetched = async {
        let PooledClient { mut client, slot: _slot } = forwarding.records(leader, wait)?;
        let call = client.fetch(forwarding.request(request.clone()));
        await_response(leader, Effect::Read, deadline_after(wait + FORWARD_TIMEOUT), call).await
    };
    let answer = match fetched.await {
        Ok(answer) if answer.results.len() == asked.len() => answer,
        // An invalid request must fail as a whole, not per partition.
        Err(error) if error.code == ErrorCode::InvalidRequest => return Err(error),
        other => {
            let error = other.err().unwrap_or_else(missing_result);
            v1::FetchResponse { results: asked.iter().map(|asked| failed(asked, &error)).collect() }
        }
    };
    let bytes = answer.results.iter().map(size_bytes).sum();
    Ok((answer, bytes))
}

fn failed(asked: &v1::FetchPartition, error: &BrokerError) -> v1::FetchResult {
    let error = error.clone().with_topic(&asked.topic).with_partition(PartitionIndex(asked.partition));
    v1::FetchResult {
        topic: asked.topic.clone(),
        topic_id: String::new(),
        partition: asked.partition,
        result: Some(v1::fetch_result::Result::Error(detail(error))),
    }
}

/// Returns the size of the records in a result.
fn size_bytes(result: &v1::FetchResult) -> usize {
    match &result.result {
        Some(v1::fetch_result::Result::Data(data)) => record_format::size_bytes(data),
        _ => 0,
    }
}

/// Removes the records from a result, so that the client asks for `offset` again.
fn withhold(result: &mut v1::FetchResult, offset: i64) {
    if let Some(v1::fetch_result::Result::Data(data)) = &mut result.result {
        (data.batches, data.records, data.next_offset) = (Vec::new(), Vec::new(), offset);
    }
}

/// Withholds the records beyond `max_bytes`, except for those of the first result that has any. Returns the size of the
/// rest.
fn trim(results: &mut [v1::FetchResult], asked: &[v1::FetchPartition], max_bytes: usize) -> usize {
    let mut bytes = 0;
    for (result, asked) in results.iter_mut().zip(asked) {
        let size = size_bytes(result);
        if bytes > 0 && bytes + size > max_bytes {
            withhold(result, asked.offset);
        } else {
            bytes += size;
        }
    }
    bytes
}

/// Reads partitions led by this node.
async fn serve_locally(
    broker: &Broker,
    request: v1::FetchRequest,
) -> Result<(v1::FetchResponse, usize), BrokerError> {
    let is_encoded = request.format == ENCODED_FORMAT;
    let format = if is_encoded { RecordFormat::Records } else { RecordFormat::parse(request.format)? };
    let asked: Vec<_> = request.partitions.iter().map(|p| (p.topic.clone(), p.partition, p.offset)).collect();
    let mut fetch = parse(request)?;
    let max_bytes = format.limit(fetch.max_bytes);
    fetch.max_bytes = max_bytes;
    let outcomes = broker.partitions().fetch(fetch).await?;
    let (mut stored_bytes, mut converts) = (0, false);
    for fetched in outcomes.iter().filter_map(|outcome| outcome.result.as_ref().ok()) {
        stored_bytes += fetched.size_bytes();
        converts |= format.converts(fetched);
    }
    let renderer = Renderer { cache: broker.partitions().batch_cache().clone(), format, is_encoded };
    let render = move |max_bytes| render_all(&renderer, asked, outcomes, max_bytes);
    if !converts {
        return Ok(render(max_bytes));
    }
    Ok(format.convert_within(broker.partitions().outbound(), stored_bytes, max_bytes, render).await)
}

/// Converts what this node has read to the format of a request.
struct Renderer {
    cache: BatchCache,
    format: RecordFormat,
    /// Whether the request has [`ENCODED_FORMAT`]. The limits are those of single records.
    is_encoded: bool,
}

/// `asked` contains the topic, the partition and the offset of each outcome.
fn render_all(
    renderer: &Renderer,
    asked: Vec<(String, u32, i64)>,
    outcomes: Vec<FetchOutcome>,
    mut bytes_left: usize,
) -> (v1::FetchResponse, usize) {
    let mut results = Vec::with_capacity(outcomes.len());
    let (format, mut bytes) = (renderer.format, 0);
    for ((topic, partition, offset), mut outcome) in asked.into_iter().zip(outcomes) {
        // Each further partition would otherwise decompress a whole batch for one record.
        if bytes_left == 0
            && let Ok(fetched) = &mut outcome.result
            && format.converts(fetched)
        {
            fetched.batches.clear();
            fetched.next_offset = Offset(offset);
        }
        let (mut result, size) = render(renderer, topic, partition, Offset(offset), outcome, bytes_left);
        // Only the first record of the response may exceed the limit.
        if format == RecordFormat::Records && bytes > 0 && size > bytes_left {
            withhold(&mut result, offset);
        } else {
            bytes += size;
        }
        bytes_left = bytes_left.saturating_sub(size);
        results.push(result);
    }
    (v1::FetchResponse { results }, bytes)
}

fn parse(request: v1::FetchRequest) -> Result<Fetch, BrokerError> {
    let max_bytes = convert::bytes_or(request.max_bytes, limits::FETCH_BYTES_MAX).min(limits::FETCH_BYTES_MAX);
    let partitions = request
        .partitions
        .into_iter()
        .map(|partition| {
            Ok(FetchPartition {
                topic: convert::topic_ref(partition.topic, &partition.topic_id)?,
                partition: PartitionIndex(partition.partition),
                offset: convert::offset(partition.offset)?,
                max_bytes: convert::bytes_or(partition.max_bytes, max_bytes).min(max_bytes),
                leader_epoch: None,
            })
        })
        .collect::<Result<Vec<_>, BrokerError>>()?;
    let wait_ms = u64::from(request.max_wait_ms).min(limits::FETCH_WAIT_MS_MAX);
    Ok(Fetch {
        isolation: Isolation::Filtered,
        partitions,
        min_bytes: convert::bytes_or(request.min_bytes, 1),
        max_wait: Duration::from_millis(wait_ms),
        max_bytes,
    })
}

fn render(
    Renderer { cache, format, is_encoded }: &Renderer,
    topic: String,
    partition: u32,
    offset: Offset,
    outcome: FetchOutcome,
    max_bytes: usize,
) -> (v1::FetchResult, usize) {
    use v1::fetch_result::Result as Outcome;
    let rendered = outcome.result.and_then(|fetched| {
        if !*is_encoded {
            return format.render(cache, fetched, offset, max_bytes);
        }
        // Small records grow, because each gets its whole offset, its time and the name of its topic.
        let encoder = Encoder::new(&topic, partition, max_bytes.min(fetched.size_bytes() * 2));
        record_format::decode(cache, fetched, offset, max_bytes, encoder)
    });
    let (result, bytes) = match rendered {
        Ok((data, bytes)) => (Outcome::Data(data), bytes),
        Err(error) => {
            let error = error.with_topic(&topic).with_partition(PartitionIndex(partition));
            (Outcome::Error(detail(error)), 0)
        }
    };
    let topic_id = outcome.topic_id.map(|id| id.to_string()).unwrap_or_default();
    (v1::FetchResult { topic, topic_id, partition, result: Some(result) }, bytes)
}
