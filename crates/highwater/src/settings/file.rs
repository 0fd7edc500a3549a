//! Reads settings from a TOML file. Problems are reported with their line and column.

use std::fs::File;
use std::io::Read as _;
use std::ops::Range;
use std::path::Path;

use highwater_server::{check_secret_file, contains_private_key};
use highwater_types::text_file::{self, NotText};
use toml::de::{DeArray, DeTable, DeValue};

use super::collected_values::CollectedValues;
use super::definitions::SETTINGS;
use super::setting::Setting;
use super::setting_error::{Origin, SettingError};

const FILE_BYTES_MAX: u64 = 256 << 10;
/// Maximum number of reported syntax errors. Any further ones are dropped.
const SYNTAX_PROBLEMS_MAX: usize = 10;
/// Maximum nesting depth of tables. Settings need two levels.
const DEPTH_MAX: usize = 4;

/// Reads the settings in the file into `values`.
pub(super) fn read(path: &Path, values: &mut CollectedValues) {
    let name = path.display().to_string();
    let mut bytes = Vec::new();
    // Read one byte more than the maximum, to detect files that are too large.
    let opened = File::open(path);
    if let Err(cause) = opened.and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        return values.reject_file(SettingError::Unreadable { path: name, cause });
    }
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return values.reject_file(SettingError::TooLarge { path: name, bytes_max: FILE_BYTES_MAX });
    }
    if contains_private_key(&String::from_utf8_lossy(&bytes))
        && let Err(exposed) = check_secret_file(path)
    {
        return values.reject_file(exposed.into());
    }
    read_bytes(name, &bytes, values);
}

fn read_bytes(path: String, bytes: &[u8], values: &mut CollectedValues) {
    let text = match text_file::decode(bytes) {
        Ok(text) => text,
        Err(NotText { line, column }) => {
            let origin = Origin::File { path, line, column };
            return values.reject_file(SettingError::NotText { origin });
        }
    };
    let text = &*text;
    let document = Document::new(path, text);
    let (table, errors) = DeTable::parse_recoverable(text);
    if errors.is_empty() {
        return document.walk(table.get_ref(), "", 1, values);
    }
    // After a syntax error, the rest of the file may have been parsed incorrectly, so none of its values are
    // used.
    for error in errors.into_iter().take(SYNTAX_PROBLEMS_MAX) {
        let origin = document.origin(&error.span().unwrap_or_default());
        values.reject_file(SettingError::Syntax { origin, message: error.message().to_owned() });
    }
}

/// Text of the file, with an index that maps byte positions to lines and columns.
struct Document<'t> {
    path: String,
    text: &'t str,
    /// Byte position of the start of each line.
    lines: Vec<usize>,
}

impl<'t> Document<'t> {
    fn new(path: String, text: &'t str) -> Self {
        let begins = text.match_indices('\n').map(|(end, _)| end + 1);
        Self { path, text, lines: std::iter::once(0).chain(begins).collect() }
    }

    fn origin(&self, span: &Range<usize>) -> Origin {
        self.place(span.start)
    }

    /// Converts a byte position to a line and column.
    fn place(&self, position: usize) -> Origin {
        let line = self.lines.partition_point(|begin| *begin <= position);
        let begin = self.lines[line - 1];
        let column = self.text.get(begin..position).map_or(0, |before| before.chars().count()) + 1;
        Origin::File { path: self.path.clone(), line, column }
    }

    /// Reads the settings in the table named `prefix` and its nested tables.
    fn walk(&self, table: &DeTable<'_>, prefix: &str, depth: usize, values: &mut CollectedValues) {
        for (key, value) in table {
            let name = if prefix.is_empty() {
                key.get_ref().to_string()
            } else {
                format!("{prefix}.{}", key.get_ref())
            };
            let origin = self.origin(&key.span());
            match (Setting::find(&name), value.get_ref()) {
                (Some(setting), found) => self.take(setting, found, self.origin(&value.span()), values),
                (None, DeValue::Table(table))
                    if depth < DEPTH_MAX && (!table.is_empty() || is_section(&name)) =>
                {
                    self.walk(table, &name, depth + 1, values);
                }
                (None, _) => {
                    let nearest = Setting::nearest(&name);
                    values.add_error(SettingError::Unknown { origin, name, nearest });
                }
            }
        }
    }

    fn take(
        &self,
        setting: &'static Setting,
        value: &DeValue<'_>,
        origin: Origin,
        values: &mut CollectedValues,
    ) {
        use super::value::Kind::{Bytes, Number, Share, Switch};
        match (setting.kind, value) {
            (Share, DeValue::Float(number)) => values.add(setting, number.as_str(), origin),
            (Number { .. } | Bytes { .. } | Share, DeValue::Integer(integer)) => {
                // i128 preserves out-of-range numbers for the error message.
                let text = match i128::from_str_radix(integer.as_str(), integer.radix()) {
                    Ok(number) => number.to_string(),
                    Err(_) => integer.as_str().to_owned(),
                };
                values.add(setting, &text, origin);
            }
            (Switch, DeValue::Boolean(switch)) => values.add(setting, &switch.to_string(), origin),
            (kind, DeValue::Array(array)) if kind.is_list() => self.take_list(setting, array, origin, values),
            (kind, DeValue::String(text))
                if !kind.is_list() && !matches!(kind, Number { .. } | Share | Switch) =>
            {
                values.add(setting, text, origin);
            }
            (_, other) => {
                let found = name_of_type(other);
                values.reject(setting, SettingError::WrongType { origin, setting, found });
            }
        }
    }

    /// Reads a list element by element, so that an error points to the invalid element.
    fn take_list(
        &self,
        setting: &'static Setting,
        array: &DeArray<'_>,
        origin: Origin,
        values: &mut CollectedValues,
    ) {
        let mut elements = Vec::new();
        for element in array {
            let place = self.origin(&element.span());
            match element.get_ref() {
                DeValue::String(text) => {
                    let is_one =
                        !text.trim().is_empty() && !text.contains(',') && setting.kind.parse(text).is_some();
                    if is_one {
                        elements.push(text.trim());
                    } else {
                        values.reject_value(setting, text, place);
                    }
                }
                other => {
                    let found = name_of_type(other);
                    values.reject(setting, SettingError::WrongType { origin: place, setting, found });
                }
            }
        }
        if elements.len() == array.len() {
            values.add(setting, &elements.join(","), origin);
        }
    }
}

fn is_section(name: &str) -> bool {
    SETTINGS.iter().any(|setting| setting.section_and_key().0 == name)
}

fn name_of_type(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "a string",
        DeValue::Integer(_) => "an integer",
        DeValue::Float(_) => "a float",
        DeValue::Boolean(_) => "a boolean",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "an array",
        DeValue::Table(_) => "a table",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(text: &[u8]) -> Vec<String> {
        let mut values = CollectedValues::default();
        read_bytes("f".to_owned(), text, &mut values);
        values.into_errors().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn errors_have_line_and_column() {
        for (text, place) in [
            ("[listen]\ngrpc = \"here\"", "f:2:8: listen.grpc takes an IP address"),
            ("node.id = 0", "f:1:11: node.id takes a whole number from 1"),
            ("node.id = -1", "f:1:11: node.id takes a whole number from 1"),
            ("node.id = 0xffffffffffffffffffffffff", "f:1:11: node.id takes a whole number from 1"),
            (
                "advertised.listeners = 1",
                "there is no setting advertised.listeners; did you mean advertise.kafka?",
            ),
            ("node = 1", "f:1:1: there is no setting node"),
            ("\n  [listn]\n  grpc = 1", "f:3:3: there is no setting listn.grpc; did you mean listen.grpc?"),
            ("[listen]\ninsecure = true", "f:2:1: there is no setting listen.insecure; did you mean insecure?"),
            (
                "insecure = \"yes\"",
                "f:1:12: insecure takes true or false, written as insecure = true; this is a string",
            ),
            ("shutdown.deadline = 10", "f:1:21: shutdown.deadline takes a time with its unit"),
            ("cluster.seeds = \"a:1\"", "written as seeds = [\"node-1.example.com:7400\""),
            ("cluster.seeds = [\"a:1\", \"b\"]", "f:1:25: cluster.seeds takes a list of host:port, not \"b\""),
            ("cluster.seeds = [\"a:1,b:1\"]", "f:1:18: cluster.seeds"),
            ("cluster.seeds = [\"a:1\", 5]", "f:1:25: cluster.seeds"),
            ("cluster.seeds = [\"a:1\", \"a:1\"]", "cluster.seeds contains a:1 twice"),
            ("cluster.first_voters = [\"1@a:1\", \"1@b:1\"]", "cluster.first_voters contains node 1 twice"),
            ("[node\nid = 1", "f:1:6: "),
            ("# \u{e9}\u{e9}\nid = ", "f:2:"),
            ("[node]\nid = 1\nid = 2", "f:3:1: duplicate key"),
        ] {
            let found = problems(text.as_bytes());
            assert!(found.iter().any(|found| found.contains(place)), "{text}\n{found:?}");
        }
        assert_eq!(problems(b"a = 1\n\xc3\xa9\xff"), ["f:2:2: is not UTF-8 text"]);
        assert_eq!(problems(b"[cluster]\nseeds = [\"a:1\", \"[::1]:2\"]\n[journal]\n"), [""; 0]);
    }

    #[test]
    fn encodings_and_line_endings_do_not_matter() {
        let text = "# caf\u{e9}\r\nnode.id = 0\r\n";
        let utf16: Vec<u8> =
            "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        for saved in [text.as_bytes(), format!("\u{feff}{text}").as_bytes(), &utf16] {
            let found = problems(saved);
            assert!(found.len() == 1 && found[0].starts_with("f:2:11: node.id takes"), "{found:?}");
        }
    }

    #[test]
    fn truncated_and_corrupted_files_do_not_panic() {
        let text = super::super::example_file::uncommented();
        assert_eq!(problems(text.as_bytes()), [""; 0]);
        for end in 0..text.len() {
            problems(&text.as_bytes()[..end]);
        }
        for position in 0..text.len() {
            for byte in [b'[', b'"', b'=', b'\n', b'.', b'{', 0, 0xff] {
                let mut bytes = text.clone().into_bytes();
                bytes[position] = byte;
                problems(&bytes);
            }
        }
    }

    #[test]
    fn deep_nesting_is_an_error_and_does_not_overflow_the_stack() {
        let bytes_max = usize::try_from(FILE_BYTES_MAX).expect("small");
        for text in [
            format!("{}a=1", "a.".repeat(bytes_max / 2 - 2)),
            format!("[{}a]", "a.".repeat(bytes_max / 2 - 2)),
            format!("a={}", "[".repeat(bytes_max - 2)),
            format!("a={}", "{a=".repeat(bytes_max / 3 - 2)),
            "[[a]]\n".repeat(bytes_max / 6),
        ] {
            assert!(!problems(text.as_bytes()).is_empty());
        }
    }
}
