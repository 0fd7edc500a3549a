//! Compares the segments of each partition across all replicas.
//!
//! Committed batches at the same offset must be identical on all replicas, byte for byte, including their offset and
//! leader epoch. Behind them, an active segment can have the remains of direct writes that Raft has truncated.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_records::split_batches;

use crate::machine::Machine;

/// Maps each partition directory to its segments, which are keyed by file name.
type Partitions = BTreeMap<String, BTreeMap<String, Vec<u8>>>;

fn partitions(machine: &Machine) -> Partitions {
    let mut partitions = Partitions::new();
    for path in machine.disk.files() {
        let is_segment = path.starts_with("topics/") && path.ends_with(".log");
        if let Some((directory, name)) = path.rsplit_once('/').filter(|_| is_segment) {
            let bytes = machine.disk.read_cached(&path).unwrap_or_default();
            partitions.entry(directory.to_owned()).or_default().insert(name.to_owned(), bytes);
        }
    }
    partitions
}

/// One replica's batches, by base offset. Replicas may start at different offsets.
struct Log {
    batches: BTreeMap<i64, Vec<u8>>,
    /// Offset after the last record.
    end: i64,
}

impl Log {
    /// Reads the batches below `committed_end`.
    fn new(segments: BTreeMap<String, Vec<u8>>, committed_end: i64) -> Result<Self, String> {
        let mut log = Self { batches: BTreeMap::new(), end: 0 };
        for (name, bytes) in segments {
            let base: i64 = name.trim_end_matches(".log").parse().unwrap_or(0);
            log.end = log.end.max(base.min(committed_end));
            for batch in split_batches(bytes.into()) {
                if log.end >= committed_end {
                    break;
                }
                let batch = batch.map_err(|error| format!("{name}: {error}"))?;
                // The scrub after a start finds and repairs it. Until then, this replica does not reach the end.
                if batch.verify().is_err() {
                    return Ok(log);
                }
                log.end = log.end.max(batch.next_offset().0);
                log.batches.insert(batch.base_offset().0, batch.bytes().to_vec());
            }
        }
        Ok(log)
    }
}

/// Compares the replicas in these directories, up to their committed ends. Skips the machine with a corrupt disk.
/// Returns true if all replicas of a partition end at the same offset.
///
/// # Errors
/// Returns an error if two replicas have different batches at the same offset, or if a batch cannot be read.
pub(crate) fn compare(
    machines: &[Arc<Machine>],
    ends: &BTreeMap<String, i64>,
    damaged: Option<usize>,
) -> Result<bool, String> {
    let mut all_equal = true;
    let mut longest: BTreeMap<String, (String, Log)> = BTreeMap::new();
    let compared = machines.iter().enumerate().filter(|(index, _)| Some(*index) != damaged);
    for (_, machine) in compared {
        for (directory, segments) in partitions(machine) {
            let Some(end) = ends.get(&directory) else { continue };
            let log = Log::new(segments, *end)
                .map_err(|error| format!("{directory} on {}: {error}", machine.name))?;
            let Some((other, known)) = longest.get_mut(&directory) else {
                longest.insert(directory, (machine.name.clone(), log));
                continue;
            };
            all_equal &= known.end == log.end;
            for (offset, batch) in &log.batches {
                if known.batches.get(offset).is_some_and(|same| same != batch) {
                    return Err(format!(
                        "{directory}: the batches at offset {offset} differ on {other} and {}",
                        machine.name
                    ));
                }
            }
            known.end = known.end.max(log.end);
            known.batches.extend(log.batches);
        }
    }
    // Without any replicas, nothing was compared, so the result is `false`.
    // With a bucket, all segments may be gone.
    Ok(all_equal && (!longest.is_empty() || machines[0].bucket.is_some()))
}
