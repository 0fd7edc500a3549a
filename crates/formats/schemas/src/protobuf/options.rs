//! Prints options and constants for the canonical text: built-in options first, each kind in the order of its numbers.

use std::collections::HashSet;

use prost_reflect::{DescriptorPool, DynamicMessage, Kind, Value};

use super::built_in::CONFLUENT_OPTIONS;
use super::printer::{Form, TOO_LONG_TEXT};
use super::textual_options::TextualOptions;
use crate::error::SchemaError;
use crate::limits::SCHEMA_BYTES_MAX;

/// Java's clients drop these when they print a generated class. They change no record.
const DROPPED_BY_JAVA: [&str; 4] =
    ["lazy", "unverified_lazy", "weak", "deprecated_legacy_json_field_conflicts"];

/// Prints the options of one file.
pub(super) struct OptionPrinter<'a> {
    form: Form,
    textual: &'a TextualOptions,
    /// Names in inner scopes, which can hide a package of the same name.
    inner_names: HashSet<String>,
    /// A long name can repeat for each byte of a descriptor, so names are counted before they are printed.
    name_bytes: usize,
}

impl<'u> OptionPrinter<'u> {
    pub(super) fn new(pool: &DescriptorPool, textual: &'u TextualOptions, form: Form) -> Self {
        let packages = pool.file_descriptor_protos().flat_map(|file| file.package().split('.').skip(1));
        let messages = pool.all_messages().map(|message| message.name().to_owned());
        Self {
            form,
            textual,
            inner_names: packages.map(str::to_owned).chain(messages).collect(),
            name_bytes: 0,
        }
    }

    /// Returns each option of the declaration with the full name `owner`, as `name = value`. In a descriptor, an option
    /// that no imported file declares has no name, and is left out.
    pub(super) fn assignments(
        &mut self,
        owner: &str,
        options: &DynamicMessage,
    ) -> Result<Vec<String>, SchemaError> {
        let mut printed = Vec::new();
        let is_meaning = self.form.is_meaning();
        // Compilers refuse `map_entry` in a text.
        let is_dropped = |name: &str| name == "map_entry" || (is_meaning && DROPPED_BY_JAVA.contains(&name));
        for (field, value) in options.fields().filter(|(field, _)| !is_dropped(field.name())) {
            self.assign(&format!("{} = ", field.name()), &field.kind(), value, &mut printed)?;
        }
        for (extension, value) in options.extensions() {
            if self.form == Form::MeaningWithoutCustomOptions
                && extension.parent_file().name() != CONFLUENT_OPTIONS
            {
                continue;
            }
            // Clients look for `(confluent.field_meta)` as it is usually written, so the dot is there only if needed.
            let name = extension.full_name();
            let is_clear = name.split_once('.').is_some_and(|(first, _)| !self.inner_names.contains(first));
            let dot = if is_clear && !is_meaning { "" } else { "." };
            self.assign(&format!("({dot}{name}) = "), &extension.kind(), value, &mut printed)?;
        }
        if is_meaning {
            printed.extend(self.textual.values(owner));
        } else {
            printed.extend(self.textual.assignments(owner));
        }
        Ok(printed)
    }

    /// Adds `prefix` and a constant to `printed`, once for each element if the value is a list or a map.
    pub(super) fn assign(
        &mut self,
        prefix: &str,
        kind: &Kind,
        value: &Value,
        printed: &mut Vec<String>,
    ) -> Result<(), SchemaError> {
        let constant = match value {
            Value::List(list) => {
                return list.iter().try_for_each(|each| self.assign(prefix, kind, each, printed));
            }
            Value::Map(map) => {
                let entry = kind.as_message().expect("a map consists of messages");
                let mut entries: Vec<_> = map.iter().collect();
                entries.sort_unstable_by_key(|&(key, _)| key);
                for (key, value) in entries {
                    let mut fields = Vec::new();
                    self.assign(
                        "key: ",
                        &entry.map_entry_key_field().kind(),
                        &key.clone().into(),
                        &mut fields,
                    )?;
                    self.assign("value: ", &entry.map_entry_value_field().kind(), value, &mut fields)?;
                    printed.push(format!("{}{}", self.counted(prefix)?, in_braces(&fields)));
                }
                return Ok(());
            }
            Value::Message(message) => self.message(message)?,
            Value::EnumNumber(number) => match kind.as_enum().and_then(|each| each.get_value(*number)) {
                Some(value) => self.counted(value.name())?.to_owned(),
                None => number.to_string(),
            },
            Value::Bool(value) => value.to_string(),
            Value::I32(value) => value.to_string(),
            Value::I64(value) => value.to_string(),
            Value::U32(value) => value.to_string(),
            Value::U64(value) => value.to_string(),
            Value::F32(value) => format!("{value:?}").to_ascii_lowercase(),
            Value::F64(value) => format!("{value:?}").to_ascii_lowercase(),
            Value::String(value) => quoted(value.as_bytes()),
            Value::Bytes(value) if self.form.is_meaning() => quoted(as_java_reads(value).as_bytes()),
            Value::Bytes(value) => quoted(value),
        };
        printed.push(format!("{}{constant}", self.counted(prefix)?));
        Ok(())
    }

    fn message(&mut self, message: &DynamicMessage) -> Result<String, SchemaError> {
        let mut fields = Vec::new();
        for (field, value) in message.fields() {
            let kind = field.kind();
            let name =
                kind.as_message().filter(|_| field.is_group()).map_or(field.name(), |group| group.name());
            self.assign(&format!("{name}: "), &kind, value, &mut fields)?;
        }
        for (extension, value) in message.extensions() {
            self.assign(&format!("[{}]: ", extension.full_name()), &extension.kind(), value, &mut fields)?;
        }
        Ok(in_braces(&fields))
    }

    fn counted<'a>(&mut self, name: &'a str) -> Result<&'a str, SchemaError> {
        self.name_bytes += name.len();
        if self.name_bytes > SCHEMA_BYTES_MAX { Err(TOO_LONG_TEXT) } else { Ok(name) }
    }
}

/// Returns a string literal. Which characters it escapes does not depend on the version of Unicode.
pub(super) fn quoted(bytes: &[u8]) -> String {
    let octal = |byte: u8| format!("\\{byte:03o}");
    let mut literal = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' | '\n' | '\r' | '\t' => literal.extend(character.escape_default()),
                _ if character.is_ascii_control() => literal.push_str(&octal(character as u8)),
                _ => literal.push(character),
            }
        }
        literal.extend(chunk.invalid().iter().copied().map(octal));
    }
    literal + "\""
}

/// Java reads the escape of a byte as a character, and prints that in UTF-8.
pub(super) fn as_java_reads(bytes: &[u8]) -> String {
    let chunks = bytes.utf8_chunks();
    chunks
        .flat_map(|chunk| chunk.valid().chars().chain(chunk.invalid().iter().copied().map(char::from)))
        .collect()
}

fn in_braces(fields: &[String]) -> String {
    if fields.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", fields.join(", ")) }
}
