//! Tests a journal on a disk of its own: pairing, moves, refused starts, and a full disk.

use std::path::Path;
use std::sync::Arc;

use highwater_storage::directory::{
    DataDirectory, DirectoryError, JournalDirectory, JournalPlace, JournalProblem, Shutdown,
};
use highwater_storage::disk::{Disk, SimDisk};
use highwater_storage::{Durability, Shortage, Store};

use crate::data_directory::support::{Counter, FixedClock, options};
use crate::support::{self, Seeded, group_options, partition, save_vote, small_journal, vote};

type Place = fn(JournalDirectory) -> JournalPlace;

const INSIDE: Place = |_| JournalPlace::Inside;
const OUTSIDE: Place = JournalPlace::Outside;
const RETURNING: Place = JournalPlace::Returning;

/// A machine with two disks.
struct Machine {
    data: SimDisk,
    journal: SimDisk,
    random: Seeded,
}

impl Machine {
    fn new(seed: u64) -> Self {
        Self { data: SimDisk::new(seed), journal: SimDisk::new(seed + 1000), random: Seeded::new(seed) }
    }

    fn open(&self, place: Place) -> Result<DataDirectory, DirectoryError> {
        let place =
            place(JournalDirectory { disk: Arc::new(self.journal.for_process()), path: "/fast".into() });
        let data = Arc::new(self.data.for_process());
        DataDirectory::open_on_with(data, Path::new("sim"), &place, &options(), &FixedClock, &self.random)
    }

    fn start(&self, place: Place) -> Arc<Store> {
        let disk = Arc::clone(self.open(place).unwrap().disk());
        Store::open(disk, &support::options(small_journal()).0, &self.random).unwrap()
    }

    fn lose_power(&self) {
        self.data.crash();
        self.journal.crash();
    }

    /// Leaves a vote that only the journal has.
    async fn vote(&self, place: Place) {
        let store = self.start(place);
        let log = store.create_group(partition(1), group_options(Durability::Fsync, 64 << 10)).unwrap();
        save_vote(&log, 7).await.unwrap();
        self.lose_power();
    }

    fn has_vote(&self, place: Place) -> bool {
        let store = self.start(place);
        let found = store.group(partition(1)).and_then(|log| log.vote());
        self.lose_power();
        store.quarantine().is_none() && found == Some(vote(7))
    }

    /// Returns the error of a start, which must not have written to either disk.
    fn refusal(&self, place: Place) -> DirectoryError {
        let before = (self.data.op_count(), self.journal.op_count());
        let error = self.open(place).unwrap_err();
        assert_eq!((self.data.op_count(), self.journal.op_count()), before, "{error}");
        error
    }

    fn problem(&self) -> JournalProblem {
        match self.refusal(OUTSIDE) {
            DirectoryError::Journal { problem, .. } => problem,
            other => panic!("{other}"),
        }
    }
}

fn has_journal(disk: &SimDisk) -> bool {
    disk.files().iter().any(|name| name.starts_with("journal/"))
}

/// Cuts the power at each operation on either disk during a start with the journal at `to`, then starts with `then`.
/// `from` is `None` for a new node.
async fn cut_everywhere(from: Option<Place>, to: Place, then: Place) {
    for seed in 0..8 {
        for cut in 0.. {
            let machine = Machine::new(seed);
            if let Some(from) = from {
                machine.vote(from).await;
            }
            let disk = if seed % 2 == 0 { &machine.data } else { &machine.journal };
            disk.crash_after_ops(cut);
            let is_done = machine.open(to).is_ok();
            machine.lose_power();
            if from.is_none() {
                machine.vote(then).await;
            }
            assert!(machine.has_vote(then), "seed {seed}, cut after {cut}");
            let is_outside = machine.open(then).unwrap().identity().journal.is_some();
            assert_eq!(has_journal(&machine.data), !is_outside, "seed {seed}, cut after {cut}");
            if is_done {
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_first_start_that_loses_power_is_completed_by_the_next() {
    cut_everywhere(None, OUTSIDE, OUTSIDE).await;
}

#[tokio::test]
async fn a_move_of_the_journal_that_loses_power_loses_no_vote() {
    cut_everywhere(Some(INSIDE), OUTSIDE, OUTSIDE).await;
    cut_everywhere(Some(OUTSIDE), RETURNING, RETURNING).await;
}

#[tokio::test]
async fn an_interrupted_move_back_can_be_called_off() {
    for cut in 0..6 {
        let machine = Machine::new(cut);
        machine.vote(OUTSIDE).await;
        machine.data.crash_after_ops(cut);
        machine.open(RETURNING).unwrap_err();
        machine.lose_power();
        assert!(machine.has_vote(OUTSIDE), "cut after {cut}");
    }
}

#[test]
fn older_builds_can_open_the_data_directory_only_while_it_has_the_journal() {
    let machine = Machine::new(1);
    for (place, format) in [(INSIDE, "format 1"), (OUTSIDE, "format 2"), (RETURNING, "format 1")] {
        machine.open(place).unwrap();
        let identity = String::from_utf8(machine.data.read_cached("identity").unwrap()).unwrap();
        assert_eq!(identity.lines().nth(1), Some(format));
    }
    assert!(machine.journal.files().is_empty());
}

#[tokio::test]
async fn a_start_with_a_wrong_disk_is_refused_and_changes_nothing() {
    let (machine, other) = (Machine::new(1), Machine::new(2));
    machine.vote(OUTSIDE).await;
    other.vote(OUTSIDE).await;
    let mixed = |data: &SimDisk, journal: &SimDisk| Machine {
        data: data.for_process(),
        journal: journal.for_process(),
        random: Seeded::new(3),
    };
    let empty = SimDisk::new(3);
    assert!(matches!(machine.refusal(INSIDE), DirectoryError::JournalElsewhere { last: Some(_), .. }));
    assert!(matches!(mixed(&machine.data, &empty).problem(), JournalProblem::Missing));
    assert!(matches!(mixed(&machine.data, &other.journal).problem(), JournalProblem::OtherOwner { .. }));
    assert!(matches!(mixed(&empty, &machine.journal).problem(), JournalProblem::DataMissing { .. }));
    assert!(machine.has_vote(OUTSIDE));
}

#[tokio::test]
async fn an_old_copy_of_either_disk_is_refused() {
    let (machine, old) = (Machine::new(1), Machine::new(2));
    machine.vote(INSIDE).await;
    old.data.copy_from(&machine.data);
    assert!(machine.has_vote(OUTSIDE));
    old.journal.copy_from(&machine.journal);
    assert!(matches!(old.problem(), JournalProblem::OtherOwner { .. }));

    assert!(machine.has_vote(OUTSIDE));
    machine.journal.copy_from(&old.journal);
    assert!(matches!(machine.problem(), JournalProblem::OtherAge { .. }));
}

#[tokio::test]
async fn a_discarded_journal_is_set_aside_on_its_own_disk() {
    let machine = Machine::new(1);
    machine.vote(OUTSIDE).await;
    let aside = machine.open(OUTSIDE).unwrap().replace_incarnation(&FixedClock, &Counter::default()).unwrap();
    machine.lose_power();
    assert!(!has_journal(&machine.journal));
    assert!(!machine.journal.list(&aside.join("journal")).unwrap().is_empty());
    assert!(machine.start(OUTSIDE).groups().is_empty());
}

#[test]
fn a_remount_of_the_journals_disk_counts_as_a_power_loss() {
    let machine = Machine::new(1);
    machine.open(OUTSIDE).unwrap();
    assert_eq!(machine.open(OUTSIDE).unwrap().shutdown(), Shutdown::ProcessDied);
    machine.journal.remount();
    assert_eq!(machine.open(OUTSIDE).unwrap().shutdown(), Shutdown::PowerLost);
}

#[tokio::test]
async fn a_full_journal_disk_is_noticed_apart_from_the_data_disk() {
    let machine = Machine::new(1);
    let store = machine.start(OUTSIDE);
    assert_eq!(store.journal_shortage(), None);
    machine.journal.set_capacity(Some(machine.journal.owned_bytes()));
    assert_eq!(store.journal_shortage(), Some(Shortage::Bytes));
    assert_eq!(store.shortage(), None);
}

#[test]
fn a_journal_directory_that_is_locked_or_inside_the_data_directory_is_refused() {
    let (data, journal) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let open = |journal: &Path| -> Result<DataDirectory, DirectoryError> {
        let place = JournalPlace::of_setting(data.path(), Some(journal))?;
        DataDirectory::open_with(data.path(), &place, &options(), &FixedClock, &Counter::default())
    };
    let error = open(&data.path().join("journal")).unwrap_err();
    assert!(
        matches!(error, DirectoryError::Journal { problem: JournalProblem::UnsuitablePath, .. }),
        "{error}"
    );

    let lock = std::fs::File::create(journal.path().join("lock")).unwrap();
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::LockExclusive).unwrap();
    let error = open(journal.path()).unwrap_err();
    assert!(matches!(error, DirectoryError::Journal { problem: JournalProblem::Locked { .. }, .. }), "{error}");
}
