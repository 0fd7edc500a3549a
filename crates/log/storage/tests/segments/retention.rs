//! Tests that retention first removes old segments from the log and later deletes their files, while readers
//! keep their slices.

use std::sync::Arc;

use highwater_records::Compression;
use highwater_storage::segment::SegmentError;
use highwater_types::Offset;

use crate::segments::support::{
    Bed, Model, Rng, append, assert_same, assert_slices, checkpoint, fill, on_both_disks,
};

#[test]
fn a_slice_outlives_its_deleted_segment() {
    on_both_disks(|bed| {
        let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
        fill(&log, &mut model, &mut Rng::new(1), 30);
        let end = model.next_offset;
        let read = log.read(Offset(0), end, usize::MAX).expect("a read");
        let expected = model.read(Offset(0), end, usize::MAX);
        let before = bed.files().len();
        let second = log.segments()[2].base;
        assert_eq!(log.detach_before(second.plus(1)).expect("a detach"), 2);
        assert_eq!(log.start_offset(), second);
        model.batches.retain(|batch| batch.batch.base_offset() >= second);
        assert_same(&log, &model);
        assert!(matches!(log.read(Offset(0), end, 1), Err(SegmentError::OutOfRange { .. })));

        let work = log.checkpoint();
        work.sync().expect("a sync");
        assert!(bed.files().len() >= before, "files stay until the checkpoint is durable");
        assert_eq!(log.delete_detached(work.mark()).expect("a deletion"), 2);
        // On the simulated disk, slices are copies, so they pin nothing.
        assert!(bed.sim.is_some() || log.pinned_bytes() > 0);
        assert_slices(&read, &expected);
        drop(read);
        assert_eq!((log.pinned_bytes(), log.detached_bytes()), (0, 0));
        assert_same(&bed.open(&work.manifest).expect("an open"), &model);
    });
}

#[test]
fn a_scrub_ends_when_its_segment_is_removed() {
    on_both_disks(|bed| {
        let log = Arc::new(bed.create(Offset(0)));
        fill(&log, &mut Model::new(Offset(0)), &mut Rng::new(1), 30);
        let mut scrub = log.scrub(Offset(0)).expect("a segment");
        assert!(!scrub.step(1).expect("a step").is_done);

        assert_eq!(log.detach_before(scrub.next()).expect("a detach"), 1);

        let step = scrub.step(1).expect("a step");
        assert_eq!((step.bytes, step.is_done, step.is_damaged), (0, true, false));
    });
}

#[test]
fn a_segment_detached_after_the_capture_is_not_deleted_by_that_checkpoint() {
    let bed = Bed::sim(1);
    let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
    fill(&log, &mut model, &mut Rng::new(1), 30);
    let work = log.checkpoint();
    log.detach_before(log.segments()[2].base).expect("a detach");
    work.sync().expect("a sync");
    assert_eq!(log.delete_detached(work.mark()).expect("nothing due"), 0);
    // A crash at this point would reopen the log with this manifest, which still lists the segments.
    assert_same(&bed.open(&work.manifest).expect("an open"), &model);
}

#[test]
fn a_log_whose_segments_were_all_removed_continues_at_its_end() {
    on_both_disks(|bed| {
        let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
        fill(&log, &mut model, &mut Rng::new(1), 20);
        let last = log.last_entry();
        log.detach_before(model.next_offset).expect("a detach");
        model.batches.clear();
        assert_same(&log, &model);
        assert_eq!(log.last_entry(), last);
        let work = log.checkpoint();
        work.sync().expect("a sync");
        log.delete_detached(work.mark()).expect("a deletion");
        assert_eq!(bed.files(), [] as [std::path::PathBuf; 0]);
        let log = bed.open(&work.manifest).expect("an open");
        assert_eq!(log.last_entry(), last);
        fill(&log, &mut model, &mut Rng::new(2), 20);
        assert_same(&log, &model);
    });
}

#[test]
fn a_reset_log_starts_at_its_new_offset() {
    on_both_disks(|bed| {
        let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
        fill(&log, &mut model, &mut Rng::new(1), 20);
        log.reset(Offset(5000)).expect("a jump");
        let (mut model, old) = (Model::new(Offset(5000)), model);
        model.next_index = old.next_index;
        model.term = old.term;
        assert_same(&log, &model);
        fill(&log, &mut model, &mut Rng::new(2), 20);
        assert_same(&log, &model);
        let work = log.checkpoint();
        work.sync().expect("a sync");
        log.delete_detached(work.mark()).expect("a deletion");
        assert_same(&bed.open(&work.manifest).expect("an open"), &model);
    });
}

#[test]
fn reservations_survive_when_retention_removes_the_active_segment() {
    let bed = Bed::sim(1);
    let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
    append(&log, &model.make(&[1], 100, Compression::None)).expect("an append");
    log.reserve(100_000).expect("a reservation");
    assert_eq!(log.detach_before(model.next_offset).expect("a detach"), 1);
    model.batches.clear();
    bed.sim.as_ref().expect("simulated").set_capacity(Some(0));
    append(&log, &model.make(&[1], 90_000, Compression::None)).expect("what was reserved");
    assert_same(&log, &model);
}

#[test]
fn a_failed_sync_poisons_all_later_ones() {
    let bed = Bed::sim(1);
    let sim = bed.sim.clone().expect("a simulated disk");
    let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
    fill(&log, &mut model, &mut Rng::new(1), 3);
    sim.fail_sync(1);
    assert!(matches!(log.checkpoint().sync(), Err(SegmentError::Io { .. })));
    assert!(matches!(log.checkpoint().sync(), Err(SegmentError::Poisoned { .. })));
}

#[test]
fn a_checkpoint_syncs_only_what_changed() {
    let bed = Bed::sim(1);
    let sim = bed.sim.clone().expect("a simulated disk");
    let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
    // Uncompressed, so that no library's version decides how full the last segment is.
    for _ in 0..30 {
        append(&log, &model.make(&[1], 100, Compression::None)).expect("an append");
    }
    checkpoint(&log);
    let (before, segments) = (sim.op_count(), log.segments().len());
    checkpoint(&log);
    assert_eq!(sim.op_count(), before, "nothing changed");
    append(&log, &model.make(&[1], 1, Compression::None)).expect("an append");
    assert_eq!(log.segments().len(), segments, "the batch fits into the last segment");
    let before = sim.op_count();
    checkpoint(&log);
    // Seven operations are enough to sync the log file and, if an index entry was added, both index files.
    assert!(sim.op_count() - before <= 7, "{} operations", sim.op_count() - before);
}
