//! Tests what happens too rarely for the model check and the simulation: the last epoch, and the limits.

use highwater_types::limits::{TRANSACTION_PARTITIONS_MAX, TRANSACTIONAL_IDS_PER_SHARD_MAX};
use highwater_types::{ProducerEpoch, SystemRandom, TopicId};

use super::*;
use crate::{Describe, End, Ended, Enlist, Init, Outcome, Producer};

const TIMEOUT_MS: u32 = 3_600_000;

#[derive(Clone, Default)]
struct Scene {
    coordinator: Coordinator,
    time_ms: u32,
}

impl Scene {
    fn now(&self) -> Now {
        Now {
            uptime: Duration::from_millis(self.time_ms.into()),
            wall: TimestampMs(self.time_ms.into()),
            latest: TimestampMs(self.time_ms.into()),
        }
    }

    fn call<R: Request>(&mut self, id: &str, request: R) -> Result<R::Answer, TransactionError> {
        self.time_ms += 1;
        self.coordinator.decide(
            self.now(),
            &Call { shard: PartitionIndex(0), id: id.to_owned(), request },
            None,
        )
    }

    fn init(&mut self, id: &str) -> Result<Producer, TransactionError> {
        self.call(id, Init { timeout_ms: TIMEOUT_MS, current: None })
    }

    fn enlist(&mut self, id: &str, producer: Producer, count: usize) -> Result<(), TransactionError> {
        self.call(id, enlist_new_partitions(producer, count)).map(drop)
    }

    fn commit(&mut self, id: &str, producer: Producer) -> Result<Producer, TransactionError> {
        match self
            .call(id, End { producer, outcome: Outcome::Commit, ends_epoch: true, awaits_markers: false })?
        {
            Ended::Next(next) => Ok(next),
            Ended::StaleConnection => panic!("the call has no connection"),
        }
    }

    fn take_markers(&mut self) -> Markers {
        self.coordinator.take_output(self.now()).markers.remove(0)
    }

    fn confirm_markers(&mut self) -> Markers {
        let markers = self.take_markers();
        self.coordinator.complete(self.now(), &markers);
        markers
    }

    fn take_over_from_snapshot(&mut self) {
        let mut restored = TransactionsState::default();
        restored.apply_encoded(&self.coordinator.state.snapshot()).unwrap();
        self.coordinator = Coordinator::take_over(restored, self.now());
    }
}

fn enlist_new_partitions(producer: Producer, count: usize) -> Enlist {
    let topic = TopicId::draw(&SystemRandom);
    let participants =
        (0..).take(count).map(|index| PartitionId { topic, index: PartitionIndex(index) }).collect();
    Enlist { producer, participants, only_verifies: false }
}

#[test]
fn a_transaction_in_the_last_epoch_ends_under_its_old_producer_id() {
    let mut scene = Scene::default();
    let last = (0..i16::MAX).map(|_| scene.init("a").unwrap()).max_by_key(|producer| producer.epoch()).unwrap();
    scene.enlist("a", last, 1).unwrap();
    // A tick does nothing while more records wait than fit into an entry.
    scene.coordinator.take_output(scene.now());
    let mut timed_out = Scene { time_ms: scene.time_ms + TIMEOUT_MS, ..scene.clone() };

    let next = scene.commit("a", last).unwrap();
    assert!(next.id() != last.id() && next.epoch() == ProducerEpoch(0));
    assert_eq!(scene.confirm_markers().producer.id(), last.id());
    assert_eq!(scene.commit("a", last), Ok(next), "Flink repeats a commit when it restores a checkpoint");
    scene.enlist("a", next, 1).unwrap();

    timed_out.coordinator.tick(timed_out.now());
    let markers = timed_out.confirm_markers();
    assert_eq!((markers.producer.id(), markers.outcome), (last.id(), Outcome::Abort));
    assert_eq!(timed_out.commit("a", last), Err(TransactionError::Aborted { timeout_ms: TIMEOUT_MS }));
}

#[test]
fn a_transaction_that_began_while_one_clock_was_behind_keeps_its_timeout() {
    let mut scene = Scene { time_ms: 2 * TIMEOUT_MS, ..Scene::default() };
    let producer = scene.init("a").unwrap();
    let call =
        Call { shard: PartitionIndex(0), id: "a".to_owned(), request: enlist_new_partitions(producer, 1) };
    let disputed = Now { wall: TimestampMs(0), ..scene.now() };
    scene.coordinator.decide(disputed, &call, None).unwrap();

    scene.coordinator = Coordinator::take_over(scene.coordinator.state.clone(), scene.now());
    scene.coordinator.tick(scene.now());

    scene.commit("a", producer).unwrap();
}

#[test]
fn at_the_limit_a_new_id_replaces_the_longest_idle_one_but_never_an_open_transaction() {
    let mut scene = Scene::default();
    let mut producers = Vec::new();
    for number in 0..TRANSACTIONAL_IDS_PER_SHARD_MAX {
        producers.push(scene.init(&number.to_string()).unwrap());
        scene.enlist(&number.to_string(), producers[number], 1).unwrap();
    }
    assert_eq!(scene.init("new"), Err(TransactionError::TooManyTransactions));
    for number in [2, 1] {
        scene.commit(&number.to_string(), producers[number]).unwrap();
        scene.confirm_markers();
    }
    scene.init("new").unwrap();
    assert_eq!(["0", "1", "2"].map(|id| scene.call(id, Describe).is_ok()), [true, true, false]);
}

#[test]
fn the_largest_transaction_outlives_a_snapshot() {
    let mut scene = Scene::default();
    let producer = scene.init("a").unwrap();
    scene.enlist("a", producer, TRANSACTION_PARTITIONS_MAX).unwrap();
    assert_eq!(scene.enlist("a", producer, 1), Err(TransactionError::TooLarge));
    scene.commit("a", producer).unwrap();

    scene.take_over_from_snapshot();

    assert_eq!(scene.confirm_markers().participants.len(), TRANSACTION_PARTITIONS_MAX);
}

#[test]
fn an_owed_marker_outlives_a_snapshot_and_holds_up_only_its_own_partition() {
    let mut scene = Scene::default();
    let producer = scene.init("a").unwrap();
    scene.enlist("a", producer, 1).unwrap();
    let producer = scene.commit("a", producer).unwrap();
    let owed = scene.take_markers();
    scene.coordinator.owe(&owed);
    scene.coordinator.complete(scene.now(), &owed);
    scene.enlist("a", producer, 1).unwrap();

    scene.take_over_from_snapshot();

    assert_eq!(scene.take_markers(), owed);
    let again = Enlist { producer, participants: owed.participants.clone(), only_verifies: false };
    assert_eq!(scene.call("a", again.clone()), Err(TransactionError::Ending));
    scene.coordinator.owe(&owed.only_for(Vec::new()));
    // Another sender of the same markers is late.
    scene.coordinator.owe(&owed);
    scene.call("a", again).unwrap();
}
