//! Reads records from files or stdin on a separate thread, which reads ahead up to a limit.
//!
//! Text may start with a byte order mark (see [`text_file`](highwater_types::text_file)). Records that are too long are
//! skipped and reported. An invalid line ends the input.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal as _, Read as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_client::ProducerRecord;
use highwater_types::limits::BATCH_BYTES_MAX;
use highwater_types::text_file::{as_utf8, decode};
use tokio::sync::mpsc;

use crate::commands::produce::InputFormat;
use crate::commands::produce::input_location::{FileNames, InputLocation};
use crate::commands::produce::json_record;
use crate::commands::produce::record_encoder::RecordEncoder;
use crate::commands::produce::record_options::RecordOptions;
use crate::error::CliError;

const RECORDS_MAX: usize = 1024;
/// Maximum length of a line. Larger than the maximum size of a record, because base64 and escape sequences can
/// make a JSON line longer than its record.
const LINE_BYTES_MAX: usize = 2 * BATCH_BYTES_MAX;
const BUFFER_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(crate) enum Item {
    Record(InputLocation, ProducerRecord),
    /// A record that was skipped because it is too long.
    TooLong(InputLocation),
    /// The input may not mean what it was read as. Even `--quiet` prints this.
    Warning(String),
}

pub(crate) struct Input {
    items: mpsc::Receiver<Result<Item, CliError>>,
    names: FileNames,
    bytes_read: Arc<AtomicU64>,
    length: Option<u64>,
    is_typed: bool,
}

/// Reads the input on a separate thread.
struct Reader {
    format: InputFormat,
    record_options: RecordOptions,
    encoder: RecordEncoder,
    items: mpsc::Sender<Result<Item, CliError>>,
    names: FileNames,
    bytes_read: Arc<AtomicU64>,
}

impl Input {
    /// Starts the thread, which stops at the end of the input, at the first error, or when the returned
    /// `Input` is dropped.
    pub(crate) fn open(
        files: Vec<PathBuf>,
        format: InputFormat,
        record_options: RecordOptions,
        encoder: RecordEncoder,
    ) -> Self {
        let (sender, items) = mpsc::channel(RECORDS_MAX);
        let names = FileNames::new(&files);
        let bytes_read = Arc::new(AtomicU64::new(0));
        let length = length(&files);
        let has_stdin = files.is_empty() || files.iter().any(|file| file == Path::new("-"));
        let is_typed = has_stdin && io::stdin().is_terminal();
        let reader = Reader {
            format,
            record_options,
            encoder,
            items: sender,
            names: names.clone(),
            bytes_read: Arc::clone(&bytes_read),
        };
        tokio::task::spawn_blocking(move || {
            if let Err(error) = reader.read_all(&files) {
                // Sending fails only if the receiver has been dropped, and then nobody needs the error.
                let _ = reader.items.blocking_send(Err(error));
            }
        });
        Self { items, names, bytes_read, length, is_typed }
    }

    /// Returns the next item, or `None` at the end of the input. No items follow an error. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<Result<Item, CliError>> {
        self.items.recv().await
    }

    /// Returns whether the input is known to have ended. Discards the next item if one is buffered.
    pub(crate) fn is_at_end(&mut self) -> bool {
        matches!(self.items.try_recv(), Err(mpsc::error::TryRecvError::Disconnected))
    }

    /// Returns the next item if it is already buffered. `None` does not mean that the input has ended.
    pub(crate) fn next_buffered(&mut self) -> Option<Result<Item, CliError>> {
        self.items.try_recv().ok()
    }

    pub(crate) fn names(&self) -> &FileNames {
        &self.names
    }

    /// Returns whether the input is typed on a terminal.
    pub(crate) fn is_typed(&self) -> bool {
        self.is_typed
    }

    /// Returns the total size of the input in bytes, if known.
    pub(crate) fn length(&self) -> Option<u64> {
        self.length
    }

    pub(crate) fn bytes_read(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.bytes_read)
    }
}

/// Returns the total size of all files, including stdin if it is redirected from a file. Returns `None` if
/// any size is unknown.
fn length(files: &[PathBuf]) -> Option<u64> {
    let stdin = || File::from(io::stdin().as_fd().try_clone_to_owned().ok()?).metadata().ok();
    let length = |file: &Path| {
        let metadata = if file == Path::new("-") { stdin() } else { std::fs::metadata(file).ok() };
        metadata.filter(std::fs::Metadata::is_file).map(|metadata| metadata.len())
    };
    let all =
        if files.is_empty() { length(Path::new("-")) } else { files.iter().map(|file| length(file)).sum() };
    // Files in /proc report a size of 0, so a total of 0 means that the size is unknown.
    all.filter(|length: &u64| *length > 0)
}

impl Reader {
    fn read_all(&self, files: &[PathBuf]) -> Result<(), CliError> {
        if files.is_empty() {
            return self.read(io::stdin().lock(), 0);
        }
        for (number, path) in files.iter().enumerate() {
            if path == Path::new("-") {
                self.read(io::stdin().lock(), number)?;
                continue;
            }
            let file = File::open(path).map_err(|cause| self.unreadable(number, cause))?;
            self.read(BufReader::with_capacity(BUFFER_BYTES, file), number)?;
        }
        Ok(())
    }

    fn read(&self, source: impl BufRead + 'static, file: usize) -> Result<(), CliError> {
        let unreadable = |cause| self.unreadable(file, cause);
        match self.format {
            InputFormat::Raw => self.read_whole(source, file),
            InputFormat::Lines | InputFormat::Json => {
                self.read_lines(as_utf8(source).map_err(unreadable)?, file)
            }
        }
    }

    /// Reads the whole source as a single value.
    fn read_whole(&self, source: impl BufRead, file: usize) -> Result<(), CliError> {
        let (mut value, limit) = (Vec::new(), as_u64(BATCH_BYTES_MAX));
        source.take(limit + 1).read_to_end(&mut value).map_err(|cause| self.unreadable(file, cause))?;
        let location = InputLocation { file, line: None };
        self.bytes_read.fetch_add(as_u64(value.len()), Ordering::Relaxed);
        if value.len() > BATCH_BYTES_MAX {
            self.send(Item::TooLong(location));
            return Ok(());
        }
        let value = match &self.encoder.value {
            Some(encoder) => {
                let invalid =
                    |reason| CliError::InvalidRecord { location: self.names.location(location), reason };
                let json = decode(&value).map_err(|error| invalid(error.to_string()))?;
                encoder.encode(json.as_bytes()).map_err(|error| invalid(error.to_string()))?
            }
            None => value.into(),
        };
        self.send(Item::Record(location, self.record_options.complete(ProducerRecord::value(value))));
        Ok(())
    }

    fn read_lines(&self, mut source: impl BufRead, file: usize) -> Result<(), CliError> {
        let (unreadable, name) = (|cause| self.unreadable(file, cause), self.names.file(file));
        let mut ends = LineEndings::default();
        for number in 1.. {
            let mut line = Vec::new();
            let read = source.by_ref().take(as_u64(LINE_BYTES_MAX) + 1).read_until(b'\n', &mut line);
            let read = read.map_err(unreadable)?;
            if read == 0 {
                break;
            }
            self.bytes_read.fetch_add(as_u64(read), Ordering::Relaxed);
            let has_end = line.last() == Some(&b'\n');
            if !has_end && line.len() > LINE_BYTES_MAX {
                let skipped = source.skip_until(b'\n').map_err(unreadable)?;
                self.bytes_read.fetch_add(as_u64(skipped), Ordering::Relaxed);
                if !self.send(Item::TooLong(InputLocation { file, line: Some(number) })) {
                    break;
                }
                continue;
            }
            if has_end {
                line.pop();
                ends.strip_carriage_return(&mut line);
            }
            if number == 1 && line.trim_ascii_end().contains(&b'\r') {
                if !has_end && let Some(records) = self.split_at_carriage_returns(&line) {
                    records.into_iter().all(|(number, record)| self.send_record(file, number, record));
                    break;
                }
                self.send(Item::Warning(format!(
                    "the first line of {name} has carriage returns, which stay in its record; if they end lines, \
                     `tr '\\r' '\\n'` turns them into newlines"
                )));
            }
            let invalid = |reason| CliError::InvalidLine { name: name.to_owned(), line: number, reason };
            if let Some(record) = self.parse(line).map_err(invalid)?
                && !self.send_record(file, number, record)
            {
                break;
            }
        }
        Ok(())
    }

    /// Returns `None` for a line that is only a gap between records.
    fn parse(&self, line: Vec<u8>) -> Result<Option<ProducerRecord>, String> {
        match self.format {
            _ if self.is_json() && line.trim_ascii().is_empty() => Ok(None),
            InputFormat::Lines if self.record_options.skips(&line) => Ok(None),
            InputFormat::Json => {
                json_record::parse(&line, &self.encoder).map(Some).map_err(|error| error.to_string())
            }
            InputFormat::Lines | InputFormat::Raw => {
                let record = self.record_options.parse_line(line)?;
                self.encoder.encode_line(record).map(Some).map_err(|error| error.to_string())
            }
        }
    }

    fn is_json(&self) -> bool {
        self.format == InputFormat::Json || self.encoder.value.is_some()
    }

    /// Reads a text whose lines end with carriage returns, as some spreadsheets save it. Returns the records with their
    /// line numbers, but only if each line proves to be one. A value can contain carriage returns too, as in HL7.
    fn split_at_carriage_returns(&self, text: &[u8]) -> Option<Vec<(u64, ProducerRecord)>> {
        if !self.is_json() && !self.record_options.needs_key_in_each_line() {
            return None;
        }
        let mut records = Vec::new();
        for (number, line) in (1..).zip(text.split(|byte| *byte == b'\r')) {
            records.extend(self.parse(line.to_vec()).ok()?.map(|record| (number, record)));
        }
        Some(records)
    }

    /// Returns false if the receiver has been dropped.
    fn send_record(&self, file: usize, line: u64, record: ProducerRecord) -> bool {
        let (location, record) =
            (InputLocation { file, line: Some(line) }, self.record_options.complete(record));
        match self.record_options.places_of(&record) {
            [] => self.send(Item::Record(location, record)),
            places => places.iter().all(|place| {
                self.send(Item::Record(location, ProducerRecord { partition: Some(*place), ..record.clone() }))
            }),
        }
    }

    fn unreadable(&self, file: usize, cause: io::Error) -> CliError {
        CliError::Input { name: self.names.file(file).to_owned(), cause }
    }

    /// Sends an item. Returns false if the receiver has been dropped.
    fn send(&self, item: Item) -> bool {
        self.items.blocking_send(Ok(item)).is_ok()
    }
}

/// Detects Windows line endings, which consist of a carriage return and a newline.
#[derive(Debug, Default)]
struct LineEndings {
    /// `None` until the first line is read.
    has_carriage_returns: Option<bool>,
}

impl LineEndings {
    /// Removes a trailing carriage return from a line whose newline has already been removed.
    ///
    /// In valid UTF-8, a trailing carriage return always belongs to the line ending. In other encodings and in
    /// binary data, it may be part of the value. It is then removed only if the first line also ended with one.
    fn strip_carriage_return(&mut self, line: &mut Vec<u8>) {
        let has_return = line.last() == Some(&b'\r');
        let is_end =
            has_return && (self.has_carriage_returns == Some(true) || std::str::from_utf8(line).is_ok());
        self.has_carriage_returns.get_or_insert(is_end);
        if is_end {
            line.pop();
        }
    }
}

fn as_u64(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    /// Reads records from `text`. Errors and warnings are returned as strings.
    async fn read_text(text: &[u8], format: InputFormat) -> Vec<Result<ProducerRecord, String>> {
        read_with(text, format, RecordOptions::default()).await
    }

    async fn read_with(
        text: &[u8],
        format: InputFormat,
        record_options: RecordOptions,
    ) -> Vec<Result<ProducerRecord, String>> {
        let (items, mut taken) = mpsc::channel(100);
        let source = Cursor::new(text.to_vec());
        let task = tokio::task::spawn_blocking(move || {
            let names = FileNames::new(&["input".into()]);
            let encoder = RecordEncoder::default();
            let reader = Reader { format, record_options, encoder, items, names, bytes_read: Arc::default() };
            if let Err(error) = reader.read(source, 0) {
                reader.items.blocking_send(Err(error)).expect("the test listens");
            }
        });
        let mut all = Vec::new();
        while let Some(item) = taken.recv().await {
            all.push(match item {
                Ok(Item::Record(_, record)) => Ok(record),
                Ok(Item::TooLong(location)) => Err(format!("too long: {:?}", location.line)),
                Ok(Item::Warning(warning)) => Err(warning),
                Err(error) => Err(error.to_string()),
            });
        }
        task.await.expect("the reader ends");
        all
    }

    fn values<const N: usize>(values: [&[u8]; N]) -> Vec<Result<ProducerRecord, String>> {
        values.into_iter().map(|value| Ok(ProducerRecord::value(value.to_vec()))).collect()
    }

    #[tokio::test]
    async fn each_line_becomes_a_value_byte_for_byte() {
        let records = read_text(b"a\n\n\xff\x00\n\xff\r\nlast", InputFormat::Lines).await;
        assert_eq!(records, values([b"a", b"", b"\xff\x00", b"\xff\r", b"last"]));
    }

    #[tokio::test]
    async fn encodings_and_line_endings_do_not_change_the_lines() {
        let text = "first\n\ncaf\u{e9}\n";
        let utf16: Vec<u8> =
            "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        let windows = text.replace('\n', "\r\n");
        for saved in [text.as_bytes(), windows.as_bytes(), format!("\u{feff}{windows}").as_bytes(), &utf16] {
            assert_eq!(
                read_text(saved, InputFormat::Lines).await,
                values([b"first", b"", "caf\u{e9}".as_bytes()])
            );
        }
        // Text in a Windows code page keeps its bytes but loses its carriage returns.
        assert_eq!(read_text(b"a\r\ncaf\xe9\r\n", InputFormat::Lines).await, values([b"a", b"caf\xe9"]));
        let json = "\u{feff}{\"value\":\"a\"}\r\n\r\n{\"value\":\"b\"}\r\n";
        assert_eq!(read_text(json.as_bytes(), InputFormat::Json).await, values([b"a", b"b"]));
    }

    #[tokio::test]
    async fn plain_values_keep_their_carriage_returns_and_a_warning_says_so() {
        for (text, value) in [(&b"a\rb\r"[..], &b"a\rb\r"[..]), (b"a\rb\n", b"a\rb")] {
            let read = read_text(text, InputFormat::Lines).await;
            assert!(read[0].as_ref().is_err_and(|text| text.contains("has carriage returns")), "{read:?}");
            assert_eq!(read[1..], values([value]));
        }
    }

    #[tokio::test]
    async fn blank_lines_and_carriage_returns_do_not_change_keyed_records() {
        let keyed = async |text: &str| {
            read_with(text.as_bytes(), InputFormat::Lines, RecordOptions::with_separator(":")).await
        };
        let records = [("a", "1"), ("b", "2")].map(|(key, value)| Ok(ProducerRecord::key_value(key, value)));
        for text in ["a:1\nb:2\n\n", "a:1\r\n \r\nb:2\r\n\r\n", "a:1\rb:2", "a:1\r\rb:2\r"] {
            assert_eq!(keyed(text).await, records, "{text:?}");
        }
        let json = read_text(b"{\"value\":\"a\"}\r{\"value\":\"b\"}\r", InputFormat::Json).await;
        assert_eq!(json, values([b"a", b"b"]));

        for (text, value) in [("a:MSH\rPID", "MSH\rPID"), ("a:1\rx:y\n", "1\rx:y")] {
            let read = keyed(text).await;
            assert!(read[0].as_ref().is_err_and(|text| text.contains("has carriage returns")), "{read:?}");
            assert_eq!(read[1], Ok(ProducerRecord::key_value("a", value)));
        }
    }

    #[tokio::test]
    async fn a_raw_file_is_one_value() {
        for text in [&b""[..], b"a\nb\n\x00", b"\xef\xbb\xbfa\r\n", b"\xff\xfea\x00"] {
            assert_eq!(read_text(text, InputFormat::Raw).await, values([text]));
        }
    }

    #[tokio::test]
    async fn records_that_are_too_long_are_reported_and_skipped() {
        let long = vec![b'x'; LINE_BYTES_MAX + 1];
        let records = read_text(&[b"a\n", &long[..], b"\nb\n"].concat(), InputFormat::Lines).await;
        assert_eq!(records[1], Err("too long: Some(2)".to_owned()));
        assert_eq!([&records[0], &records[2]], values([b"a", b"b"]).iter().collect::<Vec<_>>()[..]);
        assert_eq!(read_text(&long, InputFormat::Raw).await, [Err("too long: None".to_owned())]);
    }

    #[tokio::test]
    async fn an_invalid_line_ends_the_input_and_is_reported_by_number() {
        let text = b"{\"value\":\"a\"}\n\n{\"value\":\"b\"}\n{\"value\" 1}\n{\"value\":\"c\"}\n";
        let records = read_text(text, InputFormat::Json).await;
        assert_eq!(records[..2], values([b"a", b"b"]));
        let error = records[2].as_ref().expect_err("bad JSON");
        assert!(
            error.starts_with("input, line 4: ")
                && error.ends_with("this line and all later lines were not sent"),
            "{error}"
        );
        assert_eq!(records.len(), 3);
    }
}
