//! Encodes producer state as versioned protobuf. The storage layer adds a checksum.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_types::limits::PRODUCER_WINDOW_BATCHES;
use highwater_types::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use prost::Message as _;

use super::entry::{ProducerEntry, Written};
use super::error::ProducerSnapshotError;
use super::forgotten::ForgottenProducers;
use super::sequenced::Position;
use super::state::ExpiryMark;

/// Current version of the format.
const VERSION: u32 = 1;

/// Stored snapshots can have a tag 2, which means nothing.
#[derive(Clone, PartialEq, prost::Message)]
struct Snapshot {
    #[prost(uint32, tag = "1")]
    version: u32,
    /// Sorted by id, without duplicates.
    #[prost(message, repeated, tag = "3")]
    producers: Vec<Producer>,
    /// In the order in which they were forgotten.
    #[prost(message, repeated, tag = "4")]
    forgotten: Vec<Forgotten>,
    /// The [`ExpiryMark`].
    #[prost(int64, optional, tag = "5")]
    marked_end: Option<i64>,
    #[prost(sint64, optional, tag = "6")]
    marked_at_ms: Option<i64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Forgotten {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
    #[prost(int32, tag = "3")]
    last_sequence: i32,
    /// Of its newest batch. 0 in the snapshots of version 0.6.0 and earlier.
    #[prost(int64, tag = "4")]
    base_offset: i64,
}

/// Stored snapshots can have a tag 3, which means nothing.
#[derive(Clone, PartialEq, prost::Message)]
struct Producer {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
    /// Oldest first.
    #[prost(message, repeated, tag = "4")]
    batches: Vec<Batch>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Batch {
    #[prost(int32, tag = "1")]
    first_sequence: i32,
    #[prost(int32, tag = "2")]
    last_sequence: i32,
    #[prost(int64, tag = "3")]
    base_offset: i64,
    #[prost(sint64, tag = "4")]
    timestamp_ms: i64,
}

/// Encodes the known producers and the forgotten ones.
pub(super) fn encode(
    producers: &BTreeMap<ProducerId, ProducerEntry>,
    forgotten: &ForgottenProducers,
    mark: Option<ExpiryMark>,
) -> Bytes {
    let producers = producers.iter().map(|(id, entry)| write(*id, entry)).collect();
    let forgotten = forgotten.iter().map(|(id, position, newest)| Forgotten {
        base_offset: newest.0,
        id: id.0,
        epoch: position.epoch.0.into(),
        last_sequence: position.last.0,
    });
    let forgotten = forgotten.collect();
    let (marked_end, marked_at_ms) = (mark.map(|mark| mark.end.0), mark.and_then(|mark| Some(mark.at?.0)));
    Snapshot { version: VERSION, producers, forgotten, marked_end, marked_at_ms }.encode_to_vec().into()
}

/// The known producers and the forgotten ones.
type Decoded = (BTreeMap<ProducerId, ProducerEntry>, ForgottenProducers, Option<ExpiryMark>);

/// Decodes and validates the output of [`encode`].
pub(super) fn decode(bytes: &[u8]) -> Result<Decoded, ProducerSnapshotError> {
    let snapshot = Snapshot::decode(bytes).map_err(|error| malformed(error.to_string()))?;
    match snapshot.version {
        VERSION => {}
        0 => return Err(malformed("it states no version")),
        version => {
            return Err(ProducerSnapshotError::UnknownVersion { version, newest: VERSION });
        }
    }
    let mut producers = BTreeMap::new();
    let mut offsets = BTreeSet::new();
    for producer in &snapshot.producers {
        let (id, entry) = read(producer)?;
        if !entry.batches().all(|batch| offsets.insert(batch.base_offset)) {
            return Err(malformed(format!("producer {id} has a batch at another's offset")));
        }
        if producers.insert(id, entry).is_some() {
            return Err(malformed(format!("producer {id} is there twice")));
        }
    }
    let mut forgotten = ForgottenProducers::default();
    for producer in &snapshot.forgotten {
        let (id, position) = read_forgotten(producer)?;
        if producers.contains_key(&id) || forgotten.position(id).is_some() {
            return Err(malformed(format!("forgotten producer {id} is there twice")));
        }
        forgotten.push(id, position, Offset(producer.base_offset));
    }
    let at = snapshot.marked_at_ms.map(TimestampMs);
    Ok((producers, forgotten, snapshot.marked_end.map(|end| ExpiryMark { end: Offset(end), at })))
}

fn read_forgotten(producer: &Forgotten) -> Result<(ProducerId, Position), ProducerSnapshotError> {
    let epoch = i16::try_from(producer.epoch).ok().filter(|epoch| *epoch >= 0);
    match epoch.filter(|_| producer.id >= 0 && producer.last_sequence >= 0) {
        Some(epoch) => {
            let position = Position { epoch: ProducerEpoch(epoch), last: Sequence(producer.last_sequence) };
            Ok((ProducerId(producer.id), position))
        }
        None => Err(malformed(format!("a forgotten producer is impossible: {producer:?}"))),
    }
}

fn write(id: ProducerId, entry: &ProducerEntry) -> Producer {
    let batch = |batch: &Written| Batch {
        first_sequence: batch.first.0,
        last_sequence: batch.last.0,
        base_offset: batch.base_offset.0,
        timestamp_ms: batch.timestamp.0,
    };
    Producer { id: id.0, epoch: entry.epoch.0.into(), batches: entry.batches().map(batch).collect() }
}

fn read(producer: &Producer) -> Result<(ProducerId, ProducerEntry), ProducerSnapshotError> {
    let id = producer.id;
    let epoch = i16::try_from(producer.epoch).ok().filter(|epoch| *epoch >= 0);
    let Some(epoch) = epoch.filter(|_| id >= 0) else {
        return Err(malformed(format!("producer {id} has an impossible id or epoch")));
    };
    let in_order = producer.batches.is_sorted_by(|a, b| a.base_offset < b.base_offset);
    let [first, rest @ ..] = producer.batches.as_slice() else {
        return Err(malformed(format!("producer {id} has no batches")));
    };
    if rest.len() >= PRODUCER_WINDOW_BATCHES || !in_order {
        return Err(malformed(format!("producer {id} has too many batches, or not in order")));
    }

    let mut entry = ProducerEntry::new(ProducerEpoch(epoch), read_batch(first)?);
    for batch in rest {
        entry.push(read_batch(batch)?);
    }
    Ok((ProducerId(id), entry))
}

fn read_batch(batch: &Batch) -> Result<Written, ProducerSnapshotError> {
    if batch.first_sequence < 0 || batch.last_sequence < 0 || batch.base_offset < 0 {
        return Err(malformed(format!("a batch is impossible: {batch:?}")));
    }
    Ok(Written {
        first: Sequence(batch.first_sequence),
        last: Sequence(batch.last_sequence),
        base_offset: Offset(batch.base_offset),
        timestamp: TimestampMs(batch.timestamp_ms),
    })
}

fn malformed(detail: impl Into<String>) -> ProducerSnapshotError {
    ProducerSnapshotError::Malformed { detail: detail.into() }
}
