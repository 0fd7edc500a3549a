//! Prints records as values, as JSON or by a template.

use std::borrow::Cow;
use std::collections::HashMap;
use std::io::{self, IsTerminal as _, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, ValueEnum};
use highwater_client::{Header, Record};
use highwater_schemas::Part;
use highwater_types::{PartitionIndex, TimestampMs};
use serde::ser::{Error as _, Serialize, SerializeMap, SerializeSeq as _, Serializer};
use serde_json::value::RawValue;

use super::record_decoder::{Decoded, RecordDecoder, integer};
use super::template::{Piece, Template};
use crate::commands::produce::parse_separator;
use crate::error::CliError;
use crate::output::{escaped_bytes, say};

const KEY_FIELDS: [&str; 4] = ["key", "key_base64", "key_schema_id", "key_decode_error"];
const VALUE_FIELDS: [&str; 4] = ["value", "value_base64", "value_schema_id", "value_decode_error"];

#[derive(Debug, Default, Args)]
pub(super) struct RecordPrinter {
    /// How to print each record
    #[arg(long, value_enum, default_value_t = RecordFormat::Value)]
    format: RecordFormat,
    /// Print the key and this separator before each value; \t is a tab
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = parse_separator)]
    key_separator: Option<String>,
    /// Print a line for each record, with %t for its topic, %p partition, %o offset, %k key, %v value, %d timestamp,
    /// %D date, %h headers, and %h{NAME} for one header; \t is a tab
    #[arg(long, short = 'f', value_name = "TEXT", value_parser = Template::parse, conflicts_with_all = ["format", "key_separator"])]
    template: Option<Template>,
    /// Whether JSON has the field `topic`.
    #[arg(skip)]
    names_topics: bool,
    /// Whether to escape control characters in records. True if stdout is a terminal, because records must not
    /// send control sequences to it.
    #[arg(skip)]
    escapes_controls: bool,
    /// By topic. Empty without `--decode`.
    #[arg(skip)]
    decoders: HashMap<String, RecordDecoder>,
    /// Binary keys would otherwise get a warning each.
    #[arg(skip)]
    has_warned_of_keys: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
enum RecordFormat {
    /// The value and a newline. On a terminal, control characters are escaped (ESC, for example, as \u{1b})
    #[default]
    Value,
    /// Only the bytes of the value, without a trailing newline
    Raw,
    /// One JSON object per line, with partition, offset, timestamp, key, value and headers, and with topic if there are several. Keys and values
    /// that are not UTF-8 are printed in base64, as key_base64 and value_base64
    Json,
}

impl RecordPrinter {
    /// Configures the printer for stdout.
    ///
    /// # Errors
    /// Returns an error if `--key-separator` is combined with `--format json`.
    pub(super) fn for_stdout(self, topics: usize) -> Result<Self, CliError> {
        match (self.format, &self.key_separator) {
            (RecordFormat::Json, Some(_)) => Err(CliError::Options {
                reason: "--key-separator is for values: --format json prints the keys anyway",
            }),
            _ => Ok(Self { escapes_controls: io::stdout().is_terminal(), names_topics: topics > 1, ..self }),
        }
    }

    /// Prints a tab between key and value, unless the user has chosen another separator.
    pub(super) fn with_keys(mut self) -> Self {
        self.key_separator.get_or_insert_with(|| "\t".to_owned());
        self
    }

    /// Prints JSON, whatever the user has chosen.
    pub(super) fn with_json(self) -> Self {
        Self { format: RecordFormat::Json, ..self }
    }

    pub(super) fn decode_with(&mut self, topic: &str, decoder: RecordDecoder) {
        self.decoders.insert(topic.to_owned(), decoder);
    }

    pub(super) async fn load_and_print(
        &mut self,
        out: &mut impl Write,
        topic: &str,
        partition: PartitionIndex,
        records: &[Record],
    ) -> Result<(), CliError> {
        self.load_schemas(out, topic, partition, records).await?;
        Ok(records.iter().try_for_each(|record| self.print(out, topic, partition, record))?)
    }

    /// Must be called before these records are printed. Flushes `out` before it waits for the registry. Cancel-safe.
    pub(super) async fn load_schemas(
        &mut self,
        out: &mut impl Write,
        topic: &str,
        partition: PartitionIndex,
        records: &[Record],
    ) -> Result<(), CliError> {
        let prints_keys = self.prints_keys();
        let Some(decoder) = self.decoders.get_mut(topic) else { return Ok(()) };
        let parts: &[Part] = if prints_keys { &[Part::Key, Part::Value] } else { &[Part::Value] };
        let missing = decoder.missing(partition, records, parts);
        if !missing.is_empty() {
            out.flush()?;
            decoder.load(&missing).await?;
        }
        Ok(())
    }

    pub(super) fn print(
        &mut self,
        out: &mut impl Write,
        topic: &str,
        partition: PartitionIndex,
        record: &Record,
    ) -> io::Result<()> {
        let decoder = self.decoders.get(topic);
        let decode = |part| decoder.map_or(Decoded::Plain, |decoder| decoder.decode(record, part));
        let (key, value) =
            (if self.prints_keys() { decode(Part::Key) } else { Decoded::Plain }, decode(Part::Value));
        if self.format == RecordFormat::Json {
            let topic = self.names_topics.then_some(topic);
            crate::output::write_json(
                &mut *out,
                &DecodedRecord { topic, partition: Some(partition), record, key, value },
            )?;
            return out.write_all(b"\n");
        }
        let place = || format!("at offset {} of partition {partition}", record.offset);
        let integer = integer(record).filter(|_| decoder.is_some() && !matches!(key, Decoded::Json { .. }));
        let digits = integer.filter(|_| self.format == RecordFormat::Value).map(|integer| integer.to_string());
        if let Decoded::Failed { reason } = &key
            && digits.is_none()
            && !self.has_warned_of_keys
        {
            self.has_warned_of_keys = true;
            out.flush()?;
            say(&format!("warning: some keys are not decoded, first {}: {reason}", place()));
        }
        if let Decoded::Failed { reason } = &value {
            out.flush()?;
            say(&format!("warning: the value {} is not decoded: {reason}", place()));
        }
        let key = self.shown(digits.as_deref().map(str::as_bytes).or(record.key.as_deref()), &key);
        if let Some(template) = &self.template {
            let shown = [&*key, &*self.shown(record.value.as_deref(), &value)];
            return self.fill(out, template, (topic, partition), record, shown);
        }
        if let Some(separator) = &self.key_separator {
            out.write_all(&key)?;
            out.write_all(separator.as_bytes())?;
        }
        out.write_all(&self.shown(record.value.as_deref(), &value))?;
        match self.format {
            RecordFormat::Raw => Ok(()),
            RecordFormat::Value | RecordFormat::Json => out.write_all(b"\n"),
        }
    }

    fn fill(
        &self,
        out: &mut impl Write,
        template: &Template,
        (topic, partition): (&str, PartitionIndex),
        record: &Record,
        [key, value]: [&[u8]; 2],
    ) -> io::Result<()> {
        let plain = |bytes| self.shown(bytes, &Decoded::Plain);
        template.0.iter().try_for_each(|piece| match piece {
            Piece::Text(text) => out.write_all(text.as_bytes()),
            Piece::Topic => out.write_all(topic.as_bytes()),
            Piece::Partition => write!(out, "{partition}"),
            Piece::Offset => write!(out, "{}", record.offset),
            Piece::Timestamp => write!(out, "{}", record.timestamp.0),
            Piece::Date => write!(out, "{}", record.timestamp.date()),
            Piece::Key => out.write_all(key),
            Piece::Value => out.write_all(value),
            Piece::Header(name) => {
                let header = record.headers.iter().rfind(|header| header.key == name.as_bytes());
                out.write_all(&plain(header.and_then(|header| header.value.as_deref())))
            }
            Piece::Headers => record.headers.iter().enumerate().try_for_each(|(index, header)| {
                let separator: &[u8] = if index == 0 { b"" } else { b"," };
                out.write_all(
                    &[separator, &plain(Some(&header.key)), b"=", &plain(header.value.as_deref())].concat(),
                )
            }),
        })
    }

    fn prints_keys(&self) -> bool {
        match &self.template {
            _ if self.format == RecordFormat::Json => true,
            Some(template) => template.0.contains(&Piece::Key),
            None => self.key_separator.is_some(),
        }
    }

    /// Returns a key or value as it is printed. A missing key or value, such as the value of a tombstone, is
    /// printed as an empty string.
    fn shown<'a>(&self, bytes: Option<&'a [u8]>, decoded: &'a Decoded) -> Cow<'a, [u8]> {
        let bytes = match decoded {
            Decoded::Json { json, .. } => json.as_bytes(),
            Decoded::Plain | Decoded::Failed { .. } => bytes.unwrap_or_default(),
        };
        let is_escaped = self.escapes_controls && self.format != RecordFormat::Raw;
        if is_escaped { escaped_bytes(bytes) } else { Cow::Borrowed(bytes) }
    }
}

/// A record serialized as JSON.
pub struct JsonRecord<'a> {
    /// `None` if the enclosing JSON already specifies the partition.
    pub partition: Option<PartitionIndex>,
    /// Its key, value and headers may be any bytes.
    pub record: &'a Record,
}

impl Serialize for JsonRecord<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { partition, record } = *self;
        DecodedRecord { topic: None, partition, record, key: Decoded::Plain, value: Decoded::Plain }
            .serialize(serializer)
    }
}

struct DecodedRecord<'a> {
    topic: Option<&'a str>,
    partition: Option<PartitionIndex>,
    record: &'a Record,
    key: Decoded,
    value: Decoded,
}

impl Serialize for DecodedRecord<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let record = self.record;
        let mut map = serializer.serialize_map(None)?;
        if let Some(topic) = self.topic {
            map.serialize_entry("topic", topic)?;
        }
        if let Some(partition) = self.partition {
            map.serialize_entry("partition", &partition.0)?;
        }
        map.serialize_entry("offset", &record.offset.0)?;
        if record.timestamp != TimestampMs::NONE {
            map.serialize_entry("timestamp", &record.timestamp.0)?;
        }
        part_entries(&mut map, KEY_FIELDS, record.key.as_deref(), &self.key)?;
        part_entries(&mut map, VALUE_FIELDS, record.value.as_deref(), &self.value)?;
        if !record.headers.is_empty() {
            map.serialize_entry("headers", &JsonHeaders(&record.headers))?;
        }
        map.end()
    }
}

struct JsonHeaders<'a>(&'a [Header]);

impl Serialize for JsonHeaders<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.0.len()))?;
        for header in self.0 {
            list.serialize_element(&JsonHeader(header))?;
        }
        list.end()
    }
}

struct JsonHeader<'a>(&'a Header);

impl Serialize for JsonHeader<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(2))?;
        bytes_entry(&mut map, ["key", "key_base64"], Some(&self.0.key))?;
        bytes_entry(&mut map, ["value", "value_base64"], self.0.value.as_deref())?;
        map.end()
    }
}

fn part_entries<M: SerializeMap>(
    map: &mut M,
    [name, base64_name, id_name, error_name]: [&'static str; 4],
    bytes: Option<&[u8]>,
    decoded: &Decoded,
) -> Result<(), M::Error> {
    match decoded {
        Decoded::Plain => bytes_entry(map, [name, base64_name], bytes),
        Decoded::Json { id, json } => {
            // Parsing the numbers would round them.
            map.serialize_entry(name, serde_json::from_str::<&RawValue>(json).map_err(M::Error::custom)?)?;
            map.serialize_entry(id_name, &id.0)
        }
        Decoded::Failed { reason } => {
            bytes_entry(map, [name, base64_name], bytes)?;
            map.serialize_entry(error_name, reason)
        }
    }
}

/// Adds a key or value to a JSON object. Valid UTF-8 is written as text under the first name, other bytes as
/// base64 under the second name.
fn bytes_entry<M: SerializeMap>(
    map: &mut M,
    [text_name, base64_name]: [&'static str; 2],
    bytes: Option<&[u8]>,
) -> Result<(), M::Error> {
    match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
        None => map.serialize_entry(text_name, &()),
        Some((Ok(text), _)) => map.serialize_entry(text_name, text),
        Some((Err(_), bytes)) => map.serialize_entry(base64_name, &STANDARD.encode(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use highwater_types::Offset;

    fn record() -> Record {
        Record {
            offset: Offset(7),
            timestamp: TimestampMs(1000),
            key: Some(Bytes::from_static(b"k")),
            value: Some(Bytes::from_static(b"v\n")),
            headers: Vec::new(),
        }
    }

    fn print_json(record: &Record) -> String {
        let mut out = Vec::new();
        let mut printer = RecordPrinter { format: RecordFormat::Json, ..Default::default() };
        printer.print(&mut out, "t", PartitionIndex(2), record).expect("memory takes it");
        String::from_utf8(out).expect("JSON is UTF-8")
    }

    #[test]
    fn json_has_utf_8_as_text_and_other_bytes_as_base64() {
        assert_eq!(
            print_json(&record()),
            "{\"partition\":2,\"offset\":7,\"timestamp\":1000,\"key\":\"k\",\"value\":\"v\\n\"}\n"
        );
        let headers = vec![Header::new("h", Some(Bytes::from_static(&[0xfe]))), Header::new("h", None)];
        let binary = Record { value: Some(Bytes::from_static(&[0xff])), key: None, headers, ..record() };
        assert_eq!(
            print_json(&binary),
            "{\"partition\":2,\"offset\":7,\"timestamp\":1000,\"key\":null,\"value_base64\":\"/w==\",\
             \"headers\":[{\"key\":\"h\",\"value_base64\":\"/g==\"},{\"key\":\"h\",\"value\":null}]}\n"
        );
    }

    #[test]
    fn produce_accepts_the_json_that_consume_prints() {
        let headers = vec![Header::new("h", Some(Bytes::from_static(&[0xfe]))), Header::new("h", None)];
        let printed = print_json(&Record { headers: headers.clone(), ..record() });
        let again = crate::commands::produce::json_record::parse(printed.as_bytes(), &Default::default())
            .expect("a record");
        assert_eq!((again.key, again.value, again.headers), (record().key, record().value, headers));
        assert_eq!(again.partition, Some(PartitionIndex(2)));
    }

    #[test]
    fn keys_separators_and_newlines_depend_on_the_options() {
        let print = |format, separator: Option<&str>| {
            let mut printer =
                RecordPrinter { format, key_separator: separator.map(str::to_owned), ..Default::default() };
            let mut out = Vec::new();
            for record in [record(), Record { value: None, key: None, ..record() }] {
                printer.print(&mut out, "t", PartitionIndex(0), &record).expect("memory takes it");
            }
            String::from_utf8(out).expect("text")
        };
        assert_eq!(print(RecordFormat::Value, None), "v\n\n\n");
        assert_eq!(print(RecordFormat::Value, Some(": ")), "k: v\n\n: \n");
        assert_eq!(print(RecordFormat::Raw, None), "v\n");
    }

    #[test]
    fn control_characters_are_escaped_only_on_a_terminal() {
        let record = Record { value: Some(Bytes::from_static(b"a\x1b[2J\nb")), ..record() };
        for (format, escapes_controls, expected) in [
            (RecordFormat::Value, true, &b"a\\u{1b}[2J\nb\n"[..]),
            (RecordFormat::Value, false, b"a\x1b[2J\nb\n"),
            (RecordFormat::Raw, true, b"a\x1b[2J\nb"),
        ] {
            let (mut printer, mut out) =
                (RecordPrinter { format, escapes_controls, ..Default::default() }, Vec::new());
            printer.print(&mut out, "t", PartitionIndex(0), &record).expect("memory takes it");
            assert_eq!(out, expected, "{format:?}");
        }
    }
}
