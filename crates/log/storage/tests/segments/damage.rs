//! Tests corrupt segment files: flips a bit in every byte of every file, and truncates every file to every
//! possible length. Corruption must be detected or harmless, and reads must never return wrong data.

use std::io::IoSlice;
use std::path::Path;

use highwater_records::{Batch, BatchHeader, Compression, split_batches};
use highwater_storage::disk::SimDisk;
use highwater_storage::segment::{
    Damage, SegmentBatches, SegmentError, SegmentManifest, SegmentRecord, SegmentedLog, verify_partition,
};
use highwater_types::{Offset, TimestampMs};

use crate::segments::support::{
    Bed, DIR, Model, Rng, append, assert_same, assert_same_in_order, checkpoint, concat, fill,
};

fn sealed_and_active() -> (Bed, SimDisk, Model, SegmentManifest) {
    let mut bed = Bed::sim(1);
    bed.options.segment_bytes = 600;
    bed.options.index_interval_bytes = 100;
    let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
    fill(&log, &mut model, &mut Rng::new(12), 14);
    assert!(log.segments().len() >= 2);
    let manifest = checkpoint(&log);
    let sim = bed.sim.clone().expect("a simulated disk");
    (bed, sim, model, manifest)
}

/// Checks that every read returns correct data or reports corruption. Returns whether any read reported
/// corruption.
fn right_or_refused(log: &SegmentedLog, model: &Model) -> bool {
    let mut refused = false;
    let mut damage = |error: SegmentError| {
        assert!(error.is_damage(), "{error}");
        refused = true;
    };
    let end = model.next_offset;
    for batch in &model.batches {
        let from = batch.batch.last_offset();
        match log.read(from, end, 250) {
            Ok(read) => {
                let (read, due) = (concat(&read.slices), concat(&model.read(from, end, 250)));
                // A read from a segment marked corrupt returns only the batches before the corruption.
                if !due.starts_with(&read) || read.is_empty() {
                    assert_damage_shows(&read, &due);
                }
            }
            Err(error) => damage(error),
        }
        match log.batch_at_index(batch.index) {
            Ok(found) => {
                let (found, term) = found.expect("a batch");
                assert_eq!((found.to_bytes(), term), (batch.bytes(), batch.term));
            }
            Err(error) => damage(error),
        }
    }
    for time in (0..1000).step_by(83) {
        match log.offset_for_time(TimestampMs(time), Offset(0), end) {
            Ok(found) => assert_eq!(found, model.offset_for_time(time, Offset(0), end)),
            Err(error) => damage(error),
        }
    }
    refused
}

/// Checks that batch boundaries and offsets are still correct, and that each corrupt batch fails checksum
/// verification.
fn assert_damage_shows(read: &bytes::Bytes, due: &bytes::Bytes) {
    assert_eq!(read.len(), due.len());
    let read: Vec<Batch> = split_batches(read.clone()).map(|batch| batch.expect("a frame")).collect();
    let due: Vec<Batch> = split_batches(due.clone()).map(|batch| batch.expect("a frame")).collect();
    assert_eq!(read.len(), due.len());
    for (read, due) in read.iter().zip(&due) {
        assert_eq!(read.base_offset(), due.base_offset());
        assert_eq!(read.next_offset(), due.next_offset());
        assert_eq!(read.partition_leader_epoch(), due.partition_leader_epoch());
        assert!(read == due || read.verify().is_err(), "a damaged batch passes its checksum");
    }
}

#[test]
fn every_flipped_byte_is_found_or_harmless() {
    let (bed, sim, model, manifest) = sealed_and_active();
    for file in bed.files() {
        let length = sim.read_cached(&file).expect("a file").len() as u64;
        for position in 0..length {
            let bit = (position % 8) as u8;
            sim.flip_bit(&file, position, bit).expect("a flip");
            let findings = verify_partition(&bed.disk, DIR.as_ref(), Some(&manifest));
            assert!(!findings.is_empty(), "{} byte {position}", file.display());
            assert!(findings.iter().all(|finding| finding.file == file), "{findings:?}");
            let log = bed.open(&manifest).expect("an open");
            let refused = right_or_refused(&log, &model);
            let is_index = !file.to_string_lossy().ends_with(".log");
            assert!(!(refused && is_index), "a damaged index refuses nothing: {}", file.display());
            sim.flip_bit(&file, position, bit).expect("a flip back");
        }
    }
    assert_same(&bed.open(&manifest).expect("an open"), &model);
}

#[test]
fn a_read_finds_the_damage_in_everything_that_it_would_return() {
    let (bed, sim, model, manifest) = sealed_and_active();
    let logs: Vec<_> =
        bed.files().into_iter().filter(|file| file.to_string_lossy().ends_with(".log")).collect();
    // The checksum covers this byte, which belongs to the first record of the second segment.
    sim.flip_bit(&logs[1], BatchHeader::LEN as u64, 3).expect("a flip");
    let end = model.next_offset;

    let log = bed.open(&manifest).expect("an open");
    let damaged = log.segments()[1].base;
    let read = log.read(Offset(0), end, usize::MAX).expect("the first segment is intact");
    assert_eq!(concat(&read.slices), concat(&model.read(Offset(0), damaged, usize::MAX)));

    // A read returns its first batch even if it is larger than the limit.
    let log = bed.open(&manifest).expect("an open");
    assert!(log.read(damaged, end, 1).expect_err("its first batch is damaged").is_damage());
}

#[test]
fn every_cut_length_is_found_or_harmless() {
    let (bed, sim, model, manifest) = sealed_and_active();
    for file in bed.files() {
        let whole = sim.read_cached(&file).expect("a file");
        for length in 0..whole.len() {
            sim.truncate(&file, length as u64).expect("a cut");
            let findings = verify_partition(&bed.disk, DIR.as_ref(), Some(&manifest));
            let log = bed.open(&manifest).expect("an open");
            if file.to_string_lossy().ends_with(".log") {
                assert!(!findings.is_empty(), "{} cut to {length}", file.display());
                let damaged = log.damaged();
                assert_eq!(damaged.len(), 1, "{damaged:?}");
                assert_eq!(damaged[0].file, file);
                assert!(matches!(damaged[0].damage, Damage::TooShort { .. }), "{damaged:?}");
            } else {
                assert_eq!(findings.len(), 1, "{findings:?}");
                assert_eq!(findings[0].damage, Damage::Index);
                assert!(!right_or_refused(&log, &model));
                // The next checkpoint completes the index.
                checkpoint(&log);
                assert_eq!(sim.read_cached(&file).expect("a file"), whole, "cut to {length}");
            }
            sim.overwrite(&file, 0, &whole).expect("the file as it was");
        }
    }
}

#[test]
fn a_missing_log_file_is_reported_and_a_missing_index_is_rebuilt() {
    let (bed, _, model, manifest) = sealed_and_active();
    for file in bed.files() {
        let aside = Path::new("aside");
        bed.disk.rename(&file, aside).expect("a rename");
        let log = bed.open(&manifest).expect("an open");
        if file.to_string_lossy().ends_with(".log") {
            let damaged = log.damaged();
            assert_eq!(damaged.len(), 1, "{damaged:?}");
            assert_eq!((&damaged[0].file, &damaged[0].damage), (&file, &Damage::Missing));
            let findings = verify_partition(&bed.disk, DIR.as_ref(), Some(&manifest));
            assert_eq!(findings.len(), 1, "{findings:?}");
        } else {
            assert!(!right_or_refused(&log, &model));
            checkpoint(&log);
            assert!(bed.disk.exists(&file).expect("a lookup"));
        }
        bed.disk.rename(aside, &file).expect("the file as it was");
    }
}

/// Returns a log whose active segment is empty, and has lost its file.
fn without_file_of_empty_segment() -> (Bed, Model, SegmentManifest) {
    let (bed, _, model, manifest) = sealed_and_active();
    let log = bed.open(&manifest).expect("an open");
    // The reservation moves to a new segment.
    log.reserve(100).expect("a reservation");
    assert!(log.seal_active().expect("a roll"));
    let manifest = checkpoint(&log);
    let last = manifest.segments.last().expect("a segment");
    assert_eq!((last.size, last.sealed), (0, false));
    let file = Path::new(DIR).join(format!("{:020}.log", last.base_offset));
    bed.disk.remove_file(&file).expect("a removal");
    (bed, model, manifest)
}

#[test]
fn a_log_continues_without_the_file_of_an_empty_segment() {
    let (bed, mut model, manifest) = without_file_of_empty_segment();
    let log = bed.open(&manifest).expect("an open");
    fill(&log, &mut model, &mut Rng::new(1), 3);
    assert_same(&bed.open(&checkpoint(&log)).expect("an open after the appends"), &model);
    assert!(!log.is_damaged(), "no record was lost");
}

#[test]
fn retention_spares_the_segment_that_takes_the_place_of_a_lost_empty_one() {
    let (bed, mut model, manifest) = without_file_of_empty_segment();
    let log = bed.open(&manifest).expect("an open");
    log.detach_before(model.next_offset).expect("retention");
    model.batches.clear();
    fill(&log, &mut model, &mut Rng::new(1), 3);
    let work = log.checkpoint();
    work.sync().expect("a sync");
    log.delete_detached(work.mark()).expect("a deletion");
    assert_same(&bed.open(&work.manifest).expect("an open after retention"), &model);
}

#[test]
fn an_empty_sealed_segment_in_the_manifest_of_an_earlier_release_is_ignored() {
    for is_last in [false, true] {
        let (bed, _, mut model, mut manifest) = sealed_and_active();
        let place = manifest.segments.len() - usize::from(!is_last);
        let before = &mut manifest.segments[place - 1];
        before.sealed = true;
        let at = before.next_offset;
        let empty =
            SegmentRecord { base_offset: at, next_offset: at, sealed: true, ..SegmentRecord::default() };
        manifest.segments.insert(place, empty);
        let log = bed.open(&manifest).expect("an open");
        let findings = verify_partition(&bed.disk, DIR.as_ref(), Some(&manifest));
        assert!(findings.is_empty(), "{findings:?}");
        fill(&log, &mut model, &mut Rng::new(1), 3);
        assert_same(&bed.open(&checkpoint(&log)).expect("an open after the appends"), &model);
    }
}

#[test]
fn lookups_in_a_long_index_are_right_even_if_its_files_are_damaged_while_it_is_open() {
    let mut bed = Bed::sim(1);
    (bed.options.index_interval_bytes, bed.options.segment_bytes) = (1, 1 << 20);
    let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
    for time in 0..1200 {
        append(&log, &model.make(&[time], 3, Compression::None)).expect("an append");
        if time % 300 == 0 {
            checkpoint(&log);
        }
    }
    let check = |log: &SegmentedLog| {
        assert_same_in_order(log, &model);
        for time in (0..1200).rev().step_by(7) {
            let found = log.offset_for_time(TimestampMs(time), Offset(0), model.next_offset).expect("a lookup");
            assert_eq!(found, Some((Offset(time), TimestampMs(time))));
        }
    };
    check(&log);
    let reopened = bed.open(&checkpoint(&log)).expect("an open");
    check(&reopened);
    let index = Path::new(DIR).join("00000000000000000000.timeindex");
    bed.disk.open(&index).unwrap().write_all_at(&mut [IoSlice::new(&[0; 64])], 5000).unwrap();
    check(&reopened);
    bed.disk.remove_file(&index).unwrap();
    check(&reopened);
}

#[test]
fn the_index_of_another_segment_is_not_believed() {
    let (bed, sim, model, manifest) = sealed_and_active();
    let indexes: Vec<_> = bed.files();
    let of =
        |end: &str| -> Vec<_> { indexes.iter().filter(|file| file.to_string_lossy().ends_with(end)).collect() };
    for (from, to) in [(0, 1), (1, 0)] {
        for end in [".index", ".timeindex"] {
            let (from, to) = (of(end)[from], of(end)[to]);
            let bytes = sim.read_cached(from).expect("a file");
            sim.truncate(to, 0).expect("a cut");
            sim.overwrite(to, 0, &bytes).expect("another's bytes");
        }
        let log = bed.open(&manifest).expect("an open");
        assert!(!right_or_refused(&log, &model));
        assert_same(&log, &model);
    }
}

#[test]
fn a_manifest_that_contradicts_itself_is_refused() {
    let (bed, _, _, manifest) = sealed_and_active();
    let broken: [fn(&mut SegmentManifest); 8] = [
        |m| m.next_offset += 1,
        |m| m.segments[0].next_offset += 1,
        |m| m.segments[0].size = 0,
        |m| m.segments[0].sealed = false,
        |m| m.runs[0].batches = 0,
        |m| m.runs[0].position = 7,
        |m| m.last_index = Some(0),
        |m| m.runs.truncate(1),
    ];
    for (number, breaks) in broken.into_iter().enumerate() {
        let mut manifest = manifest.clone();
        breaks(&mut manifest);
        let error = bed.open(&manifest).err().unwrap_or_else(|| panic!("contradiction {number} was accepted"));
        assert!(error.is_damage(), "{error}");
        assert!(!verify_partition(&bed.disk, DIR.as_ref(), Some(&manifest)).is_empty());
    }
}

#[test]
fn batches_are_listed_one_by_one_up_to_the_damage() {
    let (bed, sim, model, _) = sealed_and_active();
    let file = bed.files().into_iter().find(|file| file.to_string_lossy().ends_with(".log")).expect("a log");
    let list = |bed: &Bed| SegmentBatches::open(&bed.disk, &file, None).expect("a file").collect::<Vec<_>>();
    let whole = list(&bed);
    for (batch, due) in whole.iter().zip(&model.batches) {
        let batch = batch.as_ref().expect("a batch");
        assert_eq!(batch.base_offset, due.batch.base_offset());
        assert_eq!(batch.size_in_bytes, due.batch.size_in_bytes());
        assert!(batch.checksum_is_right);
    }
    let second = model.batches[0].batch.size_in_bytes() as u64;
    sim.flip_bit(&file, second + 40, 3).expect("a flip in a body");
    let bodies = list(&bed);
    assert_eq!(bodies.len(), whole.len());
    assert!(!bodies[1].as_ref().expect("a frame").checksum_is_right);
    sim.flip_bit(&file, second + 3, 3).expect("a flip in a frame");
    let frames = list(&bed);
    assert_eq!(frames.len(), 2);
    let finding = frames[1].as_ref().expect_err("a finding");
    assert_eq!(finding.position.0, second);
}

#[test]
fn damage_across_the_end_of_a_segment_ends_at_the_next_intact_batch() {
    let mut bed = Bed::sim(1);
    bed.options.segment_bytes = 600;
    let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
    fill(&log, &mut model, &mut Rng::new(12), 14);
    let sim = bed.sim.clone().expect("a simulated disk");
    let files: Vec<String> = sim.files().into_iter().filter(|name| name.ends_with(".log")).collect();
    let batches = |file: &String| -> Vec<Batch> {
        split_batches(sim.read_cached(file).unwrap().into()).map_while(Result::ok).collect()
    };
    let (first, second) = (batches(&files[0]), batches(&files[1]));
    for (file, up_to) in [(&files[0], &first[..]), (&files[1], &second[..1])] {
        let end: usize = up_to.iter().map(Batch::size_in_bytes).sum();
        sim.flip_bit(file, end as u64 - 1, 0).unwrap();
    }
    assert_eq!(log.end_of_damage(first.last().unwrap().base_offset()), Some(second[0].next_offset()));
}
