//! Members of a group that call Poll. They join, leave, crash and outstay their leases.
//!
//! A member certainly owns the partitions of a response until its next call, or until its lease can have ended.

use std::collections::BTreeMap;
use std::future::ready;
use std::time::Duration;

use futures_util::future::try_join_all;
use highwater_checker::Violation;
use highwater_client::v1::{CommitRequest, PollRequest, PollResponse};
use highwater_types::ErrorCode;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::reader::Place;
use super::stub::{Attempt, Stub};
use super::{INPUT, OVERSTAY, WAIT_MS, with_clients, writers};
use crate::clients::mix::Problem;
use crate::queue_checker::now;

const GROUP: &str = "stub-members";
/// Short, because a crash leaves partitions idle for this long.
const LEASE: Duration = Duration::from_millis(1500);

/// One member's side of the protocol.
pub(super) struct Member<'a> {
    stub: &'a Stub<'a>,
    pub(super) request: PollRequest,
}

/// What the members know about a partition. Both offsets are exclusive.
#[derive(Clone, Default)]
struct Progress {
    processed_end: i64,
    committed_end: i64,
    owner: Option<(String, Attempt)>,
}

type Partitions = BTreeMap<u32, Progress>;

pub(super) async fn run(stub: &Stub<'_>) -> Result<(), Problem> {
    let partitions = Mutex::new(Partitions::new());
    let check = |place: &Place| {
        let end = partitions.lock().entry(place.partition).or_default().processed_end;
        let problem = || Problem(Violation::Unprocessed, format!("no member has got {place:?} of {INPUT}"));
        (place.offset < end).then_some(()).ok_or_else(problem)
    };
    let load = async {
        let written = writers::fill(stub).await?;
        stub.calls.until_ok(|| ready(written.iter().try_for_each(check))).await;
        Ok::<(), Problem>(())
    };
    with_clients(load, 3, |who| consume(stub, &partitions, who)).await
}

/// Returns when the member has left or crashed.
async fn consume(stub: &Stub<'_>, partitions: &Mutex<Partitions>, who: String) -> Result<(), Problem> {
    stub.pause(0..1500).await;
    let (mut member, mut places) = (Member::new(stub, &who), Vec::new());
    loop {
        let before = partitions.lock().clone();
        let (response, attempt) = member.poll().await?;
        if !response.lease_expired {
            note_commit(&mut partitions.lock(), &places);
        }
        places = Place::of_all(&response.records);
        if places.is_empty() {
            continue;
        }
        receive(&mut partitions.lock(), &before, &who, attempt, &places)?;
        if member.crashes() {
            return Ok(());
        }
        member.work().await;
        for place in &places {
            let mut partitions = partitions.lock();
            let progress = partitions.entry(place.partition).or_default();
            progress.processed_end = progress.processed_end.max(place.offset + 1);
            progress.owner.take_if(|(owner, _)| *owner == who);
        }
        if stub.misbehaves(10) {
            let request = CommitRequest { leave: true, ..member.commit_request() };
            let refusals = [ErrorCode::FencedMember, ErrorCode::UnknownMember];
            let (left, attempt) = stub.try_call(&who, &request, &refusals).await?;
            stub.shared.trace.note(format_args!("{who}: leaves {attempt}"));
            if left.is_some() {
                note_commit(&mut partitions.lock(), &places);
            }
            return Ok(());
        }
    }
}

fn note_commit(partitions: &mut Partitions, places: &[Place]) {
    for place in places {
        let progress = partitions.entry(place.partition).or_default();
        progress.committed_end = progress.committed_end.max(place.offset + 1);
    }
}

/// Checks the records of a response. `before` is what was known before the call.
fn receive(
    partitions: &mut Partitions,
    before: &Partitions,
    who: &str,
    attempt: Attempt,
    places: &[Place],
) -> Result<(), Problem> {
    let broken = |violation, why: String| {
        Err(Problem(
            violation,
            format!("{who}: poll {attempt} got {places:?} of {INPUT} at {:.3?}, but {why}", now()),
        ))
    };
    let mut previous = BTreeMap::new();
    for place in places {
        match previous.insert(place.partition, place.offset) {
            Some(offset) if place.offset == offset + 1 => continue,
            Some(offset) => return broken(Violation::Reordered, format!("{place:?} does not follow {offset}")),
            None => {}
        }
        let progress = partitions.entry(place.partition).or_default();
        if place.offset > progress.processed_end {
            let skipped = Place { offset: progress.processed_end, ..*place };
            return broken(Violation::Unprocessed, format!("nobody has processed {skipped:?}"));
        }
        if before.get(&place.partition).is_some_and(|known| place.offset < known.committed_end) {
            return broken(Violation::CommitWentBack, format!("{place:?} was committed before the call"));
        }
        if now() < attempt.lease_end(LEASE)
            && let Some((other, its)) = progress.owner.replace((who.to_owned(), attempt))
            && now() < its.lease_end(LEASE)
        {
            let why = format!("{other} has partition {} for {LEASE:?} from its poll {its}", place.partition);
            return broken(Violation::TwoOwners, why);
        }
    }
    Ok(())
}

impl<'a> Member<'a> {
    pub(super) fn new(stub: &'a Stub<'a>, who: &str) -> Self {
        let request = PollRequest {
            group: GROUP.to_owned(),
            topics: vec![INPUT.to_owned()],
            wait_ms: Some(WAIT_MS),
            lease_ms: LEASE.as_millis() as u32,
            client_id: who.to_owned(),
            ..Default::default()
        };
        Self { stub, request }
    }

    pub(super) async fn poll(&mut self) -> Result<(PollResponse, Attempt), Problem> {
        self.request.max_records = *self.stub.chance.pick(&[2, 0, 0]);
        let who = &self.request.client_id;
        let (response, attempt) = self.stub.call(who, &self.request).await?;
        let PollResponse { records, lease_expired, errors, lost_records, .. } = &response;
        let places = Place::of_all(records);
        let what =
            format!("{who}: poll {attempt} got {places:?}, lease expired: {lease_expired}, errors {errors:?}");
        if *lost_records > 0 {
            return Err(Problem(
                Violation::Skipped,
                format!("{what}, and {lost_records} lost without retention"),
            ));
        }
        self.stub.shared.trace.note(what);
        self.request.token.clone_from(&response.token);
        Ok((response, attempt))
    }

    /// Polls all parts at the same time. Returns no pages if the member must first commit and poll.
    pub(super) async fn read_ahead(&self, parts: Vec<String>) -> Result<Vec<PollResponse>, Problem> {
        let who = &self.request.client_id;
        let read = async |token| {
            let request = PollRequest { token, continues: true, wait_ms: Some(0), ..self.request.clone() };
            let (response, attempt) = self.stub.call(who, &request).await?;
            let places = Place::of_all(&response.records);
            self.stub.shared.trace.note(format_args!("{who}: poll {attempt} read ahead {places:?}"));
            Ok::<_, Problem>(response)
        };
        let pages = try_join_all(parts.into_iter().map(read)).await?;
        Ok(if pages.iter().all(|page| page.is_continued) { pages } else { Vec::new() })
    }

    pub(super) fn commit_request(&self) -> CommitRequest {
        CommitRequest { group: GROUP.to_owned(), token: self.request.token.clone(), ..Default::default() }
    }

    pub(super) fn crashes(&self) -> bool {
        let crashes = self.stub.misbehaves(12);
        if crashes {
            self.stub.shared.trace.note(format_args!("{}: crashes", self.request.client_id));
        }
        crashes
    }

    /// Takes a moment, half the lease, or more than the lease.
    pub(super) async fn work(&self) {
        match self.stub.misbehaves(8) {
            true => sleep(*self.stub.chance.pick(&[LEASE / 2, LEASE + OVERSTAY])).await,
            false => self.stub.pause(20..300).await,
        }
    }
}
