//! Tests the reads of single batches that a worker makes without waiting for the disk.

use std::io::IoSlice;

use highwater_records::Compression;
use highwater_storage::segment::SegmentedLog;
use highwater_types::Offset;

use crate::segments::support::{Bed, Model, Rng, append, checkpoint, fill};

/// Returns one segment whose older index entries are only in its files, which a first read has opened.
fn long_segment() -> (Bed, SegmentedLog, Model) {
    let mut bed = Bed::sim(1);
    (bed.options.segment_bytes, bed.options.index_interval_bytes) = (1 << 30, 300);
    let (log, mut model) = (bed.create(Offset(7)), Model::new(Offset(7)));
    fill(&log, &mut model, &mut Rng::new(3), 2500);
    checkpoint(&log);
    assert!(log.try_read_one(Offset(100), model.next_offset).is_none(), "a worker opens no index file");
    log.read(Offset(100), model.next_offset, 1).expect("a read");
    (bed, log, model)
}

/// Returns at how many offsets a worker gets its batch. Panics if it gets anything else.
fn served(log: &SegmentedLog, model: &Model) -> i64 {
    let is_served = |offset: &i64| {
        let read = log.try_read_one(Offset(*offset), model.next_offset);
        read.inspect(|read| assert_eq!(read.slices, model.read(Offset(*offset), model.next_offset, 1)))
            .is_some()
    };
    (7..model.next_offset.0).filter(is_served).count() as i64
}

#[test]
fn a_worker_reads_each_small_batch_of_an_open_segment() {
    let (_bed, log, mut model) = long_segment();
    assert_eq!(served(&log, &model), model.next_offset.0 - 7);
    assert!(log.try_read_one(Offset(100), Offset(100)).is_none(), "the batch does not end in time");
    let large = model.make(&[1], 100_000, Compression::None);
    append(&log, &large).expect("an append");
    assert!(log.try_read_one(large.batch.base_offset(), model.next_offset).is_none());
}

#[test]
fn a_worker_leaves_damaged_batches_and_index_entries_to_a_thread() {
    for (extension, positions) in [(".log", [0, 90, 5000]), (".index", [1600, 1604, 4108])] {
        for position in positions {
            let (bed, log, model) = long_segment();
            let path = bed.files().into_iter().find(|file| file.to_string_lossy().ends_with(extension));
            let (file, mut byte) = (bed.disk.open(&path.expect("it exists")).expect("an open"), [0]);
            file.read_exact_at(&mut byte, position).expect("a read");
            file.write_all_at(&mut [IoSlice::new(&[byte[0] ^ 1])], position).expect("a write");
            assert!((1..model.next_offset.0 - 7).contains(&served(&log, &model)), "{extension} at {position}");
        }
    }
}
