//! `produce` options that set the key, headers and partition of records.

use bytes::Bytes;
use clap::Args;
use highwater_client::v1::TopicDescription;
use highwater_client::{Client, ClientError, Header, ProducerRecord};
use highwater_types::PartitionIndex;

use super::record_encoder::RecordEncoder;
use crate::commands::delete_keys::{KeyPlaces, find_places};
use crate::error::CliError;

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct RecordOptions {
    /// Split each line at this separator into a key and a value; \t is a tab
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = parse_separator)]
    key_separator: Option<String>,
    /// Treat each line as a key, and delete it from a compacted topic. If that has several partitions, reads it first to
    /// find the keys, unless you name a --partition. See also `topic erase`
    #[arg(long, conflicts_with_all = ["key_separator", "key", "format"])]
    tombstones: bool,
    /// Use this key for records without one, including lines that do not contain the key separator
    #[arg(long, short, value_name = "TEXT")]
    key: Option<Bytes>,
    /// Add this header to every record; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = parse_header)]
    headers: Vec<(String, String)>,
    /// Send all records to this partition, regardless of their keys
    #[arg(long, short, value_name = "N")]
    partition: Option<u32>,
    #[arg(skip)]
    key_places: KeyPlaces,
}

impl RecordOptions {
    pub(super) fn has_separator(&self) -> bool {
        self.key_separator.is_some()
    }

    pub(super) fn needs_key_in_each_line(&self) -> bool {
        self.tombstones || (self.has_separator() && self.key.is_none())
    }

    /// An empty line is a value, but among lines with keys it is only a gap.
    pub(super) fn skips(&self, line: &[u8]) -> bool {
        // Spaces can be a key, and a tab can separate an empty key from an empty value.
        let is_blank = line.trim_ascii().is_empty() && self.parse_line(line.to_vec()).is_err();
        self.needs_key_in_each_line() && (line.is_empty() || is_blank)
    }

    /// Finds the values that tombstones must reach. Clients hash keys differently, and partitions may have been added.
    pub(super) async fn find_keys(
        &mut self,
        client: &Client,
        topic: &TopicDescription,
    ) -> Result<(), CliError> {
        let is_keyed = topic.configs.iter().any(|entry| entry.name == "keyed" && entry.value == "true");
        let partitions = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        if self.tombstones && self.partition.is_none() && partitions > 1 && !is_keyed {
            self.key_places = find_places(client, &topic.name, partitions).await.map_err(|cause| {
                CliError::KeysNotLocated { topic: topic.name.clone(), cause: Box::new(cause) }
            })?;
        }
        Ok(())
    }

    /// Returns the partitions in which a tombstone's key has a value.
    pub(super) fn places_of(&self, record: &ProducerRecord) -> &[PartitionIndex] {
        record.key.as_ref().and_then(|key| self.key_places.get(key)).map_or(&[], Vec::as_slice)
    }

    /// Returns an error if the partition given with `--partition` does not exist.
    pub(super) fn check_partition(&self, topic: &TopicDescription) -> Result<(), ClientError> {
        let partitions = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        match self.partition {
            Some(partition) if partition >= partitions => {
                Err(ClientError::NoSuchPartition { topic: topic.name.clone(), partition, partitions })
            }
            _ => Ok(()),
        }
    }

    /// Applies `--key-schema` to `--key`.
    pub(super) fn encode_key(&mut self, encoder: &RecordEncoder) -> Result<(), CliError> {
        if let (Some(key), Some(encoder)) = (&mut self.key, &encoder.key) {
            *key = encoder.encode(key).map_err(|error| CliError::InvalidRecord {
                location: "--key".to_owned(),
                reason: error.to_string(),
            })?;
        }
        Ok(())
    }

    /// Creates a record from a line of text.
    ///
    /// # Errors
    /// Returns an error if the line does not contain the key separator and there is no default key.
    pub(super) fn parse_line(&self, line: Vec<u8>) -> Result<ProducerRecord, String> {
        let line = Bytes::from(line);
        if self.tombstones {
            return Ok(ProducerRecord::tombstone(line));
        }
        let Some(separator) = &self.key_separator else { return Ok(ProducerRecord::value(line)) };
        let separator = separator.as_bytes();
        match line.windows(separator.len()).position(|window| window == separator) {
            Some(at) => Ok(ProducerRecord::key_value(line.slice(..at), line.slice(at + separator.len()..))),
            None if self.key.is_some() => Ok(ProducerRecord::value(line)),
            None => Err(format!("no key: the line has no {:?}", String::from_utf8_lossy(separator))),
        }
    }

    /// Adds the key, headers and partition given as options. The record's own key takes precedence.
    pub(super) fn complete(&self, mut record: ProducerRecord) -> ProducerRecord {
        if record.key.is_none() {
            record.key = self.key.clone();
        }
        let header = |(name, value): &(String, String)| Header::new(name.clone(), Some(value.clone().into()));
        record.headers.extend(self.headers.iter().map(header));
        record.partition = self.partition.map(PartitionIndex).or(record.partition);
        record
    }
}

/// Parses a key separator, replacing `\t` with a tab.
pub(crate) fn parse_separator(text: &str) -> Result<String, String> {
    let separator = text.replace("\\t", "\t");
    if separator.is_empty() { Err("expected some text, such as : or \\t".to_owned()) } else { Ok(separator) }
}

/// Parses a header given as `NAME=VALUE`.
pub fn parse_header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, such as source=import")?;
    Ok((name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    impl RecordOptions {
        pub(crate) fn with_separator(separator: &str) -> Self {
            Self { key_separator: Some(separator.to_owned()), ..Self::default() }
        }
    }

    #[test]
    fn a_line_is_split_at_the_first_separator() {
        let separator = parse_separator("\\t").expect("a tab");
        let options = RecordOptions { key_separator: Some(separator), ..RecordOptions::default() };
        let line = |text: &str| options.parse_line(text.as_bytes().to_vec());
        assert_eq!(line("k\tv\tw"), Ok(ProducerRecord::key_value("k", "v\tw")));
        assert_eq!(line("\t"), Ok(ProducerRecord::key_value("", "")));
        assert!(line("k v").is_err_and(|error| error.contains(r#""\t""#)));
        let with_default = RecordOptions { key: Some("all".into()), ..options.clone() };
        let record = with_default.parse_line(b"k v".to_vec()).map(|record| with_default.complete(record));
        assert_eq!(record, Ok(ProducerRecord::key_value("all", "k v")));
    }

    #[test]
    fn a_records_own_key_wins_and_the_partition_option_overrides() {
        let options = RecordOptions {
            key: Some("all".into()),
            headers: vec![("a".to_owned(), "b=c".to_owned())],
            partition: Some(3),
            ..RecordOptions::default()
        };
        let record =
            ProducerRecord { partition: Some(PartitionIndex(1)), ..ProducerRecord::key_value("own", "v") };
        let complete = options.complete(record);
        assert_eq!((complete.key, complete.partition), (Some(Bytes::from("own")), Some(PartitionIndex(3))));
        assert_eq!(complete.headers, [Header::new("a", Some(Bytes::from("b=c")))]);
        assert_eq!(options.complete(ProducerRecord::value("v")).key, Some(Bytes::from("all")));
    }
}
