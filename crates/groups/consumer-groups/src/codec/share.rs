//! Encodes and decodes the ledgers of share groups.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use highwater_types::{LeaderEpoch, Offset, PartitionId, TimestampMs};

use super::{Reader, wire, write_partition};
use crate::error::GroupsError;
use crate::record::GroupChange;
use crate::share::{Assignment, Death, EpochStart, Lease, LeaseId, LedgerChange, RecordCopy, Returned};

pub(super) fn write_ledger(partition: PartitionId, change: &LedgerChange) -> wire::Ledger {
    let mut epoch = None;
    let change = match change {
        LedgerChange::Started(at) => wire::LedgerChange::Started(at.0),
        LedgerChange::Reached(offset) => wire::LedgerChange::Reached(offset.0),
        LedgerChange::Finished(ranges) => wire::LedgerChange::Finished(wire::Ranges {
            first: ranges.iter().map(|range| range.start.0).collect(),
            count: ranges.iter().map(|range| range.end.0.abs_diff(range.start.0)).collect(),
        }),
        LedgerChange::Returned(records) => wire::LedgerChange::Returned(wire::ReturnedRecords {
            offset: records.iter().map(|(offset, _)| offset.0).collect(),
            times: records.iter().map(|(_, returned)| returned.times).collect(),
            ready_at_ms: records.iter().map(|(_, returned)| returned.ready_at.0).collect(),
            delay_ms: records.iter().map(|(_, returned)| returned.delay.as_millis() as u64).collect(),
        }),
        LedgerChange::Copied(copies) => wire::LedgerChange::Copied(wire::Copies {
            original: copies.iter().map(|copy| copy.original.0).collect(),
            copy: copies.iter().map(|copy| copy.copy.0).collect(),
        }),
        LedgerChange::Leased(leases) => wire::LedgerChange::Leased(write_leases(leases)),
        LedgerChange::Unleased(offsets) => wire::LedgerChange::Unleased(wire::Offsets {
            offset: offsets.iter().map(|offset| offset.0).collect(),
        }),
        LedgerChange::Assigned { records, last } => {
            wire::LedgerChange::Assigned(write_assignments(records, *last))
        }
        LedgerChange::Stranded(offsets, death) => wire::LedgerChange::Stranded(wire::StrandedRecords {
            offset: offsets.iter().map(|offset| offset.0).collect(),
            death: *death as u32,
        }),
        LedgerChange::Consumed => wire::LedgerChange::Consumed(()),
        LedgerChange::Epoch(start) => {
            epoch = Some(wire::EpochStart { epoch: start.epoch.0, first: start.first.0 });
            // Each record needs a change, and this one changes nothing.
            wire::LedgerChange::Finished(wire::Ranges::default())
        }
    };
    wire::Ledger { partition: Some(write_partition(partition)), change: Some(change), epoch }
}

pub(super) fn read_ledger(reader: Reader, ledger: wire::Ledger) -> Result<GroupChange, GroupsError> {
    let partition = reader.partition(&reader.present(ledger.partition, "partition")?)?;
    if let Some(wire::EpochStart { epoch, first }) = ledger.epoch {
        let start = EpochStart { epoch: LeaderEpoch(epoch), first: Offset(first) };
        return Ok(GroupChange::Ledger { partition, change: LedgerChange::Epoch(start) });
    }
    let change = match reader.present(ledger.change, "change that this build knows")? {
        wire::LedgerChange::Started(at) => LedgerChange::Started(Offset(at)),
        wire::LedgerChange::Reached(offset) => LedgerChange::Reached(Offset(offset)),
        wire::LedgerChange::Finished(wire::Ranges { first, count }) => {
            check_lengths(reader, first.len(), &[count.len()])?;
            let ranges = first.into_iter().zip(count).map(|(first, count)| range(reader, first, count));
            LedgerChange::Finished(ranges.collect::<Result<_, _>>()?)
        }
        wire::LedgerChange::Returned(wire::ReturnedRecords { offset, times, ready_at_ms, delay_ms }) => {
            check_lengths(reader, offset.len(), &[times.len(), ready_at_ms.len(), delay_ms.len()])?;
            let returned = times.into_iter().zip(ready_at_ms).zip(delay_ms);
            let returned = returned.map(|((times, at), delay_ms)| Returned {
                times,
                ready_at: TimestampMs(at),
                delay: Duration::from_millis(delay_ms),
            });
            LedgerChange::Returned(offset.into_iter().map(Offset).zip(returned).collect())
        }
        wire::LedgerChange::Copied(wire::Copies { original, copy }) => {
            check_lengths(reader, original.len(), &[copy.len()])?;
            let copies = original.into_iter().map(Offset).zip(copy.into_iter().map(Offset));
            LedgerChange::Copied(copies.map(|(original, copy)| RecordCopy { original, copy }).collect())
        }
        wire::LedgerChange::Stranded(wire::StrandedRecords { offset, death }) => {
            let death =
                reader.present(Death::of_number(death), "reason of a dead letter that this build knows")?;
            LedgerChange::Stranded(offset.into_iter().map(Offset).collect(), death)
        }
        wire::LedgerChange::Consumed(()) => LedgerChange::Consumed,
        wire::LedgerChange::Assigned(assigned) => read_assignments(reader, assigned)?,
        wire::LedgerChange::Leased(leases) => LedgerChange::Leased(read_leases(reader, leases)?),
        wire::LedgerChange::Unleased(wire::Offsets { offset }) => {
            LedgerChange::Unleased(offset.into_iter().map(Offset).collect())
        }
    };
    Ok(GroupChange::Ledger { partition, change })
}

fn write_assignments(records: &[(Offset, Assignment)], last: u64) -> wire::Assignments {
    let mut consumers = BTreeMap::new();
    for (offset, Assignment { consumer, number }) in records {
        let new = || wire::AssignedRecords { consumer: consumer.as_str().to_owned(), ..Default::default() };
        let own = consumers.entry(consumer).or_insert_with(new);
        own.offset.push(offset.0);
        own.number.push(*number);
    }
    wire::Assignments { consumers: consumers.into_values().collect(), last }
}

fn read_assignments(reader: Reader, assigned: wire::Assignments) -> Result<LedgerChange, GroupsError> {
    let mut records = Vec::new();
    for wire::AssignedRecords { consumer, offset, number } in assigned.consumers {
        check_lengths(reader, offset.len(), &[number.len()])?;
        let consumer = reader.member(&consumer)?;
        let own = number.into_iter().map(|number| Assignment { consumer: consumer.clone(), number });
        records.extend(offset.into_iter().map(Offset).zip(own));
    }
    Ok(LedgerChange::assigned(records, assigned.last))
}

fn write_leases(leases: &[(Offset, Lease)]) -> wire::Leases {
    let runs = leases.chunk_by(|a, b| a.1 == b.1).map(|run| {
        let Lease { id, worker, since, duration } = &run[0].1;
        wire::LeasedRecords {
            offset: run.iter().map(|(offset, _)| offset.0).collect(),
            id: id.0.to_vec(),
            worker: worker.as_str().to_owned(),
            since_ms: since.0,
            duration_ms: duration.as_millis() as u64,
        }
    });
    wire::Leases { runs: runs.collect() }
}

fn read_leases(reader: Reader, leases: wire::Leases) -> Result<Vec<(Offset, Lease)>, GroupsError> {
    let mut read = Vec::new();
    for run in leases.runs {
        let lease = Lease {
            id: LeaseId(reader.present(<[u8; 16]>::try_from(run.id).ok(), "lease id of 16 bytes")?),
            worker: reader.member(&run.worker)?,
            since: TimestampMs(run.since_ms),
            duration: Duration::from_millis(run.duration_ms),
        };
        read.extend(run.offset.into_iter().map(|offset| (Offset(offset), lease.clone())));
    }
    Ok(read)
}

fn range(reader: Reader, first: i64, count: u64) -> Result<Range<Offset>, GroupsError> {
    let end = first.checked_add_unsigned(count).filter(|_| first >= 0 && count > 0);
    end.map(|end| Offset(first)..Offset(end))
        .ok_or_else(|| reader.malformed(format!("{count} records from {first}")))
}

fn check_lengths(reader: Reader, length: usize, others: &[usize]) -> Result<(), GroupsError> {
    match others.iter().all(|other| *other == length) {
        true => Ok(()),
        false => Err(reader.malformed("the lists of a ledger differ in length")),
    }
}
