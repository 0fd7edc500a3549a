//! A record is read as the message that its producer has written, or not at all.

use highwater_schemas::{Frame, MapEntries, Reading, Schema, SchemaId};

use super::{base64, descriptor, frame, parse, proto3, with_imports};

/// What Java's serializer sends if the map stands before the two messages.
const WRITTEN_OUT: &str = "message M {
    repeated LabelsEntry labels = 1;
    message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }
    message In { int64 paid_in = 1; } message Out { int64 paid_out = 1; string why = 2; } }";
const PAYMENTS: &str = "message In { int64 paid_in = 1; } message Out { int64 paid_out = 1; string why = 2; }";
const PAID: &[u8] = &[0x08, 100];
const PAID_WITH_REASON: &[u8] = &[0x08, 100, 0x12, 1, b'x'];

/// Returns the name of the first field in the JSON, or the error.
fn shown(schema: &Schema, indexes: &[u8], payload: &[u8], map_entries: Option<MapEntries>) -> String {
    let record = [&[0, 0, 0, 0, 1], indexes, payload].concat();
    match schema.decode(&frame(&record), Reading { map_entries, ..Reading::default() }) {
        Ok(json) => json.split('"').nth(1).unwrap_or_default().to_owned(),
        Err(error) => error.reason.split(". ").next().unwrap().to_owned(),
    }
}

fn nested(schema: &Schema, index: u8, payload: &[u8], map_entries: Option<MapEntries>) -> String {
    shown(schema, &[4, 0, 2 * index], payload, map_entries)
}

fn stored(schema: &Schema) -> Schema {
    parse(schema.with_map_positions().expect("the positions are known").0)
}

#[test]
fn indexes_name_a_message_in_the_prefix_or_in_a_header() {
    let schema = proto3("package p; message A {} message B { message C { bool c = 1; } }");
    let record = schema.encode(SchemaId(1), r#"{"c":true}"#, Some("B.C")).unwrap();
    assert_eq!(record, [0, 0, 0, 0, 1, 4, 2, 0, 8, 1]);
    for frame in [frame(&record), Frame::parse(&record[8..], Some(&record[..8])).unwrap()] {
        assert_eq!(schema.record_names(&frame), ["p.B.C"]);
        assert_eq!(schema.decode(&frame, Reading::default()).unwrap(), r#"{"c":true}"#);
    }
    let unknown = schema.validate(&frame(&[0, 0, 0, 0, 1, 2, 4])).unwrap_err();
    assert_eq!(unknown.reason, "the schema has no message with the indexes [2]");
    assert!(schema.validate(&frame(&record[..5])).is_err());
    let misspelt = schema.encode(SchemaId(1), "{}", Some("D")).unwrap_err();
    assert_eq!(misspelt.reason, "the schema has no message 'D': try p.A, p.B");
}

#[test]
fn the_stored_text_and_its_descriptor_keep_the_positions_of_the_producer() {
    let from_java = proto3(WRITTEN_OUT);
    let from_python = parse(&base64(&descriptor(&from_java)));
    let (text, _) = from_java.with_map_positions().unwrap();
    assert_eq!(from_python.with_map_positions(), from_java.with_map_positions());
    assert!(text.contains("message M {\n  message LabelsEntryPlaceholder {}\n  message In {"), "{text}");
    assert!(!text.contains("map_entry"), "Go's deserializer refuses that");
    // Java prints the fields first, and no comment.
    let reprinted = format!(
        "message M {{ map<string, string> labels = 1; message LabelsEntryPlaceholder {{}} {PAYMENTS} }}"
    );
    for schema in [stored(&from_java), proto3(&reprinted)] {
        let names: Vec<_> =
            descriptor(&schema).message_type[0].nested_type.iter().map(|it| it.name().to_owned()).collect();
        assert_eq!(names, ["LabelsEntry", "In", "Out"]);
        assert_eq!(schema.with_map_positions(), from_java.with_map_positions());
        assert_eq!(schema.canonical_text(), from_java.canonical_text());
        assert_eq!(schema.encode(SchemaId(1), "{}", Some("M.In")).unwrap()[5..], [4, 0, 2]);
    }
}

#[test]
fn an_index_that_fits_two_messages_is_ambiguous_until_the_reader_chooses() {
    // A release has stored this text for each order of the declarations.
    let released = parse(&proto3(WRITTEN_OUT).canonical_text());
    for schema in [stored(&proto3(WRITTEN_OUT)), released] {
        assert_eq!(nested(&schema, 1, PAID, None), "it can be M.Out or M.In");
        assert_eq!(nested(&schema, 1, PAID, Some(MapEntries::Counted)), "paid_in");
        assert_eq!(nested(&schema, 1, PAID, Some(MapEntries::Skipped)), "paid_out");
        assert_eq!(
            nested(&schema, 1, PAID_WITH_REASON, None),
            "it can be M.Out or M.In",
            "with an unknown field"
        );
        assert_eq!(nested(&schema, 0, PAID, None), "paid_in");
        assert_eq!(nested(&schema, 2, PAID, None), "paid_out");
        let record = [&[0, 0, 0, 0, 1, 4, 0, 2], PAID].concat();
        assert_eq!(schema.validate(&frame(&record)), Ok(()));
        assert_eq!(schema.record_names(&frame(&record)), ["M.Out", "M.In"]);
    }
}

#[test]
fn maps_after_the_messages_leave_no_doubt_and_a_printers_order_states_nothing() {
    let maps_last = proto3(&format!("message M {{ {PAYMENTS} map<string, string> labels = 1; }}"));
    assert_eq!(nested(&stored(&maps_last), 1, PAID, None), "paid_out");
    let maps_first = proto3(&format!("message M {{ map<string, string> labels = 1; {PAYMENTS} }}"));
    assert_eq!(maps_first.with_map_positions(), None);
}

#[test]
fn a_record_of_kafkajs_has_no_index_and_is_the_only_message_that_it_fits() {
    let schema = proto3(PAYMENTS);
    assert_eq!(shown(&schema, &[], PAID_WITH_REASON, None), "paid_out");
    assert_eq!(shown(&schema, &[], PAID, None), "it can be In or Out");
    assert_eq!(shown(&schema, &[], PAID, Some(MapEntries::Skipped)), "paid_in");
    assert_eq!(shown(&proto3("message A { int32 a = 1; }"), &[], &[], None), "a");
    assert_eq!(shown(&schema, &[2, 4], PAID, None), "the schema has no message with the indexes [2]");
}

#[test]
fn a_file_with_only_a_public_import_has_the_messages_of_that() {
    let imported = format!("syntax = 'proto3'; package bank; {PAYMENTS}");
    let schema = with_imports("syntax = 'proto3'; import public 'bank.proto';", &[("bank.proto", &imported)]);
    assert_eq!(shown(&schema, &[0], PAID, None), "paid_in");
    assert_eq!(schema.encode(SchemaId(1), r#"{"paid_out":100}"#, Some("Out")).unwrap()[5..], [2, 2, 0x08, 100]);
}
