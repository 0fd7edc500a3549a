//! Model check of the rules T1 to T4, with the real state machines of the coordinator and of two partitions.
//!
//! A producer writes two transactions to both partitions. At any time, a successor may take its id and write one more. A message
//! stays in the network for ever, so it arrives late, repeatedly or never. Any answer may be lost.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use highwater_partition::{MarkerVerdict, TransactionState};
use highwater_records::{Attributes, BatchHeader, Compression};
use highwater_transactions::{
    Call, Connection, Coordinator, Describe, End, Ended, Enlist, Init, Markers, Now, Outcome, Output, Phase,
    Producer, Request, Transaction, TransactionsState,
};
use highwater_types::{
    LeaderEpoch, Marker, Offset, PartitionId, PartitionIndex, Sequence, TimestampMs, TopicId, TransactionNumber,
};

const ID: &str = "transfers";
const PARTITIONS: usize = 2;
/// The transactions of each producer.
const PLANS: [&[Label]; 2] = [&[0, 1], &[2]];

/// Names a transaction as its producer sees it.
type Label = usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Message {
    Batch { to: usize, of: Producer, label: Label },
    Admission { to: usize, of: Producer, number: i32 },
    End { of: Producer, label: Label, is_commit: bool, sent_at: u64 },
    Marker { to: usize, of: Producer, number: i32, is_commit: bool },
}

#[derive(Debug, Clone, Copy, Hash)]
enum Entry {
    Record(Label),
    Marker(Marker),
}

#[derive(Debug, Clone, Default, Hash)]
struct Partition {
    log: Vec<(Producer, Entry)>,
    state: TransactionState,
}

impl Partition {
    fn append(&mut self, of: Producer, entry: Entry) {
        let header = BatchHeader {
            base_offset: Offset(self.log.len() as i64),
            size_in_bytes: 0,
            partition_leader_epoch: LeaderEpoch(0),
            crc: 0,
            attributes: Attributes::new(Compression::None, true),
            base_timestamp: TimestampMs(0),
            max_timestamp: TimestampMs(0),
            producer_id: of.id(),
            producer_epoch: of.epoch(),
            base_sequence: Sequence(0),
            record_count: 1,
            gaps: 0,
        };
        self.state.apply(&header, if let Entry::Marker(marker) = entry { Some(marker) } else { None });
        self.log.push((of, entry));
    }

    fn position(&self, label: Label) -> Option<usize> {
        self.log.iter().position(|(_, entry)| matches!(entry, Entry::Record(written) if *written == label))
    }

    /// Returns what a reader concludes from the next marker.
    fn is_committed(&self, label: Label) -> Option<bool> {
        self.log[self.position(label)?..].iter().find_map(|(_, entry)| match entry {
            Entry::Marker(marker) => Some(marker.is_commit),
            Entry::Record(_) => None,
        })
    }
}

#[derive(Debug, Clone, Copy, Default, Hash)]
struct Client {
    producer: Option<Producer>,
    ended: usize,
    is_writing: bool,
}

#[derive(Debug, Clone, Default, Hash)]
struct World {
    /// False for the clients before version 2 of KIP-890.
    ends_epochs: bool,
    faults_left: u8,
    coordinator: Coordinator,
    durable: TransactionsState,
    /// With the participants that have not confirmed.
    sending: Option<Markers>,
    partitions: [Partition; PARTITIONS],
    clients: [Client; 2],
    network: BTreeSet<Message>,
    /// By label, whether the producer has asked for a commit.
    asked: [Option<bool>; 3],
    acknowledged: [bool; 3],
}

fn participant(index: usize) -> PartitionId {
    PartitionId { topic: TopicId(uuid::Uuid::nil()), index: PartitionIndex(index as u32) }
}

impl World {
    /// Only the order of connections and transactions matters, so the clock advances when a transaction is acknowledged.
    fn clock(&self) -> u64 {
        2 * self.clients.iter().map(|client| client.ended as u64).sum::<u64>()
    }

    fn now(&self) -> Now {
        Now { uptime: Duration::from_millis(self.clock()), wall: TimestampMs(0), latest: TimestampMs(0) }
    }

    /// A decision that does not become durable has no effect, like a lost request.
    fn call<R: Request>(&mut self, request: R, connection: Option<Connection>) -> Option<R::Answer> {
        let call = Call { shard: PartitionIndex(0), id: ID.to_owned(), request };
        let answer = self.coordinator.decide(self.now(), &call, connection);
        self.flush();
        answer.ok()
    }

    /// Returns `None` until the first producer has initialized the id.
    fn describe(&mut self) -> Option<Transaction> {
        self.call(Describe, None)
    }

    fn flush(&mut self) {
        let Output { records, markers: decided } = self.coordinator.take_output(self.now());
        self.durable.apply_encoded(&records).unwrap();
        for markers in decided {
            let Marker { producer, epoch, number: TransactionNumber(number), is_commit } = markers.marker();
            let enlisted = (0..PARTITIONS).filter(|to| markers.participants.contains(&participant(*to)));
            self.network.extend(enlisted.map(|to| Message::Marker {
                to,
                of: Producer::new(producer, epoch),
                number,
                is_commit,
            }));
            self.sending = Some(markers);
        }
    }

    fn step_client(&mut self, index: usize, is_commit: bool) -> Option<()> {
        let client = self.clients[index];
        let label = *PLANS[index].get(client.ended)?;
        let Some(of) = client.producer else {
            self.clients[..index].iter().all(|earlier| earlier.producer.is_some()).then_some(())?;
            self.clients[index].producer = self.call(Init { timeout_ms: 1000, current: None }, None);
            return Some(());
        };
        if !client.is_writing {
            if !self.ends_epochs {
                let participants = (0..PARTITIONS).map(participant).collect();
                self.call(Enlist { producer: of, participants, only_verifies: false }, None)?;
            }
            self.clients[index].is_writing = true;
            self.network.extend((0..PARTITIONS).map(|to| Message::Batch { to, of, label }));
            return Some(());
        }
        // An older client that gives up on a batch asks for a new epoch, as the successor does.
        let is_written = self.partitions.iter().all(|partition| partition.position(label).is_some());
        (self.asked[label].is_none() && (is_written || self.ends_epochs && !is_commit)).then(|| {
            self.asked[label] = Some(is_commit);
            self.network.insert(Message::End { of, label, is_commit, sent_at: self.clock() + 1 });
        })
    }

    fn deliver(&mut self, message: Message, is_answered: bool) -> Option<()> {
        match message {
            Message::Batch { to, of, label } if self.partitions[to].state.admits(of.id(), of.epoch()) => {
                // Sequence numbers reject a repeated batch.
                self.partitions[to]
                    .position(label)
                    .is_none()
                    .then(|| self.partitions[to].append(of, Entry::Record(label)))?;
            }
            Message::Batch { to, of, .. } => {
                let enlist = Enlist {
                    producer: of,
                    participants: vec![participant(to)],
                    only_verifies: !self.ends_epochs,
                };
                let TransactionNumber(number) = self.call(enlist, None)?;
                self.network.insert(Message::Admission { to, of, number });
            }
            Message::Admission { to, of, number } => {
                self.partitions[to].state.admit(of.id(), of.epoch(), TransactionNumber(number))
            }
            Message::End { of, label, is_commit, sent_at } => {
                let connection = Connection { serial: label as u64, opened_at: Duration::from_millis(sent_at) };
                let outcome = Outcome::from_commit_flag(is_commit);
                let end = End { producer: of, outcome, ends_epoch: self.ends_epochs, awaits_markers: false };
                let Ended::Next(next) = self.call(end, Some(connection))? else { return None };
                if is_answered && !std::mem::replace(&mut self.acknowledged[label], true) {
                    let client = &mut self.clients[PLANS.iter().position(|plan| plan.contains(&label))?];
                    *client = Client { producer: Some(next), ended: client.ended + 1, is_writing: false };
                }
            }
            Message::Marker { to, of, number, is_commit } => {
                self.deliver_marker(
                    to,
                    Marker {
                        producer: of.id(),
                        epoch: of.epoch(),
                        number: TransactionNumber(number),
                        is_commit,
                    },
                );
            }
        }
        Some(())
    }

    fn deliver_marker(&mut self, to: usize, marker: Marker) {
        match self.partitions[to].state.check_marker(marker) {
            MarkerVerdict::New => {
                self.partitions[to].append(Producer::new(marker.producer, marker.epoch), Entry::Marker(marker))
            }
            MarkerVerdict::Repeated => {}
            MarkerVerdict::Unverified => {
                let status = self.describe().expect("a marker comes from a known id").status;
                if status.phase.is_unfinished() && status.number == marker.number {
                    self.network.insert(Message::Admission { to, of: status.writer, number: status.number.0 });
                    return;
                }
            }
        }
        if let Some(sending) = self.sending.as_mut().filter(|sending| sending.marker() == marker) {
            sending.participants.retain(|other| *other != participant(to));
        }
        if let Some(sent) = self.sending.take_if(|sending| sending.participants.is_empty()) {
            self.coordinator.complete(self.now(), &sent);
        }
    }

    fn fail(&mut self, fault: Fault) -> Option<()> {
        self.faults_left = self.faults_left.checked_sub(1)?;
        match fault {
            Fault::Timeout => {
                (self.describe()?.status.phase == Phase::Ongoing).then_some(())?;
                self.coordinator.tick(Now { uptime: Duration::from_secs(2), ..self.now() });
            }
            Fault::NewCoordinator => {
                let mut restored = TransactionsState::default();
                restored.apply_encoded(&self.durable.snapshot()).unwrap();
                (self.coordinator, self.sending) = (Coordinator::take_over(restored, self.now()), None);
            }
            Fault::NewLeader => {
                let log = std::mem::take(&mut self.partitions[0]).log;
                log.into_iter().for_each(|(of, entry)| self.partitions[0].append(of, entry));
            }
        }
        self.flush();
        Some(())
    }

    fn check(&mut self) {
        for (label, asked) in self.asked.into_iter().enumerate() {
            let outcomes = self.partitions.each_ref().map(|partition| partition.is_committed(label));
            let (is_committed, is_aborted) = (outcomes.contains(&Some(true)), outcomes.contains(&Some(false)));
            assert!(!(is_committed && is_aborted), "{label} is torn: {self:?}");
            assert!(!is_committed || asked == Some(true), "{label} is committed without a request: {self:?}");
            assert!(
                !(is_aborted && asked == Some(true) && self.acknowledged[label]),
                "{label} is lost: {self:?}"
            );
        }
        let known = self.describe();
        let awaited = match &known {
            Some(known) if known.status.phase == Phase::Ongoing => &known.participants[..],
            _ => self.sending.as_ref().map_or(&[][..], |sending| &sending.participants),
        };
        for (index, partition) in self.partitions.iter().enumerate() {
            assert!(
                partition.state.open().next().is_none() || awaited.contains(&participant(index)),
                "a transaction hangs in {index}: {self:?}"
            );
        }
    }
}

#[derive(Clone, Copy)]
enum Fault {
    Timeout,
    NewCoordinator,
    /// Of the first partition, because the two are symmetric.
    NewLeader,
}

fn explore(ends_epochs: bool, clients: usize, faults: u8) {
    let mut start = World { ends_epochs, faults_left: faults + 1, ..World::default() };
    // Batches that begin a transaction multiply the states, so one transaction must do before a successor.
    let skipped = usize::from(ends_epochs && clients > 1);
    start.clients[0].ended = skipped;
    start.fail(Fault::NewCoordinator);
    let (mut pending, mut seen, hasher) = (VecDeque::from([start]), HashSet::new(), RandomState::new());
    let mut commits_all = false;
    while let Some(mut world) = pending.pop_front() {
        world.check();
        commits_all |= PLANS[..clients]
            .concat()
            .into_iter()
            .skip(skipped)
            .all(|label| world.partitions[0].is_committed(label) == Some(true));
        let mut visit = |step: &dyn Fn(&mut World) -> Option<()>| {
            let mut next = world.clone();
            if step(&mut next).is_some() && seen.insert(hasher.hash_one(&next)) {
                pending.push_back(next);
            }
        };
        for choice in [true, false] {
            (0..clients).for_each(|index| visit(&|next| next.step_client(index, choice)));
            for message in
                world.network.iter().filter(|message| choice || matches!(message, Message::End { .. }))
            {
                visit(&|next| next.deliver(*message, choice));
            }
        }
        for fault in [Fault::Timeout, Fault::NewCoordinator, Fault::NewLeader] {
            visit(&|next| next.fail(fault));
        }
    }
    assert!(commits_all, "none of {} states has all transactions committed", seen.len());
}

#[test]
fn a_successor_tears_no_transaction() {
    explore(true, 2, 1);
}

#[test]
fn a_successor_tears_no_transaction_of_an_older_client() {
    explore(false, 2, 1);
}

#[test]
fn two_faults_tear_no_transaction() {
    explore(true, 1, 2);
    explore(false, 1, 2);
}
