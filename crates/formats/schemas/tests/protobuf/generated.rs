//! Generated schemas and records, with `prost-reflect` as the independent reader and writer.

use base64::prelude::{BASE64_STANDARD, Engine};
use highwater_harness::seeds;
use highwater_schemas::{Format, Schema};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::canonical_text::golden;
use super::{decode, descriptor, encode, parse, validate};

const TYPES: [&str; 17] = [
    "int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32", "sfixed64",
    "bool", "float", "double", "string", "bytes", "E", "Inner",
];
const PLACES: [&str; 8] = ["absent", "plain", "optional", "repeated", "repeated", "map", "first", "second"];

/// The fields 1 to 4 of `Outer` and of `Inner`, each with its place and its type.
#[derive(Clone)]
struct Plan {
    syntax: &'static str,
    fields: [(&'static str, &'static str); 8],
}

impl Plan {
    fn new(random: &mut StdRng) -> Self {
        let mut fields = std::array::from_fn(|_| (pick(random, &PLACES), pick(random, &TYPES)));
        fields[0].1 = "Inner";
        Self { syntax: pick(random, &["proto2", "proto3"]), fields }
    }

    fn changed(mut self, random: &mut StdRng) -> Self {
        for _ in 0..random.random_range(1..3) {
            let (place, kind) = &mut self.fields[random.random_range(0..8)];
            if random.random() { *place = pick(random, &PLACES) } else { *kind = pick(random, &TYPES) }
        }
        self
    }

    fn compile(&self) -> (Schema, MessageDescriptor) {
        let (outer, inner) =
            (self.body(&self.fields[..4]), self.body(&self.fields[4..]).replace("Inner", "Leaf"));
        let schema = parse(&format!(
            "syntax = '{}'; message Outer {{ {outer} }} message Inner {{ {inner} }} message Leaf {{}} enum E {{ A = 0; B = 1; }}",
            self.syntax
        ));
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_proto(descriptor(&schema)).expect("a valid descriptor");
        (schema, pool.get_message_by_name("Outer").expect("it is declared"))
    }

    fn body(&self, fields: &[(&str, &str)]) -> String {
        let (mut body, mut oneofs) = (String::new(), [String::new(), String::new()]);
        for (&(place, kind), number) in fields.iter().zip(1..) {
            let rest = format!("f{number} = {number};");
            match place {
                "absent" => {}
                "first" | "second" => oneofs[usize::from(place == "second")] += &format!("{kind} {rest}"),
                "map" => body += &format!("map<sint64, {kind}> {rest}"),
                "plain" if self.syntax == "proto2" => body += &format!("required {kind} {rest}"),
                "plain" => body += &format!("{kind} {rest}"),
                label => body += &format!("{label} {kind} {rest}"),
            }
        }
        let oneofs = oneofs.iter().zip(1..).filter(|(members, _)| !members.is_empty());
        oneofs.fold(body, |body, (members, number)| format!("{body} oneof o{number} {{ {members} }}"))
    }
}

fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())]
}

/// Returns a message whose scalars are made from `numbers`.
fn message(random: &mut StdRng, kind: &MessageDescriptor, numbers: &[i64]) -> DynamicMessage {
    let mut message = DynamicMessage::new(kind.clone());
    for field in kind.fields() {
        let generated = match field.kind() {
            _ if !field.is_required() && random.random_bool(0.3) => continue,
            Kind::Message(entry) if field.is_map() => {
                let key = prost_reflect::MapKey::I64(pick(random, numbers));
                Value::Map([(key, value(random, &entry.map_entry_value_field().kind(), numbers))].into())
            }
            kind if field.is_list() => {
                Value::List(vec![value(random, &kind, numbers); random.random_range(1..3)])
            }
            kind => value(random, &kind, numbers),
        };
        message.set_field(&field, generated);
    }
    message
}

fn value(random: &mut StdRng, kind: &Kind, numbers: &[i64]) -> Value {
    let number = pick(random, numbers);
    match kind {
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(number as i32),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(number),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(number as u32),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(number as u64),
        Kind::Float => Value::F32(f32::from(number as i16)),
        Kind::Double => Value::F64(f64::from(number as i32)),
        Kind::Bool => Value::Bool(number != 0),
        Kind::String => Value::String("ü".repeat(number as usize % 100)),
        Kind::Bytes => Value::Bytes("ü".repeat(number as usize % 100).into()),
        Kind::Enum(_) => Value::EnumNumber(number as i32 & 1),
        Kind::Message(kind) => Value::Message(message(random, kind, numbers)),
    }
}

/// Returns whether the reader sees the number 1 in each field that it shares with the writer, and lacks nothing.
fn has_arrived(read: &Value, written: &Value) -> bool {
    match (read, written) {
        (Value::List(list), _) => list.iter().all(|each| has_arrived(each, written)),
        (_, Value::List(list)) => has_arrived(read, &list[0]),
        (Value::Map(ours), Value::Map(theirs)) => {
            theirs.iter().all(|(key, each)| has_arrived(&ours[key], each))
        }
        (Value::Map(_), Value::Message(_)) | (Value::Message(_), Value::Map(_)) => true,
        (Value::Message(read), Value::Message(written)) => {
            read.descriptor().fields().all(|field| {
                match written.fields().find(|(each, _)| each.number() == field.number()) {
                    Some((_, value)) => read.has_field(&field) && has_arrived(&read.get_field(&field), value),
                    None => !field.is_required(),
                }
            })
        }
        (Value::String(text), _) => text == "ü",
        (Value::Bytes(bytes), _) => bytes == "ü",
        (Value::I32(1) | Value::I64(1) | Value::U32(1) | Value::U64(1) | Value::EnumNumber(1), _) => true,
        (other, _) => matches!(other, Value::Bool(true) | Value::F32(1.0) | Value::F64(1.0)),
    }
}

/// Protobuf calls `int64` and `bool` compatible, so the values are those that all types can hold.
#[test]
fn whatever_is_called_compatible_reads_the_writers_values() {
    for seed in seeds(0..60) {
        let random = &mut StdRng::seed_from_u64(seed);
        let plan = Plan::new(random);
        let (writer, written) = plan.compile();
        assert_eq!(writer.incompatibilities_with(&writer), [], "seed {seed}");
        let changed: Vec<_> = (0..8).map(|_| plan.clone().changed(random).compile()).collect();
        for (reader, read) in
            changed.iter().filter(|(reader, _)| reader.incompatibilities_with(&writer).is_empty())
        {
            for _ in 0..10 {
                let sent = message(random, &written, &[1]);
                let received = DynamicMessage::decode(read.clone(), sent.encode_to_vec().as_slice());
                let is_read =
                    received.is_ok_and(|each| has_arrived(&Value::Message(each), &Value::Message(sent)));
                assert!(is_read, "seed {seed}:\n{}\n{}", writer.canonical_text(), reader.canonical_text());
            }
        }
    }
}

#[test]
fn another_library_agrees_on_records_and_their_json() {
    for seed in seeds(0..100) {
        let random = &mut StdRng::seed_from_u64(seed);
        let (schema, kind) = Plan::new(random).compile();
        let read =
            |payload: &[u8]| DynamicMessage::decode(kind.clone(), payload).map(|each| each.encode_to_vec());
        for _ in 0..10 {
            let numbers = [0, -1, i64::MIN, i64::MAX, i32::MIN.into(), random.random()];
            let sent = message(random, &kind, &numbers);
            let mut payload = sent.encode_to_vec();
            let ours = decode(&schema, &payload).unwrap();
            let parsed =
                DynamicMessage::deserialize(kind.clone(), &mut serde_json::Deserializer::from_str(&ours));
            assert_eq!(parsed.unwrap().encode_to_vec(), payload, "seed {seed}: {ours}");
            for json in [ours, serde_json::to_string(&sent).unwrap()] {
                assert_eq!(read(&encode(&schema, &json).unwrap()).unwrap(), payload, "seed {seed}: {json}");
            }
            damage(random, &mut payload);
            if validate(&schema, &payload).is_ok() {
                assert!(
                    read(&payload).is_ok() && decode(&schema, &payload).is_ok(),
                    "seed {seed}: {payload:?}"
                );
            }
        }
    }
}

#[test]
fn a_damaged_schema_is_refused_or_has_stable_texts() {
    for seed in seeds(0..60) {
        let random = &mut StdRng::seed_from_u64(seed);
        let name = pick(random, &["orders", "legacy"]);
        let mut text = golden(name, "proto").into_bytes();
        let mut encoded = BASE64_STANDARD.decode(golden(name, "base64").trim()).unwrap();
        damage(random, &mut text);
        damage(random, &mut encoded);
        for damaged in [String::from_utf8_lossy(&text).into_owned(), BASE64_STANDARD.encode(encoded)] {
            if let Ok(schema) = Schema::parse(Format::Protobuf, &damaged, &[]) {
                assert_eq!(
                    parse(&schema.normalized_text()).normalized_text(),
                    schema.normalized_text(),
                    "seed {seed}"
                );
            }
        }
    }
}

fn damage(random: &mut StdRng, bytes: &mut [u8]) {
    if !bytes.is_empty() {
        let place = random.random_range(0..bytes.len());
        bytes[place] =
            if random.random() { pick(random, bytes) } else { bytes[place] ^ 1 << random.random_range(0..8) };
    }
}
