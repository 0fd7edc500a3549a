//! Tests entries rejected by a log, entries synced despite `durability=memory`, and a journal frame of an
//! unknown kind.

use bytes::Bytes;
use highwater_storage::disk::SimDisk;
use highwater_storage::journal::frame::{
    COMMIT_BATCH_HEADER_LEN, CommitBatchHeader, FILE_HEADER_LEN, FIRST_COMMIT_BATCH_POSITION, FileHeader,
};
use highwater_storage::{Durability, LogError, NewPayload, Payload};
use highwater_types::{LeaderEpoch, Offset, RaftIndex};

use crate::support::*;

#[tokio::test]
async fn a_stamped_batch_with_a_wrong_offset_or_epoch_is_refused_and_nothing_is_appended() {
    let (disk, random) = (SimDisk::new(1), Seeded::new(1));
    let store = open(disk.for_process(), &random).unwrap();
    let log = store.create_group(partition(1), group_options(Durability::Fsync, 16 << 10)).unwrap();
    append(&log, vec![new_entry(1, 0, NewPayload::Proposed(batch(&random, 300)))]).await.unwrap();
    let (bounds, end) = (log.bounds(), log.watermarks().log_end());
    let stamped = |offset, epoch| {
        NewPayload::Ready(Payload::Batch(batch(&random, 300).stamp(Offset(offset), LeaderEpoch(epoch))))
    };
    for (offset, epoch) in [(end.0 + 1, 1), (0, 1), (end.0, 0), (end.0, 2)] {
        // The blank entry in the same call must not be appended either.
        let entries =
            [new_entry(1, 1, NewPayload::Ready(Payload::Blank)), new_entry(1, 2, stamped(offset, epoch))];
        let refused = log.append(entries, |_| panic!("a refused append must not complete")).unwrap_err();
        assert!(matches!(refused, LogError::NotContiguous { .. }), "offset {offset}, epoch {epoch}: {refused}");
        assert_eq!((log.bounds(), log.watermarks().log_end()), (bounds, end));
    }
    append(&log, vec![new_entry(1, 1, stamped(end.0, 1))]).await.unwrap();
    disk.kill();
    let found = look(&open(disk.for_process(), &random).unwrap().group(partition(1)).unwrap());
    assert_eq!((found.last, found.entries.len()), (Some(id(1, 1)), 2));
}

#[tokio::test]
async fn memberships_commands_and_blank_entries_survive_a_power_cut_also_where_batches_are_not_synced() {
    let bytes = Bytes::from_static(b"8 bytes.");
    for payload in [Payload::Membership(bytes.clone()), Payload::Control(bytes), Payload::Blank] {
        for seed in 0..30 {
            let (disk, random) = (SimDisk::new(seed), Seeded::new(seed));
            let store = open(disk.for_process(), &random).unwrap();
            let log = store.create_group(partition(1), group_options(Durability::Memory, 16 << 10)).unwrap();
            save_vote(&log, 1).await.unwrap();
            append(&log, vec![new_entry(1, 0, NewPayload::Proposed(batch(&random, 300)))]).await.unwrap();
            append(&log, vec![new_entry(1, 1, NewPayload::Ready(payload.clone()))]).await.unwrap();
            disk.crash();
            let log = open(disk.for_process(), &random).unwrap().group(partition(1)).unwrap();
            assert_eq!(log.bounds().1, Some(id(1, 1)), "seed {seed}, {payload:?}");
            assert_eq!(log.entry(id(1, 1).index).unwrap().payload, payload, "seed {seed}");
        }
    }
}

#[tokio::test]
async fn applied_entries_are_read_in_order_whatever_they_are_and_up_to_the_limit_in_bytes() {
    const ENTRIES: u64 = 60;
    let (disk, random) = (SimDisk::new(3), Seeded::new(3));
    let store = open(disk.for_process(), &random).unwrap();
    // A segment has room for about ten of the batches.
    let log = store.create_group(partition(1), group_options(Durability::Fsync, 4 << 10)).unwrap();
    log.install(Box::new(Chain::default())).unwrap();
    let payload = |index: u64| match index % 7 {
        3 => NewPayload::Ready(Payload::Control(Bytes::from_static(b"note"))),
        4 => NewPayload::Ready(Payload::Blank),
        _ => NewPayload::Proposed(batch(&random, 300)),
    };
    append(&log, (0..ENTRIES).map(|index| new_entry(1, index, payload(index))).collect()).await.unwrap();
    let read = |start: u64, bytes_max| {
        let entries = log.entries(RaftIndex(start), RaftIndex(ENTRIES), bytes_max).unwrap();
        let sizes: Vec<usize> = entries.iter().map(|entry| entry.payload.size_bytes()).collect();
        (entries.iter().map(|entry| (entry.id, payload_bytes(&entry.payload))).collect::<Vec<_>>(), sizes)
    };
    let (all, sizes) = read(0, usize::MAX);
    apply_to(&log, ENTRIES - 10).unwrap();
    for start in 0..ENTRIES {
        for bytes_max in [0, 1000, 5000, usize::MAX] {
            let rest = &sizes[start as usize..];
            let fitting =
                (1..=rest.len()).take_while(|count| rest[..*count].iter().sum::<usize>() <= bytes_max);
            let expected = &all[start as usize..][..fitting.count().max(1)];
            assert_eq!(read(start, bytes_max).0, expected, "from {start}, {bytes_max} bytes");
        }
    }
}

#[tokio::test]
async fn a_newest_frame_that_nobody_understands_quarantines_its_group_over_restarts_and_no_other() {
    let (disk, random) = (SimDisk::new(2), Seeded::new(2));
    let store = open(disk.for_process(), &random).unwrap();
    let logs = [1, 2].map(|number| {
        store.create_group(partition(number), group_options(Durability::Fsync, 16 << 10)).unwrap()
    });
    for log in &logs {
        save_vote(log, 1).await.unwrap();
        append(log, vec![new_entry(1, 0, NewPayload::Proposed(batch(&random, 300)))]).await.unwrap();
    }
    save_vote(&logs[1], 2).await.unwrap();
    let whole = look(&logs[0]);
    disk.kill();
    drop((store, logs));
    change_last_frame_to_unknown_kind(&disk);
    for start in 0..2 {
        let store = open(disk.for_process(), &random).unwrap();
        assert_eq!(store.quarantine(), None);
        let (other, log) = (store.group(partition(1)).unwrap(), store.group(partition(2)).unwrap());
        let reason = log.quarantine().unwrap_or_default();
        assert!(reason.contains("cannot be decoded"), "start {start}: {reason:?}, vote {:?}", log.vote());
        assert_eq!(look(&other), whole, "start {start}");
        disk.kill();
    }
}

/// Changes the kind of the last journal frame to an unknown one, and corrects the checksums. The frame must
/// be the only one in its commit batch.
fn change_last_frame_to_unknown_kind(disk: &SimDisk) {
    /// Byte position of the frame kind in a frame header.
    const KIND_POSITION: usize = 4;
    let journal = disk.files().into_iter().rfind(|name| name.ends_with(".journal")).unwrap();
    let bytes = disk.read_cached(&journal).unwrap();
    let file = FileHeader::decode(bytes.first_chunk::<FILE_HEADER_LEN>().unwrap()).unwrap();
    let mut newest = None;
    let mut position = FIRST_COMMIT_BATCH_POSITION;
    while let Some(header) = CommitBatchHeader::decode(&bytes[position as usize..], file.journal_id) {
        if header.frames > 0 {
            newest = Some((position, header));
        }
        position = header.end(position);
    }
    let (position, header) = newest.unwrap();
    assert_eq!(header.frames, 1);
    let start = position as usize + COMMIT_BATCH_HEADER_LEN;
    let mut body = bytes[start..start + header.body_len as usize].to_vec();
    body[KIND_POSITION] = 200;
    let header = CommitBatchHeader { body_crc: crc32c::crc32c(&body), ..header };
    let commit_batch = [&header.encode(file.journal_id)[..], &body].concat();
    disk.overwrite(&journal, position, &commit_batch).unwrap();
}
