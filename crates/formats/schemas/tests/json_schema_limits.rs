//! JSON schemas and records that are built to exhaust time, stack or memory, or to reach outside.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::{fs, process};

use highwater_schemas::Format::Json;
use highwater_schemas::Schema;
use highwater_schemas::limits::DEPTH_MAX;
use serde_json::{Value, json};

use crate::calls::{assert_refused, decode, parse, reads, validate};

/// `link` makes each definition from a reference to the next one.
fn chain(length: usize, link: fn(Value) -> Value, last: Value) -> Schema {
    let links = (1..=length).map(|next| link(json!({"$ref": format!("#/chain/{next}")})));
    parse(Json, json!({"$ref": "#/chain/0", "chain": links.chain([last]).collect::<Value>()})).unwrap()
}

#[test]
fn reference_opens_neither_a_file_nor_a_connection() {
    let file = format!("{}/schema-{}.json", env!("CARGO_TARGET_TMPDIR"), process::id());
    fs::write(&file, "{}").unwrap();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    for uri in [format!("file://{file}"), format!("http://{}/", server.local_addr().unwrap())] {
        assert_refused(parse(Json, json!({"$schema": uri, "$ref": uri})), "is not defined");
    }
    assert_eq!(server.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    fs::remove_file(file).unwrap();
}

#[test]
fn deepest_record_is_checked_and_a_deeper_one_is_only_shown() {
    let schema =
        parse(Json, r##"{"anyOf":[{"type":"null"},{"items":{"$ref":"#"},"uniqueItems":true}]}"##).unwrap();
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    validate(&schema, nested(DEPTH_MAX)).unwrap();
    assert_refused(validate(&schema, nested(DEPTH_MAX + 1)), "levels of nesting");
    assert_eq!(decode(&schema, nested(100_000)).unwrap(), nested(100_000));
}

#[test]
fn long_chains_of_references_do_not_overflow_the_stack() {
    let links: [fn(Value) -> Value; 3] = [
        |next| json!({"allOf": [next, {}]}),
        |next| json!({"anyOf": [next]}),
        |next| json!({"dependencies": {"a": next}}),
    ];
    for link in links {
        let schema = chain(2000, link, json!({"type": "object"}));
        assert_refused(validate(&schema, r#"{"a":1}"#), "one inside the other");
        reads(&schema, &schema).unwrap();
        assert_refused(reads(&schema, &parse(Json, "{}").unwrap()), "simplify the schema");
    }
}

#[test]
fn alternatives_that_double_at_each_level_run_out_of_steps() {
    let schema = chain(60, |next| json!({"anyOf": [next, next]}), json!(false));
    assert_refused(validate(&schema, "1"), "too many steps");
    let branch = json!({"type": "array", "items": {"$ref": "#/not"}});
    let negated = parse(Json, json!({"not": {"anyOf": [branch, branch]}})).unwrap();
    assert_refused(validate(&negated, "[".repeat(60) + "1" + &"]".repeat(60)), "too many steps");
}

#[test]
fn shared_definitions_are_compared_once() {
    let link = |next| json!({"properties": {"a": next, "b": next}});
    let [integers, numbers] = ["integer", "number"].map(|name| chain(60, link, json!({"type": name})));
    reads(&numbers, &integers).unwrap();
    assert_refused(reads(&integers, &numbers), "the reader expects integer");
}

#[test]
fn change_in_each_of_many_alternatives_is_understood() {
    let [integers, numbers] = ["integer", "number"].map(|name| {
        let event = |tag| json!({"type": "object", "properties": {"tag": {"const": tag}, "v": {"type": name}}});
        parse(Json, json!({"oneOf": (0..300).map(event).collect::<Value>()})).unwrap()
    });
    reads(&numbers, &integers).unwrap();
    assert_refused(validate(&integers, r#"{"tag":250,"v":0.5}"#), "$.v: ");
}

#[test]
fn costly_patterns_are_refused_or_stopped() {
    let with_pattern = |pattern: &str| parse(Json, json!({"pattern": pattern}));
    let text = json!("a".repeat(5000) + "!").to_string();
    assert_refused(validate(&with_pattern("^(a+)+$").unwrap(), &text), "expected a match");
    assert_refused(validate(&with_pattern("a{2000}b").unwrap(), &text), "too many steps");
    assert_refused(with_pattern("((a{1000}){1000}){1000}"), "repeats too much");
    assert_refused(with_pattern(&("(".repeat(2000) + &")".repeat(2000))), "nested");
    assert_refused(with_pattern(&"a".repeat(100_000)), "bytes in a pattern");
    with_pattern(&("a".to_owned() + &"+".repeat(49))).unwrap();
}

#[test]
fn many_unique_items_take_no_quadratic_time() {
    let schema = parse(Json, r#"{"uniqueItems":true}"#).unwrap();
    let items: Value = (0..50_000).chain([7]).collect();
    assert_refused(validate(&schema, items.to_string()), "item 50000 repeats");
}
