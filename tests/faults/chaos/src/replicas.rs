//! Compares the segment files of all nodes after the nodes have stopped. Committed batches at the same offset
//! must be identical on every replica, byte for byte.
//!
//! A direct write puts a batch into its segment before it is committed. If the topic is deleted while a deposed leader
//! has such batches, no successor replaces them.
//!
//! The comparison is independent of Highwater's own code for reading segments. A batch starts with its base
//! offset and the number of bytes that follow, both big-endian:
//!
//! ```text
//! 0        8       12
//! ┌────────┬───────┬──────────────┐
//! │ offset │ bytes │ bytes ...    │
//! └────────┴───────┴──────────────┘
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use highwater_crash::TestError;
use serde::Deserialize;

/// Total size of the offset field and the length field. The length field counts only the bytes after these two
/// fields.
const HEAD_BYTES: usize = 12;

/// Segment files of a partition on one node, in offset order.
type Segments = BTreeMap<String, PathBuf>;

/// The data directory of a node that has stopped in good order.
#[derive(Debug, Clone)]
pub struct DataDirectory {
    node: u8,
    path: PathBuf,
    inspection: Inspection,
}

#[derive(Debug, Clone, Default, Deserialize)]
struct Inspection {
    partitions: Vec<InspectedLog>,
}

#[derive(Debug, Clone, Deserialize)]
struct InspectedLog {
    directory: PathBuf,
    next_offset: i64,
}

impl DataDirectory {
    /// `inspection` is the output of `highwater inspect --output json`, if that command has succeeded.
    pub fn new(node: u8, path: &Path, inspection: Option<&str>) -> Self {
        let inspection = inspection.map(|json| serde_json::from_str(json).expect("the released fields"));
        Self { node, path: path.to_owned(), inspection: inspection.unwrap_or_default() }
    }

    /// Returns the offset after a partition's last committed record. If that is unknown, all batches count.
    fn committed_end(&self, partition: &Path) -> i64 {
        let log = self.inspection.partitions.iter().find(|log| log.directory.ends_with(partition));
        log.map_or(i64::MAX, |log| log.next_offset)
    }
}

/// Result of a comparison.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Comparison {
    /// Number of times that two replicas of a batch were compared.
    pub compared: u64,
    /// Descriptions of the differences.
    pub differences: Vec<String>,
}

/// Compares the data directories of all nodes.
///
/// # Errors
/// Returns an error if a file cannot be read.
pub fn compare(directories: &[DataDirectory]) -> Result<Comparison, TestError> {
    let mut partitions: BTreeMap<PathBuf, Vec<(&DataDirectory, Segments)>> = BTreeMap::new();
    for directory in directories {
        let topics = directory.path.join("topics");
        for topic in entries(&topics)? {
            for partition in entries(&topic)? {
                let name = partition.strip_prefix(&topics).unwrap_or(&partition).to_path_buf();
                partitions.entry(name).or_default().push((directory, segments(&partition)?));
            }
        }
    }
    let mut comparison = Comparison::default();
    for (partition, replicas) in partitions {
        let mut seen: BTreeMap<i64, Replica> = BTreeMap::new();
        for (directory, segments) in replicas {
            let node = directory.node;
            let end = directory.committed_end(&partition);
            for path in segments.values() {
                let bytes = fs::read(path).map_err(TestError::io(format!("reading {}", path.display())))?;
                for (offset, batch) in batches(&bytes).take_while(|(offset, _)| *offset < end) {
                    let replica = Replica { node, hash: hash(batch), bytes: batch.len() };
                    let Some(other) = seen.insert(offset, replica) else { continue };
                    comparison.compared += 1;
                    if (other.hash, other.bytes) != (replica.hash, replica.bytes) {
                        comparison.differences.push(format!(
                            "{}: the batch at offset {offset} has {} bytes on node {} and {} bytes on node {node}, and they differ",
                            partition.display(),
                            other.bytes,
                            other.node,
                            replica.bytes
                        ));
                    }
                }
            }
        }
    }
    Ok(comparison)
}

/// One node's copy of a batch.
#[derive(Clone, Copy)]
struct Replica {
    node: u8,
    hash: u64,
    bytes: usize,
}

/// Returns all complete batches in a segment file, with their base offsets. Stops at the unused space after the
/// last batch.
fn batches(mut bytes: &[u8]) -> impl Iterator<Item = (i64, &[u8])> {
    std::iter::from_fn(move || {
        let offset = i64::from_be_bytes(bytes.get(..8)?.try_into().ok()?);
        let length = i32::from_be_bytes(bytes.get(8..HEAD_BYTES)?.try_into().ok()?);
        let length = usize::try_from(length).ok().filter(|length| *length > 0)?;
        let batch = bytes.get(..HEAD_BYTES + length)?;
        bytes = &bytes[batch.len()..];
        Some((offset, batch))
    })
}

/// Computes the FNV-1a hash of a batch.
fn hash(batch: &[u8]) -> u64 {
    batch
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

fn segments(partition: &Path) -> Result<Segments, TestError> {
    let logs =
        entries(partition)?.into_iter().filter(|path| path.extension().is_some_and(|name| name == "log"));
    Ok(logs.filter_map(|path| Some((path.file_name()?.to_str()?.to_owned(), path.clone()))).collect())
}

/// Returns the entries of a directory, or an empty list if the directory does not exist.
fn entries(directory: &Path) -> Result<Vec<PathBuf>, TestError> {
    if !directory.is_dir() {
        return Ok(Vec::new());
    }
    let reading = || format!("reading {}", directory.display());
    let found = fs::read_dir(directory).map_err(TestError::io(reading()))?;
    found.map(|entry| Ok(entry.map_err(TestError::io(reading()))?.path())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(offset: i64, body: &[u8]) -> Vec<u8> {
        let length = i32::try_from(body.len()).unwrap();
        [&offset.to_be_bytes()[..], &length.to_be_bytes()[..], body].concat()
    }

    fn node(directory: &Path, number: u8, bytes: &[u8]) -> DataDirectory {
        let own = directory.join(format!("node-{number}"));
        fs::create_dir_all(own.join("topics/t/0")).unwrap();
        fs::write(own.join("topics/t/0/00.log"), bytes).unwrap();
        let inspection = r#"{"partitions": [{"directory": "topics/t/0", "next_offset": 4}]}"#;
        DataDirectory::new(number, &own, Some(inspection))
    }

    #[test]
    fn batches_behind_the_committed_end_may_differ() {
        let directory = tempfile::tempdir().unwrap();
        let committed = batch(3, b"committed");
        let deposed = node(directory.path(), 1, &[&committed[..], &batch(4, b"term 2")].concat());
        let successor = node(directory.path(), 2, &[&committed[..], &batch(4, b"term 3")].concat());
        assert_eq!(
            compare(&[deposed, successor]).unwrap(),
            Comparison { compared: 1, differences: Vec::new() }
        );
    }

    #[test]
    fn one_different_byte_is_found_and_a_shorter_replica_is_no_difference() {
        let directory = tempfile::tempdir().unwrap();
        let (first, second) = (batch(0, b"first"), batch(3, b"second"));
        let whole = node(directory.path(), 1, &[&first[..], &second, &[0; 64]].concat());
        let short = node(directory.path(), 2, &first);
        let compared = compare(&[whole.clone(), short]).unwrap();
        assert_eq!(compared, Comparison { compared: 1, differences: Vec::new() });
        let damaged = node(directory.path(), 3, &[&first[..], &batch(3, b"Second")].concat());
        let compared = compare(&[whole, damaged]).unwrap();
        assert_eq!(compared.compared, 2);
        assert!(compared.differences[0].starts_with("t/0: the batch at offset 3"), "{compared:?}");
    }
}
