//! The messages and enums of a schema and its imports, as tables for reading and writing records.
//!
//! They take a fraction of the memory of the linker's descriptors, and a look-up touches no shared reference count.

use std::collections::HashMap;
use std::ops::Index;

use prost::encoding::WireType;
use prost_reflect::{Cardinality, EnumDescriptor, FileDescriptor, MessageDescriptor, Syntax};
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::Type;

use crate::error::SchemaError;

/// Required fields of one message. Validation has a bit for each on the stack.
pub(super) const REQUIRED_FIELDS_MAX: usize = 1024;
/// Upper estimate of the memory for a field or an enum value, without its name: table entries and allocations.
const MEMBER_BYTES: usize = 320;
/// The same for a message or an enum.
const TYPE_BYTES: usize = 640;

pub(super) struct Types {
    pub(super) package: Box<str>,
    /// The outermost messages of the file that the indexes of a record refer to.
    pub(super) top_level: Box<[MessageId]>,
    messages: Box<[Message]>,
    enums: Box<[Enum]>,
    message_ids: Positions,
}

type Positions = HashMap<Box<str>, usize>;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct MessageId(usize);

#[derive(Clone, Copy, PartialEq)]
pub(super) struct EnumId(usize);

pub(super) struct Message {
    /// With its package.
    pub(super) name: Box<str>,
    /// Sorted by number, with the known extensions.
    pub(super) fields: Box<[Field]>,
    pub(super) oneofs: Box<[Box<str>]>,
    /// The sorted numbers of the required fields.
    pub(super) required: Box<[u32]>,
    /// The numbers of the fields that have a value even if a record lacks them.
    pub(super) never_unset: Box<[u32]>,
    /// The messages declared inside, without the entries of maps.
    pub(super) nested: Box<[MessageId]>,
    /// The index of each of `nested` if the entries of maps count. `None` if their positions are unknown.
    pub(super) counted_indexes: Option<Box<[usize]>>,
    pub(super) map_count: usize,
    pub(super) form: JsonForm,
    /// By name and by JSON name.
    field_positions: Positions,
}

pub(super) struct Field {
    /// An extension has its full name, in brackets.
    pub(super) name: Box<str>,
    pub(super) number: u32,
    pub(super) kind: Kind,
    pub(super) wire_type: WireType,
    pub(super) label: Label,
    /// A position in [`Message::oneofs`].
    pub(super) oneof: Option<usize>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Scalar(Type),
    Enum(EnumId),
    /// Also a group.
    Message(MessageId),
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Label {
    /// A plain field of proto3, which writers leave out if it has the default value.
    Implicit,
    Optional,
    Required,
    Repeated,
    /// Repeated numbers that writers put behind one tag. Readers accept both ways.
    Packed,
    Map,
}

/// How a message looks in JSON. Only well-known types are not objects of their fields.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum JsonForm {
    Object,
    /// The value of its only field.
    Wrapper,
    /// Any JSON value.
    Value,
    Timestamp,
    Duration,
    Any,
}

pub(super) struct Enum {
    pub(super) name: Box<str>,
    /// Of aliases, the first.
    pub(super) names: HashMap<i32, Box<str>>,
    pub(super) numbers: HashMap<Box<str>, i32>,
    /// An enum of proto2 has no values but the declared ones.
    pub(super) is_closed: bool,
}

impl Types {
    /// The file's package and outermost messages are those that records can name.
    pub(super) fn new(file: &FileDescriptor, has_map_positions: bool) -> Result<Self, SchemaError> {
        let pool = file.parent_pool();
        let ids = Ids {
            messages: pool.all_messages().map(|each| each.full_name().into()).zip(0..).collect(),
            enums: pool.all_enums().map(|each| each.full_name().into()).zip(0..).collect(),
        };
        let messages: Box<[_]> =
            pool.all_messages().map(|each| Message::new(&each, &ids, has_map_positions)).collect();
        if messages.iter().any(|message| message.required.len() > REQUIRED_FIELDS_MAX) {
            return Err(SchemaError::TooLarge {
                what: "required fields in one message",
                max: REQUIRED_FIELDS_MAX,
            });
        }
        Ok(Self {
            package: file.package_name().into(),
            top_level: file.messages().map(|each| ids.message(&each)).collect(),
            messages,
            enums: pool.all_enums().map(|each| Enum::new(&each)).collect(),
            message_ids: ids.messages,
        })
    }

    pub(super) fn find(&self, full_name: &str) -> Option<MessageId> {
        self.message_ids.get(full_name).copied().map(MessageId)
    }

    /// Returns the message that a `google.protobuf.Any` names.
    pub(super) fn find_by_url(&self, url: &str) -> Option<&Message> {
        Some(&self[self.find(url.rsplit_once('/')?.1)?])
    }

    /// Returns a field's type as a `.proto` file names it.
    pub(super) fn type_name(&self, field: &Field) -> String {
        match field.kind {
            Kind::Scalar(scalar) => keyword(scalar),
            Kind::Enum(id) => self[id].name.to_string(),
            Kind::Message(_) if field.label == Label::Map => "map".to_owned(),
            Kind::Message(id) if field.wire_type == WireType::StartGroup => format!("group {}", self[id].name),
            Kind::Message(id) => self[id].name.to_string(),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        // Each name is stored at most twice.
        let messages = self.messages.iter();
        let types = messages.clone().map(|each| &each.name).chain(self.enums.iter().map(|each| &each.name));
        let fields = messages.flat_map(|each| each.field_positions.keys().chain(&each.oneofs));
        let members = fields.chain(self.enums.iter().flat_map(|each| each.numbers.keys()));
        let sizes = types
            .map(|name| TYPE_BYTES + 2 * name.len())
            .chain(members.map(|name| MEMBER_BYTES + 2 * name.len()));
        self.package.len() + sizes.sum::<usize>()
    }
}

impl Index<MessageId> for Types {
    type Output = Message;

    fn index(&self, id: MessageId) -> &Message {
        &self.messages[id.0]
    }
}

impl Index<EnumId> for Types {
    type Output = Enum;

    fn index(&self, id: EnumId) -> &Enum {
        &self.enums[id.0]
    }
}

impl Message {
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        // Most messages number their fields from 1, without gaps.
        let guess = self.fields.get(number.wrapping_sub(1) as usize).filter(|field| field.number == number);
        guess.or_else(|| {
            Some(&self.fields[self.fields.binary_search_by_key(&number, |field| field.number).ok()?])
        })
    }

    pub(super) fn field_named(&self, name: &str) -> Option<&Field> {
        self.field_positions.get(name).map(|&position| &self.fields[position])
    }

    fn new(message: &MessageDescriptor, ids: &Ids, has_map_positions: bool) -> Self {
        let own = message.fields().map(|field| {
            let label = match field.cardinality() {
                Cardinality::Repeated if field.is_map() && !field.is_group() => Label::Map,
                Cardinality::Repeated if field.is_packed() => Label::Packed,
                Cardinality::Repeated => Label::Repeated,
                Cardinality::Required => Label::Required,
                Cardinality::Optional if field.supports_presence() => Label::Optional,
                Cardinality::Optional => Label::Implicit,
            };
            let declared = field.field_descriptor_proto();
            let oneof =
                declared.oneof_index.filter(|_| !declared.proto3_optional()).map(|index| index as usize);
            Field { oneof, ..ids.field(field.name(), declared, &field.kind(), label) }
        });
        let extensions = message.extensions().map(|field| {
            let label = match field.cardinality() {
                Cardinality::Repeated if field.is_packed() => Label::Packed,
                Cardinality::Repeated => Label::Repeated,
                Cardinality::Required | Cardinality::Optional => Label::Optional,
            };
            ids.field(field.json_name(), field.field_descriptor_proto(), &field.kind(), label)
        });
        let mut fields: Box<[_]> = own.chain(extensions).collect();
        fields.sort_unstable_by_key(|field| field.number);
        let numbers = |wanted: fn(&Field) -> bool| {
            fields.iter().filter(|each| wanted(each)).map(|each| each.number).collect()
        };
        let json_names = fields.iter().zip(0..).filter_map(|(field, position)| {
            Some((message.get_field(field.number)?.json_name().into(), position))
        });
        let declared = || message.child_messages().enumerate().filter(|(_, each)| !each.is_map_entry());
        Self {
            name: message.full_name().into(),
            oneofs: message.oneofs().map(|oneof| oneof.name().into()).collect(),
            required: numbers(|field| field.label == Label::Required),
            never_unset: numbers(|field| field.label == Label::Implicit || field.is_repeated()),
            nested: declared().map(|(_, each)| ids.message(&each)).collect(),
            counted_indexes: has_map_positions.then(|| declared().map(|(index, _)| index).collect()),
            map_count: message.child_messages().filter(MessageDescriptor::is_map_entry).count(),
            form: JsonForm::of(message),
            field_positions: json_names.chain(fields.iter().map(|field| field.name.clone()).zip(0..)).collect(),
            fields,
        }
    }
}

impl Field {
    pub(super) fn is_repeated(&self) -> bool {
        matches!(self.label, Label::Repeated | Label::Packed | Label::Map)
    }

    /// Bools and enums count as numbers.
    pub(super) fn is_number(&self) -> bool {
        matches!(self.wire_type, WireType::Varint | WireType::ThirtyTwoBit | WireType::SixtyFourBit)
    }
}

impl JsonForm {
    fn of(message: &MessageDescriptor) -> Self {
        match message.parent_file().name().strip_prefix("google/protobuf/") {
            Some("struct.proto") if message.name() == "Value" => Self::Value,
            Some("struct.proto" | "wrappers.proto") if !message.is_map_entry() => Self::Wrapper,
            Some("timestamp.proto") => Self::Timestamp,
            Some("duration.proto") => Self::Duration,
            Some("any.proto") => Self::Any,
            _ => Self::Object,
        }
    }
}

impl Enum {
    /// Returns whether JSON shows this enum's value as `null`.
    pub(super) fn is_null(&self) -> bool {
        &*self.name == "google.protobuf.NullValue"
    }

    pub(super) fn allows(&self, number: i32) -> bool {
        !self.is_closed || self.names.contains_key(&number)
    }

    fn new(enumeration: &EnumDescriptor) -> Self {
        let values = &enumeration.enum_descriptor_proto().value;
        Self {
            name: enumeration.full_name().into(),
            names: values.iter().rev().map(|value| (value.number(), value.name().into())).collect(),
            numbers: values.iter().map(|value| (value.name().into(), value.number())).collect(),
            is_closed: enumeration.parent_file().syntax() == Syntax::Proto2,
        }
    }
}

/// Returns the name of a scalar type, such as `int32`.
pub(super) fn keyword(scalar: Type) -> String {
    scalar.as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase()
}

/// The positions that types will have in their tables, by full name.
struct Ids {
    messages: Positions,
    enums: Positions,
}

impl Ids {
    fn message(&self, message: &MessageDescriptor) -> MessageId {
        MessageId(self.messages[message.full_name()])
    }

    fn field(
        &self,
        name: &str,
        declared: &FieldDescriptorProto,
        kind: &prost_reflect::Kind,
        label: Label,
    ) -> Field {
        let is_group = declared.r#type() == Type::Group && kind.as_message().is_some();
        Field {
            name: name.into(),
            number: declared.number() as u32,
            kind: match kind {
                prost_reflect::Kind::Message(message) => Kind::Message(self.message(message)),
                prost_reflect::Kind::Enum(enumeration) => {
                    Kind::Enum(EnumId(self.enums[enumeration.full_name()]))
                }
                _ => Kind::Scalar(declared.r#type()),
            },
            wire_type: if is_group { WireType::StartGroup } else { kind.wire_type() },
            label,
            oneof: None,
        }
    }
}
