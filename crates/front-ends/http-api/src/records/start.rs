//! Reads where a client wants to start, in the forms of the command line.

use highwater_gateway::StartAt;
use highwater_proto::v1;
use highwater_readers::ReadSession;
use highwater_readers::read::{Start, TopicReader};
use highwater_types::position_text::{self, Position};
use highwater_types::time_text::timestamp_from_seconds;
use highwater_types::{Offset, TimestampMs};

use super::key::WantedKey;
use crate::caller::Caller;
use crate::failure::Failure;

const TIMES: &str = "a time such as 2026-05-01T12:00:00Z or milliseconds since 1970, or an age such as -1h";
/// A number that is this close to now in some unit is meant as a time. Scripts also use 999999999 for "beyond the end".
const NEAR_MS: u64 = 5 * 365 * 24 * 60 * 60 * 1000;

pub(crate) async fn get_time(caller: &Caller, request: v1::GetTimeRequest) -> Result<v1::ParsedTime, Failure> {
    let expected = format!("expected {TIMES}");
    match position_text::parse(request.text.trim(), caller.api.gateway.clock().now(), &expected) {
        Ok(Position::Time(time)) => Ok(v1::ParsedTime { timestamp_ms: time.0 }),
        other => {
            Err(Failure::invalid(format!("'{}' is no time: {}", request.text, other.err().unwrap_or(expected))))
        }
    }
}

/// Opens a reader at the request's `from`.
pub(super) async fn start_reader(
    session: &ReadSession,
    request: &v1::ReadRecordsRequest,
    wanted: &WantedKey,
    now: TimestampMs,
) -> Result<TopicReader, Failure> {
    let from = match request.from.trim() {
        "" if request.newest_first => "latest",
        "" => "earliest",
        given => given,
    };
    let start = parse_start(from, now)?;
    let open = |start| match wanted.through_index(session, request) {
        Some(key) => TopicReader::start_of_key(session, &request.topic, key, start),
        None => TopicReader::start(session, &request.topic, &request.partitions, start),
    };
    let mut reader = open(start).await?;
    // Another node may just have created the topic as a keyed one, or have added partitions. A forward reader finds
    // those by itself.
    let needs_all_partitions = request.newest_first && request.partitions.is_empty();
    if reader.key().is_none()
        && (wanted.through_index(session, request).is_some()
            || (needs_all_partitions && reader.has_got_partitions().await))
    {
        reader = open(start).await?;
    }
    // The first page lowers this to the readable end. If that end were taken here, a transaction could finish in
    // between, and its records would be neither read nor reported as held back.
    if request.newest_first && matches!(start, Start::Near(StartAt::Latest)) {
        reader = open(Start::Exactly(Offset(i64::MAX))).await?;
    }
    if let Start::Near(StartAt::Offset(offset)) = start
        && let Some(time) = timestamp_from_seconds(offset.0).filter(|time| time.0.abs_diff(now.0) < NEAR_MS)
        && reader.is_before(offset)
    {
        return Err(seconds_for_offset(offset, time));
    }
    Ok(reader)
}

fn parse_start(text: &str, now: TimestampMs) -> Result<Start, Failure> {
    if let Some(Ok(count)) = text.strip_prefix('-').map(str::parse) {
        return Ok(Start::BeforeEnd(count));
    }
    let position = position_text::parse(
        text,
        now,
        &format!("expected earliest, latest, an offset, -10 for the last ten, {TIMES}"),
    );
    Ok(Start::Near(match position {
        Ok(Position::Earliest) => StartAt::Earliest,
        Ok(Position::Latest) => StartAt::Latest,
        Ok(Position::Offset(offset)) => StartAt::Offset(offset),
        Ok(Position::Time(time)) => StartAt::Time(time),
        Err(_) if let Some(offset) = huge_offset(text, now) => StartAt::Offset(offset),
        Err(cause) => return Err(Failure::invalid(format!("'from' cannot be '{text}': {cause}"))),
    }))
}

/// Scripts name the end of any log with a huge number, such as JavaScript's largest safe integer.
fn huge_offset(text: &str, now: TimestampMs) -> Option<Offset> {
    let is_time =
        |number: &i64| [1000, 1_000_000].iter().any(|per_ms| (number / per_ms).abs_diff(now.0) < NEAR_MS);
    text.parse().ok().filter(|number| !is_time(number)).map(Offset)
}

fn seconds_for_offset(offset: Offset, time: TimestampMs) -> Failure {
    Failure::invalid(format!(
        "no partition has offset {offset}: if 'from' means {} in seconds, give it in milliseconds: {}",
        time.date(),
        time.0
    ))
}
