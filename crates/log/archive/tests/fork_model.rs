//! Checks B9 in all states of a cluster whose disks are copied at any moment, with the real [`Stamp::prove_fork`].
//!
//! A put may land at any later time, and more than once. A check may be abandoned between its listing and its verdict.

use std::collections::{BTreeSet, HashSet, VecDeque};

use highwater_types::Stamp;

const NUMBER_MAX: u64 = 3;
const FIRST: Stamp = Stamp { number: 1, nonce: 0 };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    UnrecordedStampPut,
    ListedBeforePut,
    RecordedWithoutCheck,
    HighestStampDeleted,
    StaleMetadataTrusted,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct History {
    recorded: Stamp,
    /// The stamp for which a check has begun, and what it has listed.
    check: Option<(Stamp, Vec<Stamp>)>,
    may_record: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct World {
    histories: Vec<History>,
    sent: BTreeSet<Stamp>,
    bucket: BTreeSet<Stamp>,
    /// Stamps with lower numbers may vanish at any time.
    kept_from: u64,
    /// The stamps with which a history has found the folder its own, and may have deleted objects.
    passed: BTreeSet<Stamp>,
    is_reported: bool,
}

impl World {
    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        next
    }

    fn steps(&self, bug: Option<Bug>, next: &mut VecDeque<Self>) {
        next.extend(self.sent.iter().map(|stamp| self.with(|world| world.bucket.extend([*stamp]))));
        for old in self.bucket.iter().filter(|stamp| stamp.number < self.kept_from) {
            next.push_back(self.with(|world| world.bucket.retain(|stamp| stamp != old)));
        }
        if let [only] = &self.histories[..] {
            let copy = History { recorded: only.recorded, check: None, may_record: false };
            next.push_back(self.with(|world| world.histories.push(copy)));
        }
        for (place, history) in self.histories.iter().enumerate() {
            if self.bucket.contains(&history.recorded) || bug == Some(Bug::ListedBeforePut) {
                let listed = self.bucket.iter().copied().collect();
                next.push_back(
                    self.with(|world| world.histories[place].check = Some((history.recorded, listed))),
                );
            }
            next.push_back(self.with(|world| world.judge(place, bug)));
            if history.recorded.number < NUMBER_MAX
                && (history.may_record || bug == Some(Bug::RecordedWithoutCheck))
            {
                next.push_back(self.with(|world| world.record(place, bug)));
            }
        }
    }

    fn record(&mut self, place: usize, bug: Option<Bug>) {
        let history = &mut self.histories[place];
        history.recorded = Stamp { number: history.recorded.number + 1, nonce: place as u64 };
        history.may_record = false;
        self.sent.insert(history.recorded);
        if bug == Some(Bug::UnrecordedStampPut) {
            self.sent.insert(Stamp { nonce: u64::MAX, ..history.recorded });
        }
    }

    fn judge(&mut self, place: usize, bug: Option<Bug>) {
        let history = &mut self.histories[place];
        let Some((checked, listed)) = history.check.take() else { return };
        let recorded = if bug == Some(Bug::StaleMetadataTrusted) { FIRST } else { history.recorded };
        if Stamp::prove_fork(&listed, Some(recorded)) {
            self.is_reported = true;
        } else {
            history.may_record |= checked == history.recorded;
            self.passed.insert(checked);
            self.kept_from =
                self.kept_from.max(checked.number + u64::from(bug == Some(Bug::HighestStampDeleted)));
        }
    }

    /// The copy's stamps have the nonce 1. Both histories share those of the original up to the copy's first number.
    fn have_both_passed(&self) -> bool {
        let Some(fork) = self.sent.iter().find(|stamp| stamp.nonce == 1) else { return false };
        [0, 1]
            .iter()
            .all(|nonce| self.passed.iter().any(|stamp| stamp.nonce == *nonce && stamp.number >= fork.number))
    }
}

/// Returns the first state with a false alarm, or in which two histories have each taken the folder for their own.
fn violation(bug: Option<Bug>) -> Option<World> {
    let histories = vec![History { recorded: FIRST, check: None, may_record: false }];
    let (mut seen, mut open) =
        (HashSet::new(), VecDeque::from([World { histories, sent: [FIRST].into(), ..World::default() }]));
    while let Some(world) = open.pop_front() {
        if world.is_reported && world.histories.len() == 1 || world.have_both_passed() {
            return Some(world);
        }
        if !world.is_reported && seen.insert(world.clone()) {
            world.steps(bug, &mut open);
        }
    }
    None
}

#[test]
fn one_history_raises_no_alarm_and_a_second_never_gets_to_delete() {
    assert_eq!(violation(None), None);
}

#[test]
fn each_rule_for_stamps_is_needed() {
    use Bug::*;
    for bug in
        [UnrecordedStampPut, ListedBeforePut, RecordedWithoutCheck, HighestStampDeleted, StaleMetadataTrusted]
    {
        assert!(violation(Some(bug)).is_some(), "{bug:?} does no harm");
    }
}
