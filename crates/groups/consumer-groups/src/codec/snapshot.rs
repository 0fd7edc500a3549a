//! Encodes and decodes snapshots. A snapshot consists of chunks. Together, they contain all records needed to
//! recreate the state.
//!
//! ```text
//! 0      4         8        12       16       20
//! +------+---------+--------+--------+--------+------------------------------+
//! | HWGS | version | crc32c | number | last   | protobuf Records             |
//! +------+---------+--------+--------+--------+------------------------------+
//!  magic   u32 LE    u32 LE   u32 LE   u32 LE   up to the end
//! ```
//!
//! The checksum covers all bytes that follow it. Chunks are numbered from 0. `last` is 1 for the last chunk and
//! 0 for all others. The decoder applies the records to an empty state and rejects contradictory ones.

use bytes::{BufMut, Bytes};
use highwater_types::limits::GROUPS_SNAPSHOT_CHUNK_BYTES;
use prost::Message;

use super::record::{read_record, write_record};
use super::{FORMAT_VERSION, Reader, wire};
use crate::error::GroupsError;
use crate::group::{Group, Member};
use crate::ids::GroupName;
use crate::record::{GroupChange, GroupRecord};
use crate::share::ShareGroup;
use crate::state::GroupsState;

const READER: Reader = Reader { what: "snapshot" };
const MAGIC: [u8; 4] = *b"HWGS";
const HEADER_BYTES: usize = 20;
const _: () = assert!(HEADER_BYTES == MAGIC.len() + 4 * size_of::<u32>());
/// Offset of the first byte covered by the checksum.
const CHECKED_FROM: usize = 12;

/// Lazily encodes the state as a series of chunks.
pub(crate) fn encode_snapshot(state: &GroupsState) -> impl Iterator<Item = Bytes> {
    let shares = state.share_groups().flat_map(|(name, group)| share_records(name, group));
    let mut records =
        state.groups().flat_map(|(name, group)| group_records(name, group)).chain(shares).peekable();
    let mut number = 0;
    let mut is_over = false;
    std::iter::from_fn(move || {
        if is_over {
            return None;
        }
        let mut piece = Vec::new();
        let mut bytes = 0;
        while let Some(record) = records.next_if(|_| bytes < GROUPS_SNAPSHOT_CHUNK_BYTES) {
            bytes += record.encoded_len();
            piece.push(record);
        }
        is_over = records.peek().is_none();
        number += 1;
        Some(encode_piece(number - 1, is_over, piece))
    })
}

fn encode_piece(number: u32, is_last: bool, records: Vec<wire::Record>) -> Bytes {
    let body = wire::Records { version: 0, records };
    let mut checked = Vec::with_capacity(HEADER_BYTES - CHECKED_FROM + body.encoded_len());
    checked.put_u32_le(number);
    checked.put_u32_le(u32::from(is_last));
    checked.extend_from_slice(&body.encode_to_vec());
    let mut out = Vec::with_capacity(CHECKED_FROM + checked.len());
    out.extend_from_slice(&MAGIC);
    out.put_u32_le(FORMAT_VERSION);
    out.put_u32_le(crc32c::crc32c(&checked));
    out.extend_from_slice(&checked);
    out.into()
}

/// Returns the records that recreate a group. Each record follows the records that it depends on.
fn group_records<'a>(name: &'a GroupName, group: &'a Group) -> impl Iterator<Item = wire::Record> + 'a {
    let head = std::iter::once(GroupChange::Group(group.head().clone()));
    let members = group.members().flat_map(member_changes);
    let assigned = std::iter::once(GroupChange::Assigned(group.assignment_epoch()));
    let offset = |(partition, offset): (_, &crate::record::CommittedOffset)| GroupChange::Offset {
        partition,
        offset: offset.clone(),
    };
    let generation = group.generation().cloned().map(GroupChange::Generation);
    let changes = head.chain(members).chain(generation).chain(assigned).chain(group.offsets().map(offset));
    let changes = changes.chain(group.first_counts().map(GroupChange::TopicBegun));
    changes.map(|change| write_record(&GroupRecord { group: name.clone(), change }))
}

/// Returns the records that recreate a share group.
fn share_records<'a>(name: &'a GroupName, group: &'a ShareGroup) -> impl Iterator<Item = wire::Record> + 'a {
    group.ledgers().flat_map(move |(partition, ledger)| {
        ledger.changes().map(move |change| {
            let change = GroupChange::Ledger { partition, change };
            write_record(&GroupRecord { group: name.clone(), change })
        })
    })
}

fn member_changes(member: &Member) -> impl Iterator<Item = GroupChange> {
    let id = &member.description.member;
    let assignment = &member.classic_assignment;
    let classic = (!assignment.is_empty())
        .then(|| GroupChange::ClassicAssignment { member: id.clone(), assignment: assignment.clone() });
    let changes = [
        GroupChange::Member(member.description.clone()),
        GroupChange::Target { member: id.clone(), partitions: member.target.clone() },
        GroupChange::Current { member: id.clone(), current: member.current.clone() },
    ];
    changes.into_iter().chain(classic)
}

/// Decodes the state from the chunks of a snapshot.
pub(crate) fn decode_snapshot<'a>(
    pieces: impl IntoIterator<Item = &'a [u8]>,
) -> Result<GroupsState, GroupsError> {
    let mut state = GroupsState::default();
    let mut is_over = false;
    for (expected, piece) in (0..).zip(pieces) {
        let (number, is_last, records) = decode_piece(piece)?;
        if is_over || number != expected {
            return Err(READER.malformed(format!("found part {number} instead of part {expected}")));
        }
        is_over = is_last;
        for record in records {
            state.apply(&read_record(READER, record)?)?;
        }
    }
    match is_over {
        true => Ok(state),
        false => Err(READER.malformed("its last part is missing")),
    }
}

fn decode_piece(piece: &[u8]) -> Result<(u32, bool, Vec<wire::Record>), GroupsError> {
    let too_short = || READER.malformed(format!("{} bytes are no piece of one", piece.len()));
    let (magic, rest) = piece.split_first_chunk::<4>().ok_or_else(too_short)?;
    let (version, rest) = rest.split_first_chunk::<4>().ok_or_else(too_short)?;
    let (stated, checked) = rest.split_first_chunk::<4>().ok_or_else(too_short)?;
    let (number, rest) = checked.split_first_chunk::<4>().ok_or_else(too_short)?;
    let (last, body) = rest.split_first_chunk::<4>().ok_or_else(too_short)?;
    if *magic != MAGIC {
        return Err(READER.malformed("it does not start with HWGS"));
    }
    READER.version(u32::from_le_bytes(*version))?;
    let (stated, actual) = (u32::from_le_bytes(*stated), crc32c::crc32c(checked));
    if stated != actual {
        return Err(GroupsError::Checksum { stated, actual });
    }
    let records: wire::Records = READER.message(body)?;
    let is_last = match u32::from_le_bytes(*last) {
        0 => false,
        1 => true,
        other => return Err(READER.malformed(format!("{other} does not say whether it is the last piece"))),
    };
    Ok((u32::from_le_bytes(*number), is_last, records.records))
}
