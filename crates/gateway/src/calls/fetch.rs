//! `Fetch`: a long poll across several partitions. This node serves the partitions that it leads and forwards
//! the rest of the request. For partitions with different leaders, see `multi_leader`.

mod multi_leader;

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{Broker, BrokerError, Fetch, FetchOutcome, FetchPartition, Isolation, LeaderHint};
use highwater_proto::v1;
use highwater_types::{ErrorCode, Offset, PartitionIndex, limits};

use super::authorize::Authorize as _;
use crate::Session;
use crate::convert::broker_error::detail;
use crate::convert::record_format::{self, RecordFormat};
use crate::convert::{self};
use crate::forward::{
    CallKind, Forwarding, LeaderPart, Origin, PooledClient, await_response, deadline_after, missing_result,
    split_by_leader,
};

/// Time allowed for another node to read the records, on top of the wait time in the request. The node might
/// have to read old records from disk.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum response size that gRPC clients accept by default.
const ANSWER_BYTES_DEFAULT: usize = 4 << 20;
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
        Box::pin(self.checked_fetch(request, move |request| fetcher.fetch(request)))
    }

    /// Like [`Session::fetch`], for partitions that have the same leader. `leader` is `None` if it is this node.
    pub async fn fetch_from(
        &self,
        leader: Option<&LeaderHint>,
        request: v1::FetchRequest,
    ) -> Result<(v1::FetchResponse, usize), BrokerError> {
        self.checked_fetch(request, |request| fetch_from(leader, &self.broker, &self.forwarding, request)).await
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
            request.max_bytes = max_bytes_default(&request.partitions);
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

/// Returns the default size limit for the records in a response. The limit keeps the whole response within
/// [`ANSWER_BYTES_DEFAULT`]. A batch that exceeds the limit is still returned, but on its own.
fn max_bytes_default(partitions: &[v1::FetchPartition]) -> u32 {
    let rest: usize = partitions.iter().map(|asked| asked.topic.len() + RESULT_BYTES).sum();
    u32::try_from(ANSWER_BYTES_DEFAULT.saturating_sub(rest)).unwrap_or(u32::MAX).max(1)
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
        let PooledClient { mut client, slot: _slot } = forwarding.records(leader)?;
        let call = client.fetch(forwarding.request(request.clone()));
        await_response(leader, CallKind::Read, deadline_after(wait + FORWARD_TIMEOUT), call).await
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

/// Reads partitions led by this node.
async fn serve_locally(
    broker: &Broker,
    request: v1::FetchRequest,
) -> Result<(v1::FetchResponse, usize), BrokerError> {
    let format = RecordFormat::parse(request.format)?;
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
    let render = move |max_bytes| render_all(format, asked, outcomes, max_bytes);
    if !converts {
        return Ok(render(max_bytes));
    }
    Ok(format.convert_within(broker.partitions().outbound(), stored_bytes, max_bytes, render).await)
}

/// `asked` contains the topic, the partition and the offset of each outcome.
fn render_all(
    format: RecordFormat,
    asked: Vec<(String, u32, i64)>,
    outcomes: Vec<FetchOutcome>,
    mut bytes_left: usize,
) -> (v1::FetchResponse, usize) {
    let mut results = Vec::with_capacity(outcomes.len());
    let mut bytes = 0;
    for ((topic, partition, offset), mut outcome) in asked.into_iter().zip(outcomes) {
        // Each further partition would otherwise decompress a whole batch for one record.
        if bytes_left == 0
            && let Ok(fetched) = &mut outcome.result
            && format.converts(fetched)
        {
            fetched.batches.clear();
            fetched.next_offset = Offset(offset);
        }
        let (result, size) = render(format, topic, partition, Offset(offset), outcome, bytes_left);
        bytes += size;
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
    format: RecordFormat,
    topic: String,
    partition: u32,
    offset: Offset,
    outcome: FetchOutcome,
    max_bytes: usize,
) -> (v1::FetchResult, usize) {
    use v1::fetch_result::Result as Outcome;
    let rendered = outcome.result.and_then(|fetched| format.render(fetched, offset, max_bytes));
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
