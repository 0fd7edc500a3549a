//! Estimates the memory of the lists in a request while its bytes pass by. An empty record takes 2 bytes on the wire,
//! and 120 when it is decoded.
//!
//! Batches and values are skipped in one step. Malformed bytes are left for the decoder to report.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{FieldDescriptorProto, FileDescriptorSet};

/// About the size of a record, the only element that clients send by the million.
const MESSAGE_BYTES: usize = 128;
/// The decoder refuses less than this.
const DEPTH_MAX: usize = 128;

static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::load);

/// Follows one message.
#[derive(Debug, Default)]
pub(super) struct DecodedSize {
    bytes: usize,
    position: usize,
    /// The type and the end (exclusive) of each enclosing message. Empty after malformed bytes.
    open: Vec<(usize, usize)>,
    expected: Expected,
    /// Bytes to pass before the next varint.
    skipped: usize,
    varint: u64,
    shift: u32,
}

/// The meaning of the next varint.
#[derive(Debug, Default)]
enum Expected {
    #[default]
    Tag,
    Number,
    Length(Field),
}

impl DecodedSize {
    /// Returns `None` for a method outside of Highwater's API.
    pub(super) fn of_request(path: &str) -> Option<Self> {
        Some(Self { open: vec![(*SCHEMA.requests.get(path)?, usize::MAX)], ..Self::default() })
    }

    /// Returns the estimate for all bytes so far.
    pub(super) fn advance(&mut self, mut data: &[u8]) -> usize {
        while !self.open.is_empty() {
            let passed = self.skipped.min(data.len());
            self.skipped -= passed;
            self.position += passed;
            let Some((&byte, rest)) = data[passed..].split_first() else { break };
            data = rest;
            if self.shift == 0 && matches!(self.expected, Expected::Tag) {
                while self.open.last().is_some_and(|(_, end)| *end <= self.position) {
                    self.open.pop();
                }
            }
            self.position += 1;
            self.varint |= u64::from(byte & 0x7f).checked_shl(self.shift).unwrap_or(0);
            self.shift += 7;
            if byte < 0x80 {
                let value = usize::try_from(self.varint).unwrap_or(usize::MAX);
                (self.varint, self.shift) = (0, 0);
                self.on_varint(value);
            }
        }
        self.bytes
    }

    fn on_varint(&mut self, value: usize) {
        match std::mem::take(&mut self.expected) {
            Expected::Tag => self.on_tag(value >> 3, value & 7),
            Expected::Number => {}
            Expected::Length(_) if self.open.len() > DEPTH_MAX => self.open.clear(),
            Expected::Length(Field { message: Some(message), .. }) => {
                self.open.push((message, self.position.saturating_add(value)));
            }
            Expected::Length(field) => {
                self.skipped = value;
                if field.is_number {
                    // Each byte of a packed list can be an element.
                    self.bytes = self.bytes.saturating_add(value.saturating_mul(field.element_bytes));
                }
            }
        }
    }

    fn on_tag(&mut self, number: usize, wire_type: usize) {
        let known = self.open.last().and_then(|(message, _)| SCHEMA.messages[*message].get(&number));
        let field = known.copied().unwrap_or_default();
        self.bytes = self.bytes.saturating_add(field.element_bytes);
        match wire_type {
            0 => self.expected = Expected::Number,
            1 => self.skipped = 8,
            2 => self.expected = Expected::Length(field),
            // Proto3 has no groups. The decoder would skip one, so it could hide what follows from this estimate.
            3 => self.bytes = usize::MAX,
            5 => self.skipped = 4,
            _ => self.open.clear(),
        }
    }
}

/// A type is an index into `messages`.
struct Schema {
    /// By the path of the method.
    requests: BTreeMap<String, usize>,
    messages: Vec<BTreeMap<usize, Field>>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Field {
    /// 0 unless the field is a list or a map.
    element_bytes: usize,
    is_number: bool,
    message: Option<usize>,
}

impl Schema {
    fn load() -> Self {
        let files =
            FileDescriptorSet::decode(highwater_proto::DESCRIPTORS).expect("generated with the code").file;
        let (mut types, mut messages, mut unvisited) = (BTreeMap::new(), Vec::new(), Vec::new());
        for file in &files {
            unvisited.extend(file.message_type.iter().map(|message| (format!(".{}", file.package()), message)));
        }
        while let Some((scope, message)) = unvisited.pop() {
            let name = format!("{scope}.{}", message.name());
            unvisited.extend(message.nested_type.iter().map(|nested| (name.clone(), nested)));
            types.insert(name, messages.len());
            messages.push(message);
        }
        let mut requests = BTreeMap::new();
        for file in &files {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    requests.extend(types.get(method.input_type()).map(|request| (path, *request)));
                }
            }
        }
        let field = |field: &FieldDescriptorProto| {
            let (bytes, is_number) = match field.r#type() {
                Type::Message => (MESSAGE_BYTES, false),
                Type::String | Type::Bytes => (size_of::<bytes::Bytes>(), false),
                _ => (size_of::<u64>(), true),
            };
            let element_bytes = if field.label() == Label::Repeated { bytes } else { 0 };
            (
                field.number() as usize,
                Field { element_bytes, is_number, message: types.get(field.type_name()).copied() },
            )
        };
        Self {
            requests,
            messages: messages.iter().map(|message| message.field.iter().map(field).collect()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::v1;

    use super::*;

    #[test]
    fn records_and_headers_are_counted_however_the_request_is_cut() {
        let (value, headers) = (Some(vec![0x1b; 200].into()), vec![v1::Header::default(); 2]);
        let records = vec![v1::Record { value, headers, timestamp_ms: Some(-1), ..Default::default() }; 5];
        let data = Some(v1::produce_request::Data::Records(v1::RecordList { records }));
        let request = v1::ProduceRequest { data, ..Default::default() }.encode_to_vec();
        for cut in 1..=request.len() {
            let mut size = DecodedSize::of_request("/highwater.v1.LogService/Produce").expect("known");
            assert_eq!(request.chunks(cut).map(|chunk| size.advance(chunk)).max(), Some(15 * MESSAGE_BYTES));
        }
    }
}
