//! Checks the five rules of compaction (docs/internals/compaction.md) in every state that a small partition can reach.
//!
//! The log has values and tombstones of one key, and records of other keys. Three replicas compact it independently. The first
//! one also lags, crashes, is moved to an empty disk, and copies history from either of the others. A reader changes its
//! replica at any record. Each rule is then broken, and the check must notice.
//!
//! Faults and the reader are explored one after the other, because the product of their states is too large. The reader relies
//! only on what the first part shows for every state: each replica is whole, and as clean as it says.

use std::collections::{HashSet, VecDeque};

const LOGS: [&str; 4] = ["VT.", "VVT", "VTV", "VTV."];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Rule {
    DurableBeforeDeleted,
    SnapshotWithHistory,
    TombstonesWait,
    CompatibleParts,
    CleanBeforeServed,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct History {
    /// One bit for each offset whose record is gone.
    gone: u8,
    end: u8,
    clean_below: u8,
    tombstones_from: u8,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Reader {
    position: u8,
    value: Option<u8>,
    /// A reader ends within `delete.retention.ms`, so the tombstones of later marks outlive it.
    mark_at_start: u8,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct State {
    histories: [History; 3],
    mark: u8,
    drop_below: u8,
    reader: Option<Reader>,
    /// This and the following fields belong to the first replica.
    applied: u8,
    purged: u8,
    checkpointed: History,
    copy: Option<History>,
}

struct Model {
    log: &'static [u8],
    broken: Option<Rule>,
}

fn below(offset: u8) -> u8 {
    (1 << offset) - 1
}

impl Model {
    fn end(&self) -> u8 {
        self.log.len() as u8
    }

    fn allows(&self, rule: Rule, holds: bool) -> bool {
        holds || self.broken == Some(rule)
    }

    fn of_key(&self, gone: u8, end: u8) -> impl Iterator<Item = u8> {
        (0..end).filter(move |at| gone & 1 << at == 0 && self.log[*at as usize] != b'.')
    }

    fn value(&self, gone: u8) -> Option<u8> {
        self.of_key(gone, self.end()).last().filter(|at| self.log[*at as usize] == b'V')
    }

    /// A pass replaces file after file, so each removal is a step of its own.
    fn passes(&self, state: &State, history: History, applied: u8) -> Vec<History> {
        let mut next = Vec::new();
        if history.end < applied {
            next.push(History { end: history.end + 1, ..history });
        }
        let (clean, mut present) = (history.clean_below, self.of_key(history.gone, history.end));
        let (first, second) = (present.next(), present.next());
        if let Some(first) = first.filter(|_| second >= Some(clean)) {
            next.push(History { gone: history.gone | 1 << first, ..history });
        }
        if clean < history.end && second != Some(clean) {
            next.push(History { clean_below: clean + 1, ..history });
        }
        for at in self.of_key(history.gone, history.end).filter(|at| self.log[*at as usize] == b'T') {
            if at < clean && at + 1 < applied && self.allows(Rule::TombstonesWait, at < state.drop_below) {
                let tombstones_from = history.tombstones_from.max(at + 1);
                next.push(History { gone: history.gone | 1 << at, tombstones_from, ..history });
            }
        }
        next
    }

    fn faults_and_copies(&self, state: State) -> Vec<State> {
        let [own, second, third] = state.histories;
        let with = |own| State { histories: [own, second, third], checkpointed: own, copy: None, ..state };
        let purgeable = if self.allows(Rule::DurableBeforeDeleted, false) { own } else { state.checkpointed };
        let mut next = vec![
            State { applied: self.end().min(state.applied + 1), ..state },
            State { checkpointed: own, ..state },
            State { purged: purgeable.end, ..state },
            with(state.checkpointed),
            State { applied: 0, purged: 0, ..with(History::default()) },
        ];
        let copying = |copy| State { copy: Some(copy), purged: own.end, ..with(own) };
        next.extend([own, History { clean_below: self.end(), ..History::default() }].map(copying));
        if self.allows(Rule::SnapshotWithHistory, false) && second.end > state.applied {
            next.push(State { applied: second.end, purged: second.end, ..state });
        }
        let Some(copy) = state.copy else { return next };
        for source in [second, third].into_iter().filter(|_| copy.end < self.end()) {
            let longer = History {
                gone: copy.gone | source.gone & 1 << copy.end,
                end: copy.end + 1,
                clean_below: copy.clean_below.min(source.clean_below),
                tombstones_from: copy.tombstones_from.max(source.tombstones_from.min(copy.end + 1)),
            };
            if self.allows(Rule::CompatibleParts, longer.tombstones_from <= longer.clean_below) {
                next.push(State { copy: Some(longer), ..state });
            }
        }
        // A repair if the copy ends where the replica's history does, and a snapshot if it ends beyond its log.
        if copy.end == own.end || copy.end > state.applied {
            let installed = with(History { clean_below: copy.clean_below.min(copy.end), ..copy });
            next.push(State { applied: state.applied.max(copy.end), purged: copy.end, ..installed });
        }
        next
    }

    fn successors(&self, state: State, has_faults: bool) -> Vec<State> {
        let mut next = if has_faults { self.faults_and_copies(state) } else { Vec::new() };
        // A copy has no effect until it is complete, so only its sources need to act in the meantime.
        let is_copying = state.copy.is_some();
        for (replica, history) in state.histories.into_iter().enumerate().skip(is_copying.into()) {
            let applied = if replica == 0 { state.applied } else { self.end() };
            for changed in self.passes(&state, history, applied) {
                let mut histories = state.histories;
                histories[replica] = changed;
                histories[1..].sort_unstable();
                next.push(State { histories, ..state });
            }
            if has_faults || !self.allows(Rule::CleanBeforeServed, history.clean_below >= state.mark) {
                continue;
            }
            next.push(State { mark: state.mark.max(history.clean_below), ..state });
            let mut reader = state.reader.unwrap_or(Reader { mark_at_start: state.mark, ..Reader::default() });
            match self.log.get(reader.position as usize) {
                None => continue,
                Some(_) if history.gone & 1 << reader.position != 0 => {}
                Some(b'V') => reader.value = Some(reader.position),
                Some(b'T') => reader.value = None,
                Some(_) => {}
            }
            next.push(State { reader: Some(Reader { position: reader.position + 1, ..reader }), ..state });
        }
        next.push(State {
            drop_below: state.reader.map_or(state.mark, |reader| reader.mark_at_start),
            ..state
        });
        next
    }

    fn is_right(&self, state: &State) -> bool {
        let hole = below(state.purged) & !below(state.histories[0].end);
        let is_whole = |gone: u8| self.value(gone) == self.value(0) && gone & 1 << (self.end() - 1) == 0;
        let is_clean = |history: &History| self.of_key(history.gone, history.clean_below).count() <= 1;
        state.histories.iter().all(|history| is_whole(history.gone) && is_clean(history))
            && is_whole(state.histories[0].gone | hole)
            && state.reader.is_none_or(|reader| reader.position < self.end() || reader.value == self.value(0))
    }

    fn violation(&self) -> Option<State> {
        // Whether a record is in a segment or in the history matters only to the replica that crashes.
        let other = History { end: self.end(), ..History::default() };
        let (histories, end) = ([History::default(), other, other], self.end());
        self.explore(State { histories, mark: end, drop_below: end, ..State::default() }, true)
            .or_else(|| self.explore(State { histories, applied: end, ..State::default() }, false))
    }

    fn explore(&self, first: State, has_faults: bool) -> Option<State> {
        let (mut seen, mut open) = (HashSet::new(), VecDeque::from([first]));
        while let Some(state) = open.pop_front() {
            if !self.is_right(&state) {
                return Some(state);
            }
            open.extend(
                self.successors(state, has_faults)
                    .into_iter()
                    .filter(|next| *next != state && seen.insert(*next)),
            );
        }
        None
    }
}

/// `HIGHWATER_MODEL_LOG=VTVT.` checks another log.
#[test]
fn every_replica_and_reader_ends_with_the_newest_value_and_no_deleted_one() {
    let chosen = std::env::var("HIGHWATER_MODEL_LOG").ok().map(|log| vec![&*log.leak()]);
    for log in chosen.unwrap_or(LOGS.to_vec()) {
        assert_eq!(Model { log: log.as_bytes(), broken: None }.violation(), None, "{log}");
    }
}

#[test]
fn each_rule_is_needed() {
    use Rule::*;
    for rule in [DurableBeforeDeleted, SnapshotWithHistory, TombstonesWait, CompatibleParts, CleanBeforeServed]
    {
        assert!(Model { log: b"VT.", broken: Some(rule) }.violation().is_some(), "{rule:?}");
    }
}
