//! Tests what a log tells the page cache to free, and to read ahead.

use highwater_records::Compression;
use highwater_storage::segment::SegmentedLog;
use highwater_types::limits::UNREAD_CACHE_BYTES_MAX;
use highwater_types::{Offset, TimestampMs};

use crate::segments::support::{Bed, Model, ModelBatch};

const MIB: u64 = 1 << 20;

fn bed() -> Bed {
    let mut bed = Bed::sim(1);
    bed.options.segment_bytes = 128 * MIB;
    bed
}

fn append(log: &SegmentedLog, model: &mut Model, bytes: u64) {
    for _ in 0..bytes / (MIB / 2) {
        let ModelBatch { batch, index, term, .. } = model.make(&[0], 512 << 10, Compression::None);
        log.append(&batch, index, term, TimestampMs(0)).expect("an append");
        model.batches.clear();
    }
}

#[test]
fn the_oldest_pages_leave_the_cache_until_somebody_reads() {
    let bed = bed();
    let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
    let mut uncached_after = |bytes| {
        append(&log, &mut model, bytes);
        bed.sim.as_ref().expect("a simulated disk").uncached_bytes()
    };
    assert_eq!(uncached_after(UNREAD_CACHE_BYTES_MAX), 0, "a new leader needs the newest records");
    let uncached = uncached_after(16 * MIB);
    assert!((8 * MIB..=16 * MIB).contains(&uncached), "{uncached}");
    log.read(Offset(0), log.next_offset(), 1).expect("a read");
    assert_eq!(uncached_after(8 * MIB), uncached);
    log.expect_readers(false);
    assert!(uncached_after(8 * MIB) >= uncached + 6 * MIB);
}

#[test]
fn only_a_large_read_is_followed_by_a_read_ahead_and_that_ends_with_the_records() {
    let bed = bed();
    let (log, mut model) = (bed.create(Offset(0)), Model::new(Offset(0)));
    let ModelBatch { batch, index, term, .. } = model.make(&[0], 100, Compression::None);
    log.append(&batch, index, term, TimestampMs(0)).expect("an append");
    append(&log, &mut model, 2 * MIB);
    let read = |from| {
        let bytes = log.read(Offset(from), log.next_offset(), 1).expect("a read").bytes as u64;
        (bytes, bed.sim.as_ref().expect("a simulated disk").last_read_ahead())
    };
    let (small, ahead) = read(0);
    assert_eq!(ahead, None);
    let (large, ahead) = read(1);
    assert_eq!(ahead, Some(small + large..small + 3 * large));
    assert_eq!(read(3).1, Some(small + 3 * large..small + 4 * large));
}
