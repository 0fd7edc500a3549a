//! What readers, counts and lags must show after the actions so far. It knows nothing of markers, segments or replicas.

use std::collections::BTreeSet;

use highwater_types::Offset;

pub(super) const TRANSACTIONAL_WRITERS: [Writer; 2] = [Writer::Processor, Writer::Atomic];

#[derive(Default)]
pub(super) struct Model {
    /// Each has one partition.
    pub(super) topics: Vec<Topic>,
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
    Log,
    /// Compacted.
    Table,
    /// Never gets more messages than its limit, so it must drop none.
    Queue {
        messages_max: usize,
    },
}

pub(super) struct Topic {
    pub(super) name: String,
    /// Empty until it is known.
    pub(super) id: String,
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
    pub(super) outcome: Outcome,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Open(Writer),
    Committed,
    Aborted,
}

impl Model {
    /// Affects deleted topics like all others.
    pub(super) fn end_transaction(&mut self, writer: Writer, outcome: Outcome) {
        self.open.remove(&writer);
        for topic in &mut self.topics {
            let open = topic.records.iter_mut().filter(|record| record.outcome == Outcome::Open(writer));
            open.for_each(|record| record.outcome = outcome);
            let staged = topic.staged.take_if(|_| writer == Writer::Processor);
            topic.committed = staged.filter(|_| outcome == Outcome::Committed).or(topic.committed);
        }
    }
}

impl Topic {
    pub(super) fn new(name: String, kind: Kind) -> Self {
        Self {
            name,
            id: String::new(),
            kind,
            is_deleted: false,
            records: Vec::new(),
            start: Offset::ZERO,
            committed: None,
            staged: None,
        }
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
        let is_replaced = |record: &Record| {
            let mut newer = self.records.iter().filter(|other| other.offset > record.offset);
            self.kind == Kind::Table
                && newer.any(|other| other.key == record.key && readable.contains(&other.offset))
        };
        let committed = self.live().filter(|record| record.outcome == Outcome::Committed);
        committed.filter(|record| !is_replaced(record)).map(|record| record.offset).collect()
    }

    /// Returns the offsets that a reader or a worker must get.
    pub(super) fn due(&self) -> BTreeSet<Offset> {
        &self.kept() & &self.readable()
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
            Kind::Queue { messages_max } => messages_max - self.live().count(),
            Kind::Log | Kind::Table => usize::MAX,
        }
    }
}
