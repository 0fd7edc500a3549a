//! Fuzz targets for the schemas of all formats, and for their records.

use std::sync::LazyLock;

use highwater_schemas::{Format, Frame, Meaning, Reading, Schema, SchemaId};

const AVRO: &str = r#"{"type":"record","name":"a.R","aliases":["Q"],"fields":[
{"name":"id","type":"long"},/* a comment */{"name":"day","type":{"type":"int","logicalType":"date"},"default":0},
{"name":"next","type":["null","R"],"default":null},
{"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":20,"scale":2},"default":"\u0001"},
{"name":"tags","type":{"type":"array","items":["string","double",{"type":"enum","name":"E","symbols":["A"]},
{"type":"fixed","name":"F","size":2}]},"default":[]},
{"name":"flags","type":{"type":"map","values":"boolean"},"default":{}}]}"#;
const PROTOBUF: &str = r#"syntax = "proto3"; package a;
message R { int64 id = 1; R next = 2; oneof cost { double price = 3; E kind = 6; } repeated string tags = 4;
map<string, bool> flags = 5; repeated sint32 sizes = 7 [packed = true]; reserved 9; enum E { A = 0; } }"#;
const JSON: &str = r##"{"$schema":"https://json-schema.org/draft/2020-12/schema","$id":"r","required":["id"],
"properties":{"id":{"type":"integer","minimum":-1e3},"next":{"oneOf":[{"const":null},{"$ref":"r#"}]},
"price":{"multipleOf":0.01},"tags":{"items":{"pattern":"^(?!x)[\\w-]+"},"uniqueItems":true}},
"allOf":[{"$ref":"#/$defs/f"}],"$defs":{"f":{"properties":{"flags":{"maxProperties":2}}}},
"unevaluatedProperties":false}"##;
/// In the order of [`Format::ALL`]. Mutations of the short ones are valid more often.
const TEXTS: [[&str; 2]; 3] = [
    [AVRO, r#"["null",{"type":"fixed","name":"a.b.F","size":12,"aliases":["a.b.G"]}]"#],
    [PROTOBUF, r#"message M { optional string s = 1 [default = "a\n"]; }"#],
    [JSON, r#"{"propertyNames":{"pattern":"^(?=.)(?<n>[^a-c\\d]|\\u00e4){1,2}\\b"}}"#],
];
/// These fit the first schema of each format.
const RECORDS: [&str; 2] = [
    r#"{"id":1}"#,
    r#"{"id":9007199254740993,"next":{"id":-2},"price":19.99,"tags":["A","M\u00fcller"],"flags":{"a":true}}"#,
];
const ID: SchemaId = SchemaId(1);

static SCHEMAS: LazyLock<[Schema; 3]> = LazyLock::new(|| {
    [0, 1, 2].map(|index| Schema::parse(Format::ALL[index], TEXTS[index][0], &[]).expect("the seed is valid"))
});

/// Parses a schema in the format that the first byte chooses. Its stored texts must be stable.
pub fn schema_text(input: &[u8]) {
    let Some((known, text)) = choose_schema(input) else { return };
    let text = String::from_utf8_lossy(text);
    let meaning = |text: &str| Meaning::of(known.format(), text, &[]).map(|meaning| meaning.text);
    let sent = meaning(&text);
    let Ok(schema) = Schema::parse(known.format(), &text, &[]) else { return };
    let canonical = schema.canonical_text();
    let stored = Schema::parse(known.format(), &canonical, &[]).expect("the canonical text is valid");
    assert_eq!(stored.canonical_text(), canonical);
    assert_eq!(stored.normalized_text(), schema.normalized_text());
    assert_eq!(meaning(&canonical), sent);
    let _ = schema.resolved_text(&[]);
    assert_eq!(stored.incompatibilities_with(&schema), []);
    schema.incompatibilities_with(known);
    known.incompatibilities_with(&schema);
    RECORDS.iter().for_each(|json| encode(&schema, json));
}

/// Reads a framed record. The first byte chooses the format, and the second one is the length of the header.
pub fn schema_frame(input: &[u8]) {
    let Some((schema, [length, rest @ ..])) = choose_schema(input) else { return };
    let Some((header, data)) = rest.split_at_checked(usize::from(*length)) else { return };
    let Ok(frame) = Frame::parse(data, (!header.is_empty()).then_some(header)) else { return };
    schema.record_names(&frame);
    let _ = schema.validate(&frame);
    if let Ok(json) = schema.decode(&frame, Reading { times_as_text: true, map_entries: None }) {
        assert!(!json.contains('\n'), "{json}");
        encode(schema, &json);
    }
}

/// Encodes JSON in the format that the first byte chooses.
pub fn schema_encode(input: &[u8]) {
    if let Some((schema, json)) = choose_schema(input) {
        encode(schema, &String::from_utf8_lossy(json));
    }
}

/// Returns a long and a short schema in each format.
pub fn text_seeds() -> Vec<Vec<u8>> {
    (0..)
        .zip(TEXTS)
        .flat_map(|(format, texts)| texts.map(|text| [&[format], text.as_bytes()].concat()))
        .collect()
}

/// Returns records in each format that name their schema by id, by GUID, and in a header.
pub fn frame_seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (format, schema) in (0..).zip(&*SCHEMAS) {
        let framed = schema.encode(ID, RECORDS[1], None).expect("the seed is valid");
        let header_length = if schema.format() == Format::Protobuf { 6 } else { 5 };
        seeds.push([&[format, 0], &framed[..]].concat());
        seeds.push([&[format, 0, 1][..], &[7; 16], &framed[5..]].concat());
        seeds.push([&[format, header_length], &framed[..]].concat());
    }
    seeds
}

/// Returns records as JSON for each format.
pub fn json_seeds() -> Vec<Vec<u8>> {
    (0..3).flat_map(|format| RECORDS.map(|json| [&[format], json.as_bytes()].concat())).collect()
}

fn choose_schema(input: &[u8]) -> Option<(&'static Schema, &[u8])> {
    let (format, rest) = input.split_first()?;
    Some((&SCHEMAS[usize::from(*format) % SCHEMAS.len()], rest))
}

/// Whatever is encoded must be valid, and must survive decoding and encoding.
fn encode(schema: &Schema, json: &str) {
    let decode = |framed: &[u8]| {
        let frame = Frame::parse(framed, None).expect("an encoded record has a frame");
        schema.validate(&frame).expect("an encoded record is valid");
        schema.decode(&frame, Reading::default()).expect("an encoded record can be decoded")
    };
    if let Ok(framed) = schema.encode(ID, json, None) {
        let decoded = decode(&framed);
        assert_eq!(decode(&schema.encode(ID, &decoded, None).expect("decoded JSON can be encoded")), decoded);
    }
}
