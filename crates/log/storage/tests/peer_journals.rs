//! Tests what a node remembers of the journals of its peers (R23).

use std::path::Path;

use highwater_storage::directory::old_copy::{JournalMark, PeerJournals};
use highwater_storage::disk::SimDisk;
use highwater_storage::layout::PEERS;
use highwater_types::{Incarnation, NodeId, ProcessEpoch};

fn at(incarnation: u64, epoch: u64, lsn: u64) -> JournalMark {
    JournalMark { incarnation: Incarnation(incarnation), epoch: ProcessEpoch(epoch), lsn }
}

#[test]
fn a_shorter_journal_is_recognized_after_a_restart_unless_its_record_is_damaged() {
    let (sim, node) = (SimDisk::new(1), NodeId(2));
    let (disk, heard) = (sim.for_process(), PeerJournals::default());
    heard.note(node, at(7, 1, 100));
    heard.note(node, at(7, 1, 90));
    heard.save(&disk).unwrap();
    let lost = |recovered| PeerJournals::load(&disk).lost_commits(node, recovered);
    assert_eq!(lost(at(7, 2, 99)), 1);
    assert_eq!(lost(at(7, 2, 100)), 0);
    assert_eq!(lost(at(7, 1, 5)), 0, "the same process connects again");
    assert_eq!(lost(at(8, 2, 0)), 0, "a new incarnation starts empty");
    sim.flip_bit(Path::new(PEERS), 30, 1).unwrap();
    assert_eq!(lost(at(7, 2, 100)), 0);
}
