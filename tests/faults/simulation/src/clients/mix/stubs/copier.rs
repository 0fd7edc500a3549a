//! Members that copy the input in transactions, with Poll, Write and Commit. However they abort, crash and outstay
//! their leases, the output must have each record once. They fetch each next page before they commit, as the packages do.

use std::collections::BTreeMap;
use std::future::ready;

use highwater_checker::{RecordId, Violation};
use highwater_client::v1::{
    CommitRequest, EndTransactionRequest, InitTransactionsRequest, NewRecord, PollResponse, StoredRecord,
    WriteRequest,
};
use highwater_types::ErrorCode;
use parking_lot::Mutex;

use super::members::Member;
use super::reader::{Cursor, Place, id_of};
use super::stub::Stub;
use super::{INPUT, OUTPUT, with_clients, writers};
use crate::clients::mix::Problem;

/// Longer than a member outstays its lease, so that the group has to fence its commit.
const TRANSACTION_TIMEOUT_MS: u32 = 4000;
const TIMED_OUT: [ErrorCode; 1] = [ErrorCode::TransactionAborted];
const COMMIT_REFUSALS: [ErrorCode; 3] =
    [ErrorCode::TransactionAborted, ErrorCode::FencedMember, ErrorCode::UnknownMember];

/// The committed copies with their places in the output, by their places in the input.
type Copies = BTreeMap<Place, (Place, RecordId)>;

pub(super) async fn run(stub: &Stub<'_>) -> Result<(), Problem> {
    let copies = Mutex::new(Copies::new());
    let check = |place: &Place| {
        let problem = || Problem(Violation::Unprocessed, format!("no member has copied {place:?} of {INPUT}"));
        copies.lock().contains_key(place).then_some(()).ok_or_else(problem)
    };
    let load = async {
        let written = writers::fill(stub).await?;
        stub.calls.until_ok(|| ready(written.iter().try_for_each(check))).await;
        let committed = copies.lock().values().copied().collect();
        check_output(stub, committed).await
    };
    with_clients(load, 2, |who| copy(stub, &copies, who)).await
}

/// Returns when the member has crashed.
async fn copy(stub: &Stub<'_>, copies: &Mutex<Copies>, who: String) -> Result<(), Problem> {
    let request = InitTransactionsRequest { transactional_id: who.clone(), timeout_ms: TRANSACTION_TIMEOUT_MS };
    let (started, attempt) = stub.call(&who, &request).await?;
    if !attempt.is_first {
        // An earlier attempt could still fence this producer. Its successor has another id.
        return Ok(());
    }
    let mut write = WriteRequest { topic: OUTPUT.to_owned(), transaction: started.next, ..Default::default() };
    let mut member = Member::new(stub, &who);
    (member.request.manual_commit, member.request.wants_parts) = (true, true);
    let mut ahead: Vec<PollResponse> = Vec::new();
    loop {
        if write.token.is_empty() {
            write.token = writers::new_token(stub, &who, OUTPUT).await?;
        }
        let PollResponse { records, token, parts, is_continued, .. } = match ahead.pop() {
            Some(page) => page,
            None => member.poll().await?.0,
        };
        if records.is_empty() {
            continue;
        }
        let parts =
            if is_continued { vec![token.clone()] } else { parts.into_iter().map(|part| part.token).collect() };
        let next_pages = member.read_ahead(parts).await?;
        write.records = records
            .iter()
            .map(|record| NewRecord { value: record.value.clone(), ..Default::default() })
            .collect();
        let written = stub.try_call(&who, &write, &TIMED_OUT).await?.0.unwrap_or_default();
        let places = Place::of_written(&written);
        write.token = written.token;
        member.work().await;
        let offsets =
            CommitRequest { token, transaction: write.transaction.clone(), ..member.commit_request() };
        let is_staged =
            !places.is_empty() && stub.try_call(&who, &offsets, &COMMIT_REFUSALS).await?.0.is_some();
        if member.crashes() {
            return Ok(());
        }
        if stub.misbehaves(3) {
            // The partitions' next owner must wait for the outcome of the staged offsets.
            member.work().await;
        }
        let commit = is_staged && !stub.misbehaves(5);
        let mut end = EndTransactionRequest { transaction: write.transaction.take(), commit };
        write.transaction = match stub.try_call(&who, &end, &TIMED_OUT).await?.0 {
            Some(ended) => ended.next,
            None => {
                end.commit = false;
                stub.call(&who, &end).await?.0.next
            }
        };
        stub.shared.trace.note(format_args!("{who}: the copies at {places:?} have ended with {end:?}"));
        if end.commit {
            note_copies(&mut copies.lock(), &who, &records, &places)?;
            ahead.splice(..0, next_pages);
        } else {
            ahead.clear();
        }
    }
}

fn note_copies(
    copies: &mut Copies,
    who: &str,
    records: &[StoredRecord],
    places: &[Place],
) -> Result<(), Problem> {
    for (record, place) in records.iter().zip(places) {
        let source = Place::of(record);
        if let Some((other, _)) = copies.insert(source, (*place, id_of(record)?)) {
            let what =
                format!("{who} has committed {source:?} of {INPUT} at {place:?} of {OUTPUT}, after {other:?}");
            return Err(Problem(Violation::Duplicated, what));
        }
    }
    Ok(())
}

async fn check_output(stub: &Stub<'_>, committed: Vec<(Place, RecordId)>) -> Result<(), Problem> {
    let mut cursor = Cursor::new("last cursor", 1, OUTPUT);
    let places: Vec<Place> = committed.iter().map(|(place, _)| *place).collect();
    cursor.read_to_end(stub, &places).await?;
    let mut unread = committed;
    for record in &cursor.records {
        let (place, id) = (Place::of(record), id_of(record)?);
        let Some(index) = unread.iter().position(|copy| *copy == (place, id)) else {
            let what = format!("{OUTPUT} has {id} at {place:?}, where no committed transaction has written it");
            return Err(Problem(Violation::UncommittedRead, what));
        };
        unread.remove(index);
    }
    match unread.first() {
        Some((place, id)) => {
            Err(Problem(Violation::Lost, format!("{OUTPUT} lacks {id}, committed at {place:?}")))
        }
        None => Ok(()),
    }
}
