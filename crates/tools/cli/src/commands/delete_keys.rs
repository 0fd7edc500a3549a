//! Finds the partitions of keys for `highwater topic erase` and `produce --tombstones`, so that each is deleted where it is.
//!
//! It never hashes a key, because clients disagree on the hash, and partitions may have been added. Nor does it send a
//! tombstone to every partition: a reader of the whole topic could apply that one after the key's next value.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};
use std::pin::Pin;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::Args;
use highwater_client::{
    Client, ClientError, ConsumerConfig, Offset, OutOfRange, PartitionIndex, ProducerConfig, ProducerRecord,
    StartPosition,
};
use highwater_types::text_file::as_utf8;

use crate::error::CliError;
use crate::output::say;

/// Keys of records.
pub type Keys = BTreeSet<Bytes>;

/// The keys that have a record, each with whether it has a value.
pub type FoundKeys = BTreeMap<Bytes, bool>;
/// The partitions in which each key has a value.
pub(crate) type KeyPlaces = BTreeMap<Bytes, Vec<PartitionIndex>>;

/// Options that name keys.
#[derive(Debug, Args)]
pub struct KeyArgs {
    /// The keys. Without any, each line of stdin is a key
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    /// Read the keys from this file, one on each line. Empty lines are ignored
    #[arg(long, value_name = "FILE", conflicts_with = "keys")]
    file: Option<PathBuf>,
    /// Decode each key from base64, for binary keys
    #[arg(long)]
    base64: bool,
}

impl KeyArgs {
    /// Returns at least one key. Blocks until the input ends.
    ///
    /// # Errors
    /// Returns an error if the input cannot be read, is empty, or has a line that cannot be meant as a key.
    pub fn read(&self) -> Result<Keys, CliError> {
        let keys = match self.keys.as_slice() {
            [] => lines(&self.input()?)?,
            keys => keys.iter().cloned().map(Bytes::from).collect(),
        };
        if keys.is_empty() {
            return Err(CliError::Options {
                reason: "no key was given: name keys as arguments, with --file or on stdin",
            });
        }
        if self.base64 { keys.iter().map(|key| decode(key)).collect() } else { Ok(keys) }
    }

    fn input(&self) -> Result<Vec<u8>, CliError> {
        if let Some(file) = self.file.as_deref().filter(|file| *file != Path::new("-")) {
            return std::fs::read(file)
                .map_err(|cause| CliError::Unreadable { name: file.display().to_string(), cause });
        }
        if io::stdin().is_terminal() {
            say("type one key per line; Ctrl-D ends the input");
        }
        let mut input = Vec::new();
        io::stdin()
            .read_to_end(&mut input)
            .map_err(|cause| CliError::Unreadable { name: "stdin".to_owned(), cause })?;
        Ok(input)
    }
}

/// Reads a whole topic.
pub(crate) async fn find_places(
    client: &Client,
    topic: &str,
    partitions: u32,
) -> Result<KeyPlaces, ClientError> {
    let mut places = KeyPlaces::new();
    for partition in (0..partitions).map(PartitionIndex) {
        for (key, has_value) in find(client, topic, partition, Offset::ZERO, None).await? {
            if has_value {
                places.entry(key).or_default().push(partition);
            }
        }
    }
    Ok(places)
}

/// Writes a tombstone for each of the keys that has a value in the partition, and returns what it found. Reads at least up to
/// `end`, exclusive, which no open transaction may precede. May be repeated.
pub fn delete_keys<'a>(
    client: &'a Client,
    topic: &'a str,
    partition: PartitionIndex,
    end: Offset,
    keys: &'a Keys,
) -> Pin<Box<dyn Future<Output = Result<FoundKeys, CliError>> + 'a>> {
    Box::pin(async move {
        let found = find(client, topic, partition, end, Some(keys)).await?;
        if found.values().any(|has_value| *has_value) {
            let producer = client.producer(ProducerConfig::default())?;
            for (key, _) in found.iter().filter(|(_, has_value)| **has_value) {
                let tombstone =
                    ProducerRecord { partition: Some(partition), ..ProducerRecord::tombstone(key.clone()) };
                drop(producer.send(topic, tombstone).await?);
            }
            producer.close().await?;
        }
        Ok(found)
    })
}

async fn find(
    client: &Client,
    topic: &str,
    partition: PartitionIndex,
    end: Offset,
    only: Option<&Keys>,
) -> Result<FoundKeys, ClientError> {
    let config = ConsumerConfig {
        out_of_range: OutOfRange::Earliest,
        ..ConsumerConfig::starting_at(StartPosition::Earliest)
    };
    let mut consumer = client.consumer(topic, &[partition], config).await?;
    let mut found = FoundKeys::new();
    loop {
        let batch = consumer.next_batch().await?.ok_or(ClientError::Closed)?;
        for record in &batch.records {
            if let Some(key) = record.key.as_ref().filter(|key| only.is_none_or(|only| only.contains(*key))) {
                // A slice would keep its whole batch in memory.
                found.insert(Bytes::copy_from_slice(key), record.value.is_some());
            }
        }
        // Compaction may have removed a value below `end` in favor of a later one.
        if batch.next_offset >= end.max(batch.high_watermark) {
            return Ok(found);
        }
    }
}

fn lines(input: &[u8]) -> Result<Keys, CliError> {
    let mut text = Vec::new();
    let read = as_utf8(io::Cursor::new(input.to_vec())).and_then(|mut lines| lines.read_to_end(&mut text));
    read.map_err(|cause| CliError::Unreadable { name: "the keys".to_owned(), cause })?;
    // Such keys would match nothing, and the values would stay.
    if text.contains(&0) {
        return Err(CliError::Options {
            reason: "the keys contain zero bytes, like UTF-16 without a byte order mark: save them as UTF-8, or use \
                     --base64 for binary keys",
        });
    }
    let lines = text.split(|byte| matches!(byte, b'\n' | b'\r'));
    // Files that were joined have a byte order mark each.
    let lines = lines.map(|line| line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line));
    Ok(lines.filter(|line| !line.is_empty()).map(Bytes::copy_from_slice).collect())
}

fn decode(key: &[u8]) -> Result<Bytes, CliError> {
    STANDARD.decode(key).map(Bytes::from).map_err(|error| CliError::InvalidRecord {
        location: format!("key {}", String::from_utf8_lossy(key)),
        reason: format!("not base64: {error}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_line_endings_and_empty_lines_do_not_change_the_keys() {
        let text = "\u{feff}ada\r\n\r\n\n\u{feff}zoë\r";
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for input in [text.as_bytes(), little.as_slice(), big.as_slice()] {
            assert_eq!(lines(input).unwrap(), Keys::from(["ada", "zoë"].map(Bytes::from)));
        }
        assert!(lines(&little[2..]).is_err());
        assert!(lines(&little[..little.len() - 1]).is_err(), "half of a character");
    }
}
