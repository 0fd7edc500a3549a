//! Counts what the files of a schema declare, and checks the rules of Protobuf that the linker takes for granted.
//!
//! The linker panics on some broken rules, and collects errors without a limit on others.

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::invalid;
use super::source::is_in_word;
use crate::error::SchemaError;

/// Messages, fields, enum values, ranges, imports and so on, in all files. The linker needs up to 4 KiB for each.
pub(super) const DECLARATIONS_MAX: usize = 10_000;
/// Length of a full name. The linker copies a message's name for each of its fields.
pub(super) const NAME_BYTES_MAX: usize = 300;
/// Nesting of declarations and of the values of options. `protoc` stops at 31 nested messages.
pub(super) const NESTING_MAX: usize = 32;
/// The linker finds an extension by a linear search.
const EXTENSIONS_MAX: usize = 1000;

pub(super) const TOO_MANY_DECLARATIONS: SchemaError =
    SchemaError::TooLarge { what: "declarations with its references", max: DECLARATIONS_MAX };
pub(super) const TOO_LONG_NAME: SchemaError =
    SchemaError::TooLarge { what: "bytes in a full name", max: NAME_BYTES_MAX };
pub(super) const TOO_DEEP: SchemaError = SchemaError::TooLarge { what: "levels of nesting", max: NESTING_MAX };

/// What the files have declared so far.
#[derive(Default)]
pub(super) struct Declarations {
    count: usize,
    /// The number of each extension, and the end of the extended message's name, starting with a dot.
    extensions: Vec<(i32, String)>,
}

impl Declarations {
    pub(super) fn add_file(&mut self, file: &FileDescriptorProto) -> Result<(), SchemaError> {
        let package = file.package();
        if !package.is_empty() {
            package.split('.').try_fold(String::new(), |scope, part| self.name(&scope, part))?;
        }
        for service in &file.service {
            let name = self.name(package, service.name())?;
            for method in &service.method {
                self.name(&name, method.name())?;
            }
        }
        file.message_type.iter().try_for_each(|each| self.message(package, each))?;
        file.enum_type.iter().try_for_each(|each| self.enumeration(package, each))?;
        file.extension.iter().try_for_each(|each| self.extension(package, each))
    }

    pub(super) fn add(&mut self, count: usize) -> Result<(), SchemaError> {
        self.count += count;
        if self.count > DECLARATIONS_MAX { Err(TOO_MANY_DECLARATIONS) } else { Ok(()) }
    }

    fn message(&mut self, scope: &str, message: &DescriptorProto) -> Result<(), SchemaError> {
        let name = self.name(scope, message.name())?;
        if scope == "google.protobuf" && name.ends_with("Options") {
            return Err(invalid(
                &name,
                "this name belongs to google/protobuf/descriptor.proto: import that file",
            ));
        }
        if claims_to_be_map_entry(message) && !has_key_and_value(message) {
            return Err(invalid(
                &name,
                "a map entry has only an integer, bool or string 'key = 1', and 'value = 2'",
            ));
        }
        for oneof in &message.oneof_decl {
            self.name(&name, oneof.name())?;
        }
        let reserved = message.reserved_range.iter().map(|range| (range.start(), range.end()));
        let extensible = message.extension_range.iter().map(|range| (range.start(), range.end()));
        self.ranges(
            &name,
            reserved.chain(extensible).map(|(start, end)| (start, end.saturating_sub(1))).collect(),
        )?;
        self.add(message.reserved_name.len())?;
        message.field.iter().try_for_each(|each| self.field(&name, each).map(drop))?;
        message.nested_type.iter().try_for_each(|each| self.message(&name, each))?;
        message.enum_type.iter().try_for_each(|each| self.enumeration(&name, each))?;
        message.extension.iter().try_for_each(|each| self.extension(&name, each))
    }

    fn enumeration(&mut self, scope: &str, enumeration: &EnumDescriptorProto) -> Result<(), SchemaError> {
        let name = self.name(scope, enumeration.name())?;
        for value in &enumeration.value {
            self.name(scope, value.name())?;
        }
        self.add(enumeration.reserved_name.len())?;
        self.ranges(
            &name,
            enumeration.reserved_range.iter().map(|range| (range.start(), range.end())).collect(),
        )
    }

    fn extension(&mut self, scope: &str, extension: &FieldDescriptorProto) -> Result<(), SchemaError> {
        let name = self.field(scope, extension)?;
        if self.extensions.len() == EXTENSIONS_MAX {
            return Err(SchemaError::TooLarge { what: "extensions", max: EXTENSIONS_MAX });
        }
        let (number, message) =
            (extension.number(), format!(".{}", extension.extendee().trim_start_matches('.')));
        let is_same = |other: &str| other.ends_with(&message) || message.ends_with(other);
        if self.extensions.iter().any(|(taken, other)| *taken == number && is_same(other)) {
            return Err(invalid(
                &name,
                &format!("another extension of {} has the number {number}", &message[1..]),
            ));
        }
        self.extensions.push((number, message));
        Ok(())
    }

    fn field(&mut self, scope: &str, field: &FieldDescriptorProto) -> Result<String, SchemaError> {
        let name = self.name(scope, field.name())?;
        if field.r#type() == Type::Bytes && !is_escaped_bytes(field.default_value()) {
            return Err(invalid(&name, "its default has an invalid escape"));
        }
        Ok(name)
    }

    /// Checks ranges whose ends are inclusive.
    fn ranges(&mut self, owner: &str, mut ranges: Vec<(i32, i32)>) -> Result<(), SchemaError> {
        ranges.sort_unstable();
        if let Some((first, last)) = ranges.iter().find(|(first, last)| first > last) {
            return Err(invalid(owner, &format!("the range {first} to {last} is empty")));
        }
        if let Some(pair) = ranges.windows(2).find(|pair| pair[1].0 <= pair[0].1) {
            return Err(invalid(owner, &format!("two of its ranges contain the number {}", pair[1].0)));
        }
        self.add(ranges.len())
    }

    /// Counts a declaration, and returns its full name.
    fn name(&mut self, scope: &str, name: &str) -> Result<String, SchemaError> {
        self.add(1)?;
        let full_name = if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") };
        if full_name.len() > NAME_BYTES_MAX {
            return Err(TOO_LONG_NAME);
        }
        if !name.starts_with(|first: char| !first.is_ascii_digit()) || !name.chars().all(is_in_word) {
            return Err(invalid("the descriptor", &format!("{full_name:?} is not a valid name")));
        }
        Ok(full_name)
    }
}

pub(super) fn claims_to_be_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| {
        let mut enabled = options.uninterpreted_option.iter().filter(|option| option.identifier_value() == "true");
        options.map_entry()
            || enabled.any(|option| matches!(&option.name[..], [name] if name.name_part == "map_entry" && !name.is_extension))
    })
}

fn has_key_and_value(entry: &DescriptorProto) -> bool {
    let field = |name, number| {
        entry
            .field
            .iter()
            .find(|field| (field.name(), field.number(), field.label()) == (name, number, Label::Optional))
    };
    let (Some(key), Some(_)) = (field("key", 1), field("value", 2)) else { return false };
    entry.field.len() == 2
        && entry.nested_type.is_empty()
        && entry.enum_type.is_empty()
        && entry.extension.is_empty()
        && entry.extension_range.is_empty()
        && key.type_name().is_empty()
        && !matches!(key.r#type(), Type::Float | Type::Double | Type::Bytes)
}

/// Compilers write a default as ASCII, with octal escapes up to `\377`.
fn is_escaped_bytes(default: &str) -> bool {
    let mut escapes = default.split(r"\\").flat_map(|part| part.split('\\').skip(1));
    default.is_ascii() && !escapes.any(|escape| escape.starts_with(['4', '5', '6', '7']))
}
