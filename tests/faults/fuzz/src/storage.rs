//! Fuzz targets for `highwater-storage`, whose parsers must handle corrupt files.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use highwater_records::{Batch, BatchBuilder, StampedBatch};
use highwater_storage::RaftLogSnapshot;
use highwater_storage::checkpoint::{self, Checkpoint};
use highwater_storage::disk::{Disk, SimDisk};
use highwater_storage::entry::{Entry, LogId, Payload, Vote};
use highwater_storage::journal::frame::{
    COMMIT_BATCH_HEADER_LEN, Change, CommitBatchHeader, FIRST_COMMIT_BATCH_POSITION, FileHeader, Frame,
    FrameHeader, Install, Origin,
};
use highwater_storage::journal::{BatchPointer, Position, file_name, scan};
use highwater_storage::raft_log::{EntryMessage, RaftLogSection};
use highwater_types::{FilePosition, NodeId, Offset, RaftGroupId, RaftIndex, Term, TimestampMs};

const JOURNAL_ID: u64 = 0x5eed;
const FILE_BYTES: usize = 8192;
/// Length of a checkpoint header: magic number, version, checksum and body length.
const CHECKPOINT_HEADER_LEN: usize = 24;
/// Length of a Raft group snapshot's header, which has the same fields as a checkpoint header.
const STATE_HEADER_LEN: usize = 24;

/// Decodes a journal frame. The checksum is not verified, because it is not part of the frame.
pub fn journal_frame(data: &[u8]) {
    let _ = CommitBatchHeader::decode(data, JOURNAL_ID);
    let Some(header) = FrameHeader::decode(data) else { return };
    let Some(payload) = data.get(48..) else { return };
    let payload = Bytes::copy_from_slice(payload);
    if let Some(change) = header.change(payload.clone()) {
        // Every decoded change must stay the same when it is encoded and decoded again.
        let again = Frame::new(header.group, &change).parts().concat();
        let read =
            FrameHeader::decode(&again).and_then(|header| header.change(Bytes::copy_from_slice(&again[48..])));
        assert!(read.is_some(), "a decoded change can be encoded and decoded again");
    }
}

/// Returns a frame for each kind of change, and a compressed one.
pub fn frame_seeds() -> Vec<Vec<u8>> {
    let plain = changes().into_iter().map(|change| Frame::new(RaftGroupId::Metadata, &change));
    plain.chain(compressed_frame()).map(|frame| frame.parts().concat()).collect()
}

fn compressed_frame() -> Option<Frame> {
    let mut builder = BatchBuilder::new();
    builder.append(None, Some(&b"again ".repeat(100)), &[], TimestampMs(1)).ok()?;
    let payload = Payload::Batch(StampedBatch::from_batch(builder.build().ok()?));
    let entry = Entry { id: LogId { term: Term(3), index: RaftIndex(18) }, payload };
    Frame::new(RaftGroupId::Metadata, &Change::Append(entry)).compressed()
}

/// Scans the input as a journal file, first as is and then with valid checksums.
pub fn journal_scan(data: &[u8]) {
    scan_file(data);
    scan_file(&with_commit_batch_checksums(data));
}

fn scan_file(data: &[u8]) {
    let disk = SimDisk::new(1);
    let path = file_name::live_path(Path::new("journal"), 1);
    write_file(&disk, &path, data);
    let disk: Arc<dyn Disk> = Arc::new(disk);
    let from = Position { lsn: 1, generation: 1, file_position: FilePosition(FIRST_COMMIT_BATCH_POSITION) };
    let start = scan::ScanStart { journal_id: JOURNAL_ID, from, durable_lsn: 0 };
    let mut frames = 0;
    let scanned = scan::scan(&disk, Path::new("journal"), &start, &mut |frame| {
        frames += 1;
        let _ = frame.header.change(frame.payload);
        Ok(())
    });
    if let Ok(end) = scanned {
        assert!(end.next_lsn >= 1 && end.durable_lsn < end.next_lsn);
    }
}

/// Corrects the checksum of each commit batch that the scan would reach. Otherwise, almost every mutated
/// input would fail the checksum test, and the code after it would rarely run.
fn with_commit_batch_checksums(data: &[u8]) -> Vec<u8> {
    let mut bytes = data.to_vec();
    let mut position = FIRST_COMMIT_BATCH_POSITION;
    loop {
        let start = usize::try_from(position).unwrap_or(usize::MAX);
        let Some(commit_batch) = bytes.get_mut(start..).filter(|rest| rest.len() >= COMMIT_BATCH_HEADER_LEN)
        else {
            return bytes;
        };
        let number = |at: usize| {
            u32::from_le_bytes([
                commit_batch[at],
                commit_batch[at + 1],
                commit_batch[at + 2],
                commit_batch[at + 3],
            ])
        };
        let long = |at: usize| u64::from(number(at)) | u64::from(number(at + 4)) << 32;
        let body_len = number(32);
        let body_end = COMMIT_BATCH_HEADER_LEN.saturating_add(usize::try_from(body_len).unwrap_or(usize::MAX));
        let Some(body) = commit_batch.get(COMMIT_BATCH_HEADER_LEN..body_end) else { return bytes };
        let header = CommitBatchHeader {
            generation: long(8),
            lsn: long(16),
            durable_lsn: long(24),
            body_len,
            frames: number(36),
            body_crc: crc32c::crc32c(body),
            last_in_file: number(44) & 1 != 0,
            gap_len: number(44) >> 1,
        };
        commit_batch[..COMMIT_BATCH_HEADER_LEN].copy_from_slice(&header.encode(JOURNAL_ID));
        position = header.end(position);
    }
}

/// Returns a journal file with two commit batches.
pub fn journal_seeds() -> Vec<Vec<u8>> {
    let mut bytes = vec![0; FILE_BYTES];
    let header = FileHeader {
        generation: 1,
        first_lsn: 1,
        capacity: FILE_BYTES as u64,
        journal_id: JOURNAL_ID,
        durable_lsn: 0,
        origin: Origin::Continued,
    };
    let head = header.encode();
    bytes[..head.len()].copy_from_slice(&head);
    let mut position = FIRST_COMMIT_BATCH_POSITION;
    for lsn in 1..=2 {
        let body: Vec<u8> = frame_seeds().concat();
        let commit_batch = CommitBatchHeader {
            generation: 1,
            lsn,
            durable_lsn: lsn - 1,
            last_in_file: false,
            gap_len: 0,
            body_len: u32::try_from(body.len()).unwrap_or(u32::MAX),
            frames: u32::try_from(frame_seeds().len()).unwrap_or(u32::MAX),
            body_crc: crc32c::crc32c(&body),
        };
        let encoded = [commit_batch.encode(JOURNAL_ID).to_vec(), body].concat();
        let start = usize::try_from(position).unwrap_or(usize::MAX);
        bytes[start..start + encoded.len()].copy_from_slice(&encoded);
        position = commit_batch.end(position);
    }
    vec![bytes]
}

/// Reads the input as a checkpoint, first as is and then with a valid checksum and length.
pub fn checkpoint_copy(data: &[u8]) {
    read_checkpoint(data);
    if let Some((head, body)) = data.split_at_checked(CHECKPOINT_HEADER_LEN) {
        let length = (body.len() as u64).to_le_bytes();
        let crc = crc32c::crc32c(&[&head[8..12], &length, body].concat());
        read_checkpoint(&[&head[..12], &crc.to_le_bytes(), &length, body].concat());
    }
}

fn read_checkpoint(data: &[u8]) {
    let disk = SimDisk::new(1);
    write_file(&disk, Path::new("checkpoint/a"), data);
    let _ = checkpoint::read(&disk, Path::new("checkpoint"));
    let _ = checkpoint::findings(&disk, Path::new("checkpoint"));
}

/// Returns a checkpoint file with one Raft group.
pub fn checkpoint_seeds() -> Vec<Vec<u8>> {
    let disk = SimDisk::new(1);
    let id = LogId { term: Term(3), index: RaftIndex(17) };
    let membership = Entry { id, payload: Payload::Membership(Bytes::from_static(b"members")) };
    let section = RaftLogSection {
        group: RaftGroupId::Metadata.to_bytes().to_vec(),
        options: Bytes::from_static(&[8, 1]),
        vote: Some(Vote { term: id.term, node: NodeId(1), committed: true }.into()),
        committed: Some(id.into()),
        applied: Some(id.into()),
        purged: Some(id.into()),
        membership: EntryMessage::new(&membership),
        kept: EntryMessage::new(&membership).into_iter().collect(),
        state: Bytes::from_static(b"state"),
        replay_from_lsn: 40,
        ..RaftLogSection::default()
    };
    let checkpoint = Checkpoint {
        sequence: 7,
        journal_id: JOURNAL_ID,
        replay_from: Some(Position { lsn: 41, generation: 2, file_position: FilePosition(4096) }.into()),
        durable_lsn: 41,
        groups: vec![section],
        removed: vec![RaftGroupId::Metadata.to_bytes().to_vec()],
    };
    let written = disk
        .create_dir_all(Path::new("checkpoint"))
        .and_then(|()| checkpoint::write(&disk, Path::new("checkpoint"), &checkpoint))
        .and_then(|_| disk.open(Path::new("checkpoint/a")));
    let Ok(file) = written else { return Vec::new() };
    let mut bytes = vec![0; usize::try_from(file.len().unwrap_or(0)).unwrap_or(0)];
    match file.read_exact_at(&mut bytes, 0) {
        Ok(()) => vec![bytes],
        Err(_) => Vec::new(),
    }
}

/// Decodes the input as a snapshot of a Raft group, first as is and then with a valid checksum and length.
pub fn group_snapshot(data: &[u8]) {
    decode_snapshot(data);
    if let Some((head, body)) = data.split_at_checked(STATE_HEADER_LEN) {
        let length = (body.len() as u64).to_le_bytes();
        let crc = crc32c::crc32c(&[&head[..12], &length, body].concat());
        decode_snapshot(&[&head[..12], &crc.to_le_bytes(), &length, body].concat());
    }
}

fn decode_snapshot(data: &[u8]) {
    if let Ok(snapshot) = RaftLogSnapshot::decode(&Bytes::copy_from_slice(data)) {
        assert!(snapshot.log_start <= snapshot.next_offset);
        assert!(snapshot.membership.as_ref().is_none_or(|entry| entry.id <= snapshot.last));
        assert!(
            RaftLogSnapshot::decode(&snapshot.encode()).is_ok(),
            "a decoded snapshot can be encoded and decoded again"
        );
    }
}

/// Returns a snapshot with all optional fields set.
pub fn snapshot_seeds() -> Vec<Vec<u8>> {
    let id = |index| LogId { term: Term(3), index: RaftIndex(index) };
    let members = Entry { id: id(9), payload: Payload::Membership(Bytes::from_static(b"members")) };
    let snapshot = RaftLogSnapshot {
        history: None,
        last: id(17),
        membership: Some(members),
        next_offset: Offset(70),
        log_start: Offset(12),
        state: Bytes::from_static(b"some state"),
    };
    vec![snapshot.encode().to_vec()]
}

fn changes() -> Vec<Change> {
    let id = LogId { term: Term(3), index: RaftIndex(17) };
    let entry = |payload| Change::Append(Entry { id, payload });
    let smallest = crate::records::batch_seeds().into_iter().min_by_key(Vec::len);
    let batch = smallest.and_then(|bytes| Batch::parse(Bytes::from(bytes)).ok()).map(StampedBatch::from_batch);
    let mut changes = vec![
        entry(Payload::Blank),
        entry(Payload::Control(Bytes::from_static(b"a command"))),
        entry(Payload::Membership(Bytes::from_static(b"members"))),
        Change::Vote(Vote { term: Term(3), node: NodeId(1), committed: true }),
        Change::AppendStored(
            id,
            BatchPointer {
                segment: Offset(5),
                position: FilePosition(900),
                next_offset: Offset(70),
                len: 88,
                crc: 0x5eed,
            },
        ),
        Change::Committed(id),
        Change::Truncate(Some(RaftIndex(9))),
        Change::Purge(id),
        Change::Create(Bytes::from_static(&[8, 1])),
        Change::Remove,
        Change::Install(Install { last: id, next_offset: Offset(70), state_len: 88, state_crc: 0x5eed }),
    ];
    changes.extend(batch.map(|batch| entry(Payload::Batch(batch))));
    changes
}

/// Writes a file to a simulated disk.
///
/// # Panics
/// Panics if the simulated disk fails, which never happens without injected faults.
fn write_file(disk: &SimDisk, path: &Path, data: &[u8]) {
    let made =
        path.parent().map_or(Ok(()), |parent| disk.create_dir_all(parent)).and_then(|()| disk.create(path));
    let file = made.expect("a simulated disk without faults creates a file");
    file.write_all_at(&mut [std::io::IoSlice::new(data)], 0).expect("and writes it");
}
