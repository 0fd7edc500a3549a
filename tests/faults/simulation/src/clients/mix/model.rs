//! What readers, counts and lags must show after the actions so far. It knows nothing of markers, segments or replicas.

use std::collections::BTreeSet;
use std::fmt;

use highwater_client::TopicPartition;
use highwater_types::{Offset, PartitionIndex};

pub(super) const TRANSACTIONAL_WRITERS: [Writer; 2] = [Writer::Processor, Writer::Atomic];

#[derive(Default)]
pub(super) struct Model {
    pub(super) logs: Vec<Log>,
    /// The writers with an open transaction.
    pub(super) open: BTreeSet<Writer>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Writer {
    /// Its transactions also commit the group's offsets.
    Processor,
    Atomic,
    /// Uses no transactions.
    Plain,
}

impl Writer {
    pub(super) const ALL: [Self; 3] = [Self::Processor, Self::Atomic, Self::Plain];
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    /// Retention by size may delete its oldest records at any time.
    Window,
    /// Compacted.
    Table,
    Queue {
        messages_max: usize,
        /// Whether it is ever given more messages than its limit. It must then drop the oldest ones, and otherwise none.
        overflows: bool,
    },
}

/// One partition of a topic.
pub(super) struct Log {
    pub(super) topic: String,
    /// Empty until it is known.
    pub(super) topic_id: String,
    pub(super) index: PartitionIndex,
    pub(super) kind: Kind,
    pub(super) is_deleted: bool,
    pub(super) records: Vec<Record>,
    /// Records before this offset were deleted, or finished by a worker.
    pub(super) start: Offset,
    /// The group's offset.
    pub(super) committed: Option<Offset>,
    /// The group's offset if the processor commits its open transaction.
    pub(super) staged: Option<Offset>,
}

pub(super) struct Record {
    pub(super) offset: Offset,
    pub(super) key: u8,
    pub(super) is_tombstone: bool,
    pub(super) outcome: Outcome,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Open(Writer),
    Committed,
    Aborted,
}

impl Model {
    /// Returns all partitions of the topic to which the log with this number belongs.
    pub(super) fn siblings(&mut self, number: usize) -> impl Iterator<Item = &mut Log> {
        let topic = self.logs[number].topic.clone();
        self.logs.iter_mut().filter(move |log| log.topic == topic)
    }

    /// Affects deleted topics like all others.
    pub(super) fn end_transaction(&mut self, writer: Writer, outcome: Outcome) {
        self.open.remove(&writer);
        for log in &mut self.logs {
            let open = log.records.iter_mut().filter(|record| record.outcome == Outcome::Open(writer));
            open.for_each(|record| record.outcome = outcome);
            let staged = log.staged.take_if(|_| writer == Writer::Processor);
            log.committed = staged.filter(|_| outcome == Outcome::Committed).or(log.committed);
        }
    }
}

impl Log {
    pub(super) fn new(topic: String, index: PartitionIndex, kind: Kind) -> Self {
        Self {
            topic,
            topic_id: String::new(),
            index,
            kind,
            is_deleted: false,
            records: Vec::new(),
            start: Offset::ZERO,
            committed: None,
            staged: None,
        }
    }

    pub(super) fn partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.index)
    }

    /// An administrator's change outlasts a transaction that began before it.
    pub(super) fn reset_group(&mut self, offset: Option<Offset>) {
        (self.committed, self.staged) = (offset, None);
    }

    /// Returns the offsets that a reader may get: committed ones before the first open transaction.
    pub(super) fn readable(&self) -> BTreeSet<Offset> {
        let stable = self.records.iter().take_while(|record| !matches!(record.outcome, Outcome::Open(_)));
        stable.filter(|record| record.outcome == Outcome::Committed).map(|record| record.offset).collect()
    }

    /// Returns the offsets of the committed records that nothing may have removed, also behind an open transaction.
    pub(super) fn kept(&self) -> BTreeSet<Offset> {
        let readable = self.readable();
        let may_be_compacted = |record: &Record| {
            let mut newer = self.records.iter().filter(|other| other.offset > record.offset);
            self.kind == Kind::Table
                && (record.is_tombstone
                    || newer.any(|other| other.key == record.key && readable.contains(&other.offset)))
        };
        let committed = self.live().filter(|record| record.outcome == Outcome::Committed);
        committed.filter(|record| !may_be_compacted(record)).map(|record| record.offset).collect()
    }

    /// Returns the offsets that a reader or a worker must get.
    pub(super) fn due(&self) -> BTreeSet<Offset> {
        &self.kept() & &self.readable()
    }

    /// Returns a record that a reader takes for its key's value, although the key is deleted.
    pub(super) fn resurrected(&self, read: &[Offset]) -> Option<Offset> {
        let readable = self.readable();
        let of_key = |key| self.records.iter().rev().filter(move |record| record.key == key);
        self.records.iter().filter(|record| record.is_tombstone && readable.contains(&record.offset)).find_map(
            |tombstone| {
                let last = of_key(tombstone.key).find(|record| read.contains(&record.offset))?;
                (last.offset < tombstone.offset && !last.is_tombstone).then_some(last.offset)
            },
        )
    }

    /// Returns whether an open transaction holds readers back, behind offsets without a record.
    pub(super) fn has_open_after_gap(&self) -> bool {
        let first_open = self.records.iter().find(|record| matches!(record.outcome, Outcome::Open(_)));
        first_open.is_some_and(|open| open.offset > self.due().last().map_or(Offset::ZERO, |last| last.next()))
    }

    pub(super) fn drop_overflow(&mut self) {
        if let Kind::Queue { messages_max, .. } = self.kind
            && let Some(dropped) = self.due().iter().nth_back(messages_max)
        {
            self.start = dropped.next();
        }
    }

    pub(super) fn finish_due(&mut self) {
        self.start = self.due().last().map_or(self.start, |last| last.next());
    }

    /// Returns the records that are messages, or may become some.
    pub(super) fn live(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(|record| record.offset >= self.start && record.outcome != Outcome::Aborted)
    }

    /// Returns how many records may be written.
    pub(super) fn room(&self) -> usize {
        match self.kind {
            Kind::Queue { messages_max, .. } => messages_max - self.live().count(),
            Kind::Plain | Kind::Window | Kind::Table => usize::MAX,
        }
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}
