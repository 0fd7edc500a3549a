//! Model check of the rule B8, with the real state machines of two coordinators.
//!
//! One transaction reads a plain record, and writes two partitions. A second one reads one of those, and writes a third.
//! Each also commits its offset. Meanwhile a restore point reads all of them, one at a time. Pauses may run out, and
//! coordinators may be replaced.

use std::collections::{BTreeSet, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use highwater_transactions::{
    Call, Coordinator, End, Enlist, Init, List, Markers, Now, Outcome, Output, Producer, Request,
    TransactionFilter, TransactionsState,
};
use highwater_types::{PartitionId, PartitionIndex, PauseToken, TimestampMs, TopicId};

const PAUSE: Duration = Duration::from_secs(1);
const TOKEN: PauseToken = PauseToken(1);

/// Gets one record or one offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Place {
    Input,
    FirstOffset,
    Debit,
    Credit,
    SecondOffset,
    Report,
}

/// What each transaction reads, and its participants. Each has a shard of its own.
const TRANSACTIONS: [(Place, &[Place]); 2] = [
    (Place::Input, &[Place::FirstOffset, Place::Debit, Place::Credit]),
    (Place::Debit, &[Place::SecondOffset, Place::Report]),
];

/// A call of `crates/cluster/restore-points/src/cut.rs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Step {
    Pause(usize),
    AwaitMarkers(usize),
    Read(Place),
    Resume(usize),
}

/// The steps within a phase come in any order.
const PHASES: [&[Step]; 5] = [
    &[Step::Pause(0), Step::Pause(1)],
    &[Step::AwaitMarkers(0), Step::AwaitMarkers(1)],
    &[Step::Read(Place::FirstOffset), Step::Read(Place::SecondOffset)],
    &[Step::Read(Place::Input), Step::Read(Place::Debit), Step::Read(Place::Credit), Step::Read(Place::Report)],
    &[Step::Resume(0), Step::Resume(1)],
];

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Shard {
    coordinator: Coordinator,
    durable: TransactionsState,
    /// `None` until it has initialized its id.
    producer: Option<Producer>,
    sending: Option<Markers>,
    uptime: Duration,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct World {
    shards: [Shard; 2],
    /// What readers of committed records see.
    committed: BTreeSet<Place>,
    /// What they would see after a restore, which aborts all that lacks its marker.
    saved: BTreeSet<Place>,
    steps: BTreeSet<Step>,
    has_failed: bool,
}

impl Shard {
    fn with_open_transaction(places: &[Place]) -> Self {
        let mut shard = Self::default();
        let producer = shard.call(Init { timeout_ms: 60_000, current: None }).unwrap();
        let participants = places.iter().copied().map(participant).collect();
        shard.call(Enlist { producer, participants, only_verifies: false }).unwrap();
        shard.producer = Some(producer);
        shard
    }

    fn now(&self) -> Now {
        Now { uptime: self.uptime, wall: TimestampMs(0), latest: TimestampMs(0) }
    }

    fn call<R: Request>(&mut self, request: R) -> Option<R::Answer> {
        let call = Call { shard: PartitionIndex(0), id: "id".to_owned(), request };
        let answer = self.coordinator.decide(self.now(), &call, None);
        self.flush();
        answer.ok()
    }

    fn flush(&mut self) {
        let Output { records, mut markers } = self.coordinator.take_output(self.now());
        self.durable.apply_encoded(&records).unwrap();
        self.sending = markers.pop().or(self.sending.take());
    }
}

impl World {
    fn end(&mut self, number: usize, outcome: Outcome) -> Option<()> {
        let shard = self.committed.contains(&TRANSACTIONS[number].0).then_some(&mut self.shards[number])?;
        let end = End { producer: shard.producer.unwrap(), outcome, ends_epoch: true, awaits_markers: false };
        shard.call(end).map(drop)
    }

    fn write_marker(&mut self, number: usize, place: Place) -> Option<()> {
        let shard = &mut self.shards[number];
        let markers = shard.sending.as_mut()?;
        markers.participants.retain(|other| *other != participant(place));
        self.committed.extend(markers.marker().is_commit.then_some(place));
        if let Some(markers) = shard.sending.take_if(|markers| markers.participants.is_empty()) {
            shard.coordinator.complete(shard.now(), &markers);
        }
        Some(())
    }

    fn fail(&mut self, number: usize, fault: fn(&mut Shard)) -> Option<()> {
        (!std::mem::replace(&mut self.has_failed, true)).then(|| fault(&mut self.shards[number]))
    }

    /// Returns `None` if the step has to wait, or if the cut is given up.
    fn take(&mut self, step: Step) -> Option<()> {
        match step {
            Step::Pause(number) => {
                let shard = &mut self.shards[number];
                shard.coordinator.pause_commits(shard.now(), TOKEN, PAUSE);
            }
            Step::AwaitMarkers(number) => {
                let unfinished =
                    self.shards[number].call(List { filter: TransactionFilter::Unfinished })?.transactions;
                unfinished.iter().all(|listed| !listed.status.phase.is_ending()).then_some(())?;
            }
            Step::Read(place) => self.saved.extend(self.committed.get(&place)),
            Step::Resume(number) => self.shards[number].coordinator.resume_commits(TOKEN).then_some(())?,
        }
        self.steps.insert(step).then_some(())
    }
}

fn participant(place: Place) -> PartitionId {
    PartitionId { topic: TopicId(uuid::Uuid::nil()), index: PartitionIndex(place as u32) }
}

fn replace_coordinator(shard: &mut Shard) {
    shard.coordinator = Coordinator::take_over(shard.durable.clone(), shard.now());
    shard.flush();
}

/// Returns all that a restore point can have if it is taken in these phases.
fn possible_points(phases: &[&[Step]]) -> BTreeSet<BTreeSet<Place>> {
    let start = World {
        shards: TRANSACTIONS.map(|(_, places)| Shard::with_open_transaction(places)),
        ..World::default()
    };
    let (mut pending, mut seen, mut points) = (vec![start], HashSet::new(), BTreeSet::new());
    let hasher = RandomState::new();
    while let Some(world) = pending.pop() {
        let Some(phase) = phases.iter().find(|phase| phase.iter().any(|step| !world.steps.contains(step)))
        else {
            points.insert(world.saved);
            continue;
        };
        let mut visit = |change: &dyn Fn(&mut World) -> Option<()>| {
            let mut next = world.clone();
            if change(&mut next).is_some() && seen.insert(hasher.hash_one(&next)) {
                pending.push(next);
            }
        };
        phase.iter().for_each(|step| visit(&|next| next.take(*step)));
        visit(&|next| next.committed.insert(Place::Input).then_some(()));
        for (number, (_, places)) in TRANSACTIONS.into_iter().enumerate() {
            visit(&|next| next.end(number, Outcome::Commit));
            visit(&|next| next.end(number, Outcome::Abort));
            places.iter().for_each(|place| visit(&|next| next.write_marker(number, *place)));
            visit(&|next| next.fail(number, replace_coordinator));
            visit(&|next| next.fail(number, |shard| shard.uptime += PAUSE));
        }
    }
    points
}

/// Nothing, the input alone, and the states after each transaction.
fn states_that_existed() -> BTreeSet<BTreeSet<Place>> {
    let additions = [&[], &[Place::Input][..], TRANSACTIONS[0].1, TRANSACTIONS[1].1];
    (0..additions.len()).map(|last| additions[..=last].concat().into_iter().collect()).collect()
}

#[test]
fn a_restore_point_has_each_transaction_with_its_input_and_its_offset_or_not_at_all() {
    assert_eq!(possible_points(&PHASES), states_that_existed());
}

#[test]
fn a_point_tears_transactions_unless_it_awaits_the_markers_and_asks_whether_the_pause_has_held() {
    for omitted in [1, 4] {
        let mut phases = PHASES.to_vec();
        phases.remove(omitted);
        assert!(
            !possible_points(&phases).is_subset(&states_that_existed()),
            "{:?} is needless",
            PHASES[omitted]
        );
    }
}
