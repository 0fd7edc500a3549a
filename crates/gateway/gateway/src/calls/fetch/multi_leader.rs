//! A fetch from partitions with different leaders. All leaders are queried concurrently.
//!
//! In the first round, each leader returns the records that it already has. If a leader does not respond in
//! time, the response contains an error for its partitions. A slow leader therefore does not delay records from
//! the other leaders.
//!
//! If the results do not add up to `min_bytes`, the missing bytes are divided equally among the leaders. Each
//! leader gets a second request, and responds once it has its share. By the time the leaders together have
//! enough records, at least one of them has its share and has responded. If bytes are still missing when a
//! leader responds, that leader gets another request, for a share of the rest. The number of calls therefore
//! grows only logarithmically with `min_bytes`.

use std::pin::Pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_broker::{BrokerError, OutboundBytes};
use highwater_proto::v1;
use highwater_types::{ErrorCode, limits};
use tokio::time::{Instant, sleep_until};

use super::{failed, fetch_from, trim};
use crate::convert;
use crate::forward::{LeaderPart, merge, missing_result, timed_out};
use crate::leader_calls::{Effect, LeaderCalls};

/// Grace period for the leaders' last responses after the client's maximum wait has elapsed.
const LAST_ANSWER_GRACE: Duration = Duration::from_millis(250);
/// Minimum time that each leader gets for its first response, because it might have to read old records from
/// disk. This applies even if the client does not want to wait, or if the other leaders have already returned
/// enough records.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Latest result from one leader.
struct LeaderResult {
    results: Vec<v1::FetchResult>,
    bytes: usize,
    /// Counts the records while the fetch waits for other leaders.
    _permit: Option<OutboundBytes>,
}

type ResultFuture<'a> = Pin<Box<dyn Future<Output = (usize, Result<LeaderResult, BrokerError>)> + Send + 'a>>;

/// A fetch from several leaders.
struct MultiLeaderFetch<'a> {
    calls: LeaderCalls<'a>,
    request: &'a v1::FetchRequest,
    parts: &'a [LeaderPart],
    max_bytes: usize,
}

/// Executes the fetch. Returns the response and the total size of its records.
pub(super) async fn fetch(
    calls: LeaderCalls<'_>,
    request: v1::FetchRequest,
    parts: Vec<LeaderPart>,
) -> Result<(v1::FetchResponse, usize), BrokerError> {
    let wait = Duration::from_millis(u64::from(request.max_wait_ms).min(limits::FETCH_WAIT_MS_MAX));
    let deadline = Instant::now() + wait;
    let max_bytes = convert::bytes_or(request.max_bytes, limits::FORWARDED_FETCH_BYTES_MAX)
        .min(limits::FORWARDED_FETCH_BYTES_MAX);
    let leaders = MultiLeaderFetch { calls, request: &request, parts: &parts, max_bytes };
    let mut leader_results = leaders.first(deadline).await?;
    if !wait.is_zero() {
        leaders.wait(&mut leader_results, deadline).await?;
    }
    Ok(leaders.answer(leader_results))
}

impl MultiLeaderFetch<'_> {
    /// Fetches one leader's partitions.
    fn ask(&self, part: usize, min_bytes: usize, wait: Duration) -> ResultFuture<'_> {
        let LeaderPart { leader, indexes } = &self.parts[part];
        let request_part = v1::FetchRequest {
            partitions: indexes.iter().map(|&index| self.request.partitions[index].clone()).collect(),
            max_wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            min_bytes: u32::try_from(min_bytes).unwrap_or(u32::MAX),
            max_bytes: u32::try_from(self.max_bytes / self.parts.len()).unwrap_or(u32::MAX).max(1),
            format: self.request.format,
            max_message_bytes: self.request.max_message_bytes,
        };
        Box::pin(async move {
            let read = fetch_from(self.calls, leader.as_ref(), request_part).await;
            let result = read.map(|(answer, bytes)| {
                let permit = self.calls.broker.partitions().outbound().count(bytes);
                LeaderResult { results: answer.results, bytes, _permit: Some(permit) }
            });
            (part, result)
        })
    }

    /// Fetches the records that the leaders already have.
    async fn first(&self, deadline: Instant) -> Result<Vec<LeaderResult>, BrokerError> {
        let min_bytes = convert::bytes_or(self.request.min_bytes, 1);
        let count = self.parts.len();
        let mut leader_results: Vec<Option<LeaderResult>> = (0..count).map(|_| None).collect();
        let mut asked: FuturesUnordered<_> = (0..count).map(|part| self.ask(part, 1, Duration::ZERO)).collect();
        let mut limit = deadline.max(Instant::now() + FIRST_ANSWER_TIMEOUT) + LAST_ANSWER_GRACE;
        loop {
            let has_records = leader_results.iter().flatten().any(|result| result.bytes > 0);
            let answered = tokio::select! {
                biased;
                answered = asked.next() => answered,
                () = sleep_until(limit) => None,
                () = self.calls.broker.partitions().outbound().wanted_back(), if has_records => None,
            };
            let Some((part, result)) = answered else { break };
            leader_results[part] = Some(result?);
            if missing(leader_results.iter().flatten(), min_bytes).is_none() {
                limit = limit.min(Instant::now() + FIRST_ANSWER_TIMEOUT);
            }
        }
        let leader_results = leader_results.into_iter().zip(self.parts);
        Ok(leader_results.map(|(result, part)| result.unwrap_or_else(|| self.late(part))).collect())
    }

    /// Returns the result for a leader that did not respond in time: an error for each of its partitions.
    fn late(&self, part: &LeaderPart) -> LeaderResult {
        let error = match &part.leader {
            Some(leader) => timed_out(leader, Effect::Read),
            None => {
                let message = "this node leads the partition and could not read it in time";
                BrokerError::new(ErrorCode::Unavailable, message)
            }
        };
        let results = part.indexes.iter().map(|&index| failed(&self.request.partitions[index], &error));
        LeaderResult { results: results.collect(), bytes: 0, _permit: None }
    }

    /// Waits until the results from all leaders together reach `min_bytes`, or until the deadline.
    async fn wait(&self, leader_results: &mut [LeaderResult], deadline: Instant) -> Result<(), BrokerError> {
        let min_bytes = convert::bytes_or(self.request.min_bytes, 1);
        let ask_again = |leader_results: &[LeaderResult], part: usize, missing: usize| {
            let own = leader_results[part].bytes;
            let left = deadline.saturating_duration_since(Instant::now());
            self.ask(part, own.saturating_add(missing.div_ceil(leader_results.len())), left)
        };
        let mut asked = FuturesUnordered::new();
        let Some(missing) = missing(leader_results.iter(), min_bytes) else { return Ok(()) };
        asked.extend((0..leader_results.len()).map(|part| ask_again(leader_results, part, missing)));
        loop {
            let has_records = leader_results.iter().any(|result| result.bytes > 0);
            let answered = tokio::select! {
                answered = asked.next() => answered,
                () = sleep_until(deadline + LAST_ANSWER_GRACE) => None,
                () = self.calls.broker.partitions().outbound().wanted_back(), if has_records => None,
            };
            let Some((part, result)) = answered else { return Ok(()) };
            leader_results[part] = result?;
            let Some(missing) = self::missing(leader_results.iter(), min_bytes) else { return Ok(()) };
            if Instant::now() < deadline {
                asked.push(ask_again(leader_results, part, missing));
            }
        }
    }

    /// Puts the results in the order of the request, and drops records beyond the size limit.
    fn answer(&self, leader_results: Vec<LeaderResult>) -> (v1::FetchResponse, usize) {
        let asked = &self.request.partitions;
        let parts = self.parts.iter().map(|part| part.indexes.clone());
        let parts = parts.zip(leader_results.into_iter().map(|result| result.results));
        let mut results = merge(asked.len(), parts, |index| failed(&asked[index], &missing_result()));
        let bytes = trim(&mut results, asked, self.max_bytes);
        (v1::FetchResponse { results }, bytes)
    }
}

/// Returns how many more bytes are needed to reach `min_bytes`. Returns `None` if the response is complete:
/// it has enough bytes, contains an error, or has reached a size limit.
fn missing<'a>(
    leader_results: impl Iterator<Item = &'a LeaderResult> + Clone,
    min_bytes: usize,
) -> Option<usize> {
    use v1::fetch_result::Result as Outcome;
    let bytes: usize = leader_results.clone().map(|result| result.bytes).sum();
    let mut results = leader_results.flat_map(|result| &result.results);
    let is_final = results.any(|result| match &result.result {
        Some(Outcome::Data(data)) => data.next_offset < data.high_watermark,
        Some(Outcome::Error(_)) | None => true,
    });
    min_bytes.checked_sub(bytes).filter(|&missing| missing > 0 && !is_final)
}
