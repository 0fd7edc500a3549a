//! Writes with tokens, and with expected offsets. The run's history checks that each record is stored once, in order,
//! and where its response says.

use std::time::Duration;

use futures_util::future::try_join_all;
use highwater_checker::{RecordId, Violation};
use highwater_client::v1::{AddPartitionsRequest, InitWriterRequest, NewRecord, WriteRequest, WriteResponse};
use highwater_records::partition_for_key;
use highwater_types::{ErrorCode, Offset};
use tokio::time::{sleep, timeout};

use super::reader::{Cursor, Place};
use super::stub::Stub;
use super::{EVENTS, INPUT, INPUT_PARTITIONS, WAIT_MS};
use crate::clients::mix::Problem;
use crate::clients::{CALL_TIMEOUT, value_of};
use crate::queue_checker::now;

/// Numbers that no other producer in the history has.
const WRITERS: [u32; 2] = [2000, 2001];
/// Races against the writers with tokens. Its expected offset alone must prevent duplicates.
const TOKENLESS_WRITER: u32 = 2002;
const GROWN_PARTITIONS: u32 = 3;
/// Rivals begin at multiples of this time, so that their writes are in flight together.
const ROUND_MS: u64 = 500;

/// Writes to the input while it grows and a cursor follows it. Returns the places of all records.
pub(super) async fn fill(stub: &Stub<'_>) -> Result<Vec<Place>, Problem> {
    let mut cursor = Cursor::new("cursor", 0, INPUT);
    let follow = async {
        while stub.shared.is_loading() {
            cursor.read(stub, WAIT_MS).await?;
            stub.pause(100..800).await;
        }
        Ok::<(), Problem>(())
    };
    let grow = async {
        stub.pause(1000..9000).await;
        let request = AddPartitionsRequest {
            topic: INPUT.to_owned(),
            total_partitions: GROWN_PARTITIONS,
            ..Default::default()
        };
        let outcome = timeout(CALL_TIMEOUT, stub.calls.client.admin().add_partitions(request)).await;
        stub.shared.trace.note(format_args!("{INPUT} grows: {outcome:?}"));
        Ok::<(), Problem>(())
    };
    let writers = try_join_all(WRITERS.map(|producer| write(stub, producer)));
    let written = tokio::try_join!(writers, follow, grow)?.0.concat();
    cursor.check(stub, &written).await?;
    Cursor::new("last cursor", 0, INPUT).check(stub, &written).await?;
    Ok(written)
}

pub(super) async fn race(stub: &Stub<'_>) -> Result<(), Problem> {
    let rivals = WRITERS.into_iter().chain([TOKENLESS_WRITER]).map(|producer| compete(stub, producer));
    let written = try_join_all(rivals).await?.concat();
    Cursor::new("last cursor", 0, EVENTS).check(stub, &written).await
}

pub(super) async fn new_token(stub: &Stub<'_>, who: &str, topic: &str) -> Result<String, Problem> {
    Ok(stub.call(who, &InitWriterRequest { topic: topic.to_owned() }).await?.0.token)
}

/// A request with the ids of its records.
#[derive(Clone)]
struct Sent {
    request: WriteRequest,
    ids: Vec<RecordId>,
}

/// While it repeats postponed records, it goes on with the other partitions, as the packages do.
async fn write(stub: &Stub<'_>, producer: u32) -> Result<Vec<Place>, Problem> {
    let (who, mut written, mut drawn) = (format!("writer {producer}"), Vec::new(), 0);
    let mut request = WriteRequest { topic: INPUT.to_owned(), ..Default::default() };
    let mut postponed: Option<Sent> = None;
    loop {
        let is_last = !stub.shared.is_loading() && postponed.is_none();
        if request.token.is_empty() || stub.misbehaves(20) {
            let (begun, _) = stub.call(&who, &InitWriterRequest { topic: INPUT.to_owned() }).await?;
            (request.token, request.may_split) = (begun.token, begun.can_split);
        }
        let ids = draw_ids(stub, producer, drawn);
        drawn += ids.len() as u64;
        request.records = ids.iter().map(|id| draw_record(stub, *id)).collect();
        request.may_postpone = (request.may_split && !is_last) || !request.skipped_partitions.is_empty();
        let mut sent = Sent { request: request.clone(), ids };
        let repeated = async {
            let mut places = Vec::new();
            while let Some(rest) = &mut postponed {
                send(stub, &who, rest, &mut places).await?;
                postponed.take_if(|rest| rest.ids.is_empty());
            }
            Ok(places)
        };
        let (response, mut places) = tokio::try_join!(send(stub, &who, &mut sent, &mut written), repeated)?;
        written.append(&mut places);
        request.token = response.token;
        request.skipped_partitions = response.postponed.iter().filter_map(|detail| detail.partition).collect();
        postponed = Some(sent).filter(|rest| !rest.ids.is_empty());
        if is_last {
            return Ok(written);
        }
        stub.pause(10..700).await;
    }
}

/// Leaves only the postponed records in `sent`. The skipped ones are given up, so the log must never have them.
async fn send(
    stub: &Stub<'_>,
    who: &str,
    sent: &mut Sent,
    written: &mut Vec<Place>,
) -> Result<WriteResponse, Problem> {
    let (response, attempt) = stub.call(who, &sent.request).await?;
    let places = Place::of_written(&response);
    let what =
        format!("{who}: write {attempt} from {} is at {places:?}, {:?}", sent.ids[0], response.postponed);
    if !is_partitioned(&sent.request.records, &places) {
        return Err(Problem(
            Violation::Corrupted,
            format!("{what}, which does not fit {:?}", sent.request.records),
        ));
    }
    stub.shared.trace.note(what);
    let records = std::mem::take(&mut sent.request.records).into_iter().zip(std::mem::take(&mut sent.ids));
    for ((record, id), place) in records.zip(places) {
        if place.offset >= 0 {
            acknowledge(stub, INPUT, &[id], &[place]);
            written.push(place);
        } else if response.postponed.iter().any(|detail| detail.partition == Some(place.partition)) {
            sent.request.records.push(record);
            sent.ids.push(id);
        }
    }
    Ok(response)
}

/// Returns whether keys were hashed with one of the topic's sizes, and the records without a key stayed together.
fn is_partitioned(records: &[NewRecord], places: &[Place]) -> bool {
    let mut keyless = None;
    records.len() == places.len()
        && [INPUT_PARTITIONS, GROWN_PARTITIONS].into_iter().any(|count| {
            records.iter().zip(places).all(|(record, place)| match &record.key {
                Some(key) => place.partition == partition_for_key(key, count).0,
                None => place.partition == *keyless.get_or_insert(place.partition),
            })
        })
}

/// Ends with its first success after the faults.
async fn compete(stub: &Stub<'_>, producer: u32) -> Result<Vec<Place>, Problem> {
    let (who, mut written, mut sent) = (format!("writer {producer}"), Vec::new(), 0);
    let mut cursor = Cursor::new("writer", producer, EVENTS);
    let mut request = WriteRequest { topic: EVENTS.to_owned(), ..Default::default() };
    if producer != TOKENLESS_WRITER {
        request.token = new_token(stub, &who, EVENTS).await?;
    }
    loop {
        let is_last = !stub.shared.is_loading();
        if !is_last {
            sleep(Duration::from_millis(ROUND_MS - now().as_millis() as u64 % ROUND_MS)).await;
        }
        let end = cursor.read_to_end(stub, &written).await?.next_offsets.get(&0).copied().unwrap_or_default();
        let ids = draw_ids(stub, producer, sent);
        sent += ids.len() as u64;
        let expected: Vec<Place> =
            (end..).take(ids.len()).map(|offset| Place { partition: 0, offset }).collect();
        request.records = ids.iter().map(|id| draw_record(stub, *id)).collect();
        request.expected_offset = Some(end);
        let (response, attempt) = stub.try_call(&who, &request, &[ErrorCode::OffsetMismatch]).await?;
        let what = format!("{who}: write {attempt} from {} for {expected:?}", ids[0]);
        let Some(response) = response else {
            stub.calls.note(Problem::unavailable(format!("{what} is refused")));
            let mut history = stub.shared.history.lock();
            for id in ids {
                history.sending(id, &expected[0].partition_in(EVENTS), true);
                // Without a token, an earlier attempt may be what has moved the end.
                if attempt.is_first || producer != TOKENLESS_WRITER {
                    history.refused(id);
                }
            }
            continue;
        };
        let places = Place::of_written(&response);
        if places != expected {
            return Err(Problem(Violation::OffsetConflict, format!("{what} is acknowledged at {places:?}")));
        }
        stub.shared.trace.note(format_args!("{what} is acknowledged"));
        acknowledge(stub, EVENTS, &ids, &places);
        written.extend(places);
        request.token = response.token;
        if is_last {
            return Ok(written);
        }
    }
}

fn draw_ids(stub: &Stub<'_>, producer: u32, first: u64) -> Vec<RecordId> {
    (first..first + stub.chance.within(1..5)).map(|number| RecordId { producer, number }).collect()
}

fn draw_record(stub: &Stub<'_>, id: RecordId) -> NewRecord {
    let key = stub.chance.one_in(2).then(|| stub.chance.below(20).to_string().into());
    // Enough to fill a few small segments.
    NewRecord { key, value: Some(value_of(id, 60).into()), ..Default::default() }
}

fn acknowledge(stub: &Stub<'_>, topic: &str, ids: &[RecordId], places: &[Place]) {
    let mut history = stub.shared.history.lock();
    for (id, place) in ids.iter().zip(places) {
        history.sending(*id, &place.partition_in(topic), true);
        history.acknowledged(*id, Offset(place.offset));
    }
}
