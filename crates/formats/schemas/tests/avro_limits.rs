//! Avro schemas and records that are built to exhaust time, stack or memory.

use highwater_schemas::Format::Avro;
use highwater_schemas::limits::{DEPTH_MAX, INCOMPATIBILITIES_MAX};
use serde_json::{Value, json};

use crate::calls::{assert_refused, decode, encode, parse, reads, validate};

/// A union of records, numbered from 0 to `last`. The fields of each have the type of the one before.
fn chain(last: usize, fields: &[&str], innermost: &str) -> Value {
    let record = |level: usize| {
        let (inner, default) = match level {
            0 => (innermost.to_owned(), Value::Null),
            _ => (format!("R{}", level - 1), json!({})),
        };
        let fields: Value =
            fields.iter().map(|name| json!({"name": name, "type": inner, "default": default})).collect();
        json!({"type": "record", "name": format!("R{level}"), "fields": fields})
    };
    (0..=last).map(record).collect()
}

#[test]
fn deepest_schema_is_parsed_and_a_deeper_one_is_refused() {
    let nested = |depth| r#"{"type":"array","items":"#.repeat(depth) + "\"int\"" + &"}".repeat(depth);
    parse(Avro, nested(DEPTH_MAX)).unwrap();
    assert_refused(parse(Avro, nested(DEPTH_MAX + 1)), "levels of nesting");
    assert_refused(parse(Avro, nested(40_000)), "levels of nesting");
}

#[test]
fn deepest_record_is_converted_and_a_deeper_one_is_refused() {
    let list =
        parse(Avro, r#"{"type":"record","name":"L","fields":[{"name":"n","type":["null","L"]}]}"#).unwrap();
    let payload = |depth: usize| [vec![2; depth - 1], vec![0]].concat();
    assert_eq!(encode(&list, &decode(&list, payload(DEPTH_MAX)).unwrap()).unwrap(), payload(DEPTH_MAX));
    assert_refused(validate(&list, payload(DEPTH_MAX + 1)), "levels of nesting");
}

#[test]
fn record_that_always_contains_itself_has_no_values() {
    let schema =
        parse(Avro, r#"{"type":"record","name":"R","fields":[{"name":"r","type":"R","default":{}}]}"#).unwrap();
    assert_refused(validate(&schema, []), "levels of nesting");
    assert_refused(encode(&schema, "{}"), "levels of nesting");
}

#[test]
fn billions_of_items_without_bytes_are_checked_at_once_and_not_decoded() {
    let schema = parse(Avro, r#"{"type":"array","items":"null"}"#).unwrap();
    let block = [0xfe, 0xff, 0xff, 0xff, 0x0f];
    validate(&schema, [&block[..], &[0]].concat()).unwrap();
    assert_refused(decode(&schema, [&block[..], &[0]].concat()), "too many steps");
    assert_refused(validate(&schema, block.repeat(2)), "claims more than");
}

#[test]
fn empty_records_that_double_at_each_level_are_checked_at_once_and_not_converted() {
    let schema = parse(Avro, chain(60, &["a", "b"], "null")).unwrap();
    validate(&schema, [2 * 60]).unwrap();
    assert_refused(decode(&schema, [2 * 60]), "too many steps");
    assert_refused(encode(&schema, r#"{"R60":{}}"#), "too many steps");
    reads(&schema, &schema).unwrap();
}

#[test]
fn long_chain_of_names_is_compared_without_a_stack() {
    let [ints, longs] = ["int", "long"].map(|innermost| parse(Avro, chain(5000, &["a"], innermost)).unwrap());
    reads(&longs, &ints).unwrap();
    assert_refused(reads(&ints, &longs), "the reader expects int");
}

#[test]
fn long_namespace_cannot_be_multiplied_in_memory() {
    let name = "n".repeat(1000) + ".F";
    let schema = json!({"type": "fixed", "name": name, "size": 1, "aliases": vec!["a"; 20_000]});
    assert_refused(parse(Avro, schema), "bytes in memory");
}

#[test]
fn huge_fixed_size_allocates_nothing() {
    let schema =
        json!({"type": "fixed", "name": "F", "size": i64::MAX, "logicalType": "decimal", "precision": 1});
    assert_refused(encode(&parse(Avro, schema).unwrap(), "1"), "the record has more than");
}

#[test]
fn errors_stay_short() {
    let names: Vec<_> = (0..100).map(|number| format!("f{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let [ints, longs] = ["int", "long"].map(|innermost| parse(Avro, chain(0, &names, innermost)).unwrap());
    assert_eq!(ints.incompatibilities_with(&longs).len(), INCOMPATIBILITIES_MAX);
    let long = "€".repeat(10_000);
    for record in [json!({"f0": long}), json!({long: 1})] {
        assert!(encode(&ints, &record.to_string()).unwrap_err().len() < 200);
    }
}
