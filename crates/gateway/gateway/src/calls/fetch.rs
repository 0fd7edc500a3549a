//! `Fetch`: a long poll across several partitions. This node serves the partitions that it leads and forwards
//! the rest of the request. For partitions with different leaders, see `multi_leader`.

mod large_records;
mod multi_leader;

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{Broker, BrokerError, Fetch, FetchPartition, Isolation, LeaderHint, PartitionRef};
use highwater_proto::internal::v1::{FetchPageRequest, FetchPageResponse};
use highwater_proto::v1;
use highwater_proto::v1::fetch_result::Result as Outcome;
use highwater_types::{ErrorCode, PartitionIndex, limits};

use self::large_records::fetch_around;
use super::authorize::Authorize as _;
use crate::convert::broker_error::detail;
use crate::convert::record_format::{RecordFormat, result_size_bytes};
use crate::forward::{LeaderPart, Origin, split_by_leader};
use crate::leader_calls::{Effect, FetchFormat, LeaderCalls, LocalFetch, Place, fetch_here};
use crate::{MessageLimit, Session, convert};

/// Nodes of 0.6.0 have no `FetchPage`. During a rolling upgrade, they ask `Fetch` for this format instead, and expect the
/// page as the only batch.
const PAGE_FORMAT_BELOW_LEVEL_22: i32 = 1000;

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
        let fetch = move |request| fetch_anywhere(self.leader_calls(), request);
        Box::pin(self.checked_fetch(request, move |request| async move {
            // Without a limit, the client's own node decides whose turn it is.
            if self.origin != Origin::Node || request.max_message_bytes > 0 {
                return fetch_around(&self.broker, request, fetch).await;
            }
            if request.format != PAGE_FORMAT_BELOW_LEVEL_22 {
                return fetch(request).await;
            }
            let (FetchPageResponse { mut results, records }, bytes) =
                serve(&self.broker, request, FetchFormat::Page).await?;
            for (result, page) in results.iter_mut().zip(records).filter(|(_, page)| !page.is_empty()) {
                if let Some(Outcome::Data(data)) = &mut result.result {
                    data.batches.push(page);
                }
            }
            Ok((v1::FetchResponse { results }, bytes))
        }))
    }

    /// Like [`Session::fetch`], for the page of another node. It is never forwarded.
    pub fn fetch_page(
        &self,
        request: FetchPageRequest,
    ) -> BoxFuture<'_, Result<(FetchPageResponse, usize), BrokerError>> {
        let fetch = async move |fetch| {
            if !request.announces_follower_reader {
                return serve(&self.broker, fetch, FetchFormat::Page).await;
            }
            for FetchPartition { topic, partition: index, .. } in parse(fetch)?.partitions {
                self.broker.partitions().expect_follower_reader(&PartitionRef { topic, index });
            }
            Ok(Default::default())
        };
        Box::pin(self.checked_fetch(request.fetch.unwrap_or_default(), fetch))
    }

    async fn checked_fetch<R, F>(
        &self,
        request: v1::FetchRequest,
        fetch: impl FnOnce(v1::FetchRequest) -> F,
    ) -> F::Output
    where
        F: Future<Output = Result<(R, usize), BrokerError>>,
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

/// Executes a fetch. Returns the response and the total size of its records.
async fn fetch_anywhere(
    calls: LeaderCalls<'_>,
    mut request: v1::FetchRequest,
) -> Result<(v1::FetchResponse, usize), BrokerError> {
    if request.max_bytes == 0 {
        request.max_bytes = max_bytes_within(MessageLimit::Unknown, &request.partitions);
    }
    if !(1..=limits::PARTITIONS_PER_REQUEST_MAX).contains(&request.partitions.len()) {
        // The broker says what is wrong with the number.
        return fetch_from(calls, None, request).await;
    }
    let parts = split_by_leader(
        request.partitions.iter().map(|asked| calls.partition_leader(&asked.topic, asked.partition)),
    );
    match &parts[..] {
        [LeaderPart { leader, .. }] => fetch_from(calls, leader.as_ref(), request).await,
        _ => multi_leader::fetch(calls, request, parts).await,
    }
}

/// Returns the size limit for the records that keeps the whole response within the client's limit.
fn max_bytes_within(limit: MessageLimit, partitions: &[v1::FetchPartition]) -> u32 {
    let rest: usize = partitions.iter().map(|asked| asked.topic.len() + RESULT_BYTES).sum();
    u32::try_from(limit.safe_bytes().saturating_sub(rest)).unwrap_or(u32::MAX).max(1)
}

/// Fetches partitions that have the same leader. If another node does not answer, each result has that error.
fn fetch_from<'a>(
    calls: LeaderCalls<'a>,
    leader: Option<&'a LeaderHint>,
    request: v1::FetchRequest,
) -> BoxFuture<'a, Result<(v1::FetchResponse, usize), BrokerError>> {
    Box::pin(async move {
        let (FetchPageResponse { results, .. }, bytes) = match leader.zip(request.partitions.first()) {
            None => {
                let is_batches = RecordFormat::parse(request.format)? == RecordFormat::Batches;
                serve(
                    calls.broker,
                    request,
                    if is_batches { FetchFormat::Batches } else { FetchFormat::Records },
                )
                .await?
            }
            Some((node, first)) => {
                let call = calls.forward_fetch(node, request.clone(), false);
                match calls
                    .while_leading(Place::Partition(&first.topic, first.partition), leader, Effect::Read, call)
                    .await
                {
                    // An invalid request fails as a whole.
                    Err(error) if error.code != ErrorCode::InvalidRequest => {
                        let results = request.partitions.iter().map(|asked| failed(asked, &error)).collect();
                        return Ok((v1::FetchResponse { results }, 0));
                    }
                    answer => answer?,
                }
            }
        };
        Ok((v1::FetchResponse { results }, bytes))
    })
}

fn failed(asked: &v1::FetchPartition, error: &BrokerError) -> v1::FetchResult {
    let error = error.clone().with_topic(&asked.topic).with_partition(PartitionIndex(asked.partition));
    v1::FetchResult {
        topic: asked.topic.clone(),
        topic_id: String::new(),
        partition: asked.partition,
        result: Some(Outcome::Error(detail(error))),
    }
}

/// Removes the records from a result, so that the client asks for `offset` again.
fn withhold(result: &mut v1::FetchResult, offset: i64) {
    if let Some(Outcome::Data(data)) = &mut result.result {
        (data.batches, data.records, data.next_offset) = (Vec::new(), Vec::new(), offset);
    }
}

/// Withholds the records beyond `max_bytes`, except for those of the first result that has any. Returns the size of the
/// rest.
fn trim(results: &mut [v1::FetchResult], asked: &[v1::FetchPartition], max_bytes: usize) -> usize {
    let mut bytes = 0;
    for (result, asked) in results.iter_mut().zip(asked) {
        let size = result_size_bytes(result);
        if bytes > 0 && bytes + size > max_bytes {
            withhold(result, asked.offset);
        } else {
            bytes += size;
        }
    }
    bytes
}

/// Reads partitions that this node leads.
async fn serve(
    broker: &Broker,
    request: v1::FetchRequest,
    format: FetchFormat,
) -> Result<(FetchPageResponse, usize), BrokerError> {
    let asked: Vec<_> = request.partitions.iter().map(|asked| (asked.topic.clone(), asked.partition)).collect();
    let (mut response, mut bytes) = (FetchPageResponse::default(), 0);
    let reads = fetch_here(broker, parse(request)?, format, false).await?;
    for ((topic, partition), LocalFetch { topic_id, result }) in asked.into_iter().zip(reads) {
        response.records.push(result.as_ref().map(|fetched| fetched.encoded.clone()).unwrap_or_default());
        bytes += result.as_ref().map_or(0, |fetched| fetched.size_bytes);
        let result =
            result.map_or_else(|error| Outcome::Error(detail(error)), |fetched| Outcome::Data(fetched.into()));
        response.results.push(v1::FetchResult {
            topic,
            topic_id: convert::id_text(topic_id),
            partition,
            result: Some(result),
        });
    }
    Ok((response, bytes))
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
