//! Records are checked, shown as JSON, and written from JSON.

use highwater_schemas::Schema;

use super::canonical_text::golden;
use super::{decode, delimited, encode, parse, proto3, validate};

fn order() -> Schema {
    proto3(
        "package shop;
         message Order {
           uint64 order_id = 1; repeated Item items = 2; Status status = 3; map<string, sint64> totals = 4;
           repeated float weights = 5; optional bool is_gift = 6; oneof payment { Item voucher = 7; bytes card = 8; }
         }
         message Item { string name = 1; int32 count = 2; }
         enum Status { NEW = 0; PAID = 1; }",
    )
}

#[track_caller]
fn assert_round_trip(schema: &Schema, json: &str) {
    assert_eq!(encode(schema, json).and_then(|payload| decode(schema, &payload)).as_deref(), Ok(json));
}

#[test]
fn defaults_are_shown_and_not_written() {
    let json = r#"{"order_id":0,"items":[],"status":"NEW","totals":{},"weights":[]}"#;
    assert_eq!(decode(&order(), b"").unwrap(), json);
    assert_eq!(encode(&order(), json).unwrap(), b"");
}

#[test]
fn values_stay_exact() {
    let json = concat!(
        r#"{"order_id":18446744073709551615,"items":[{"name":"Müller \"\n","count":-1}],"status":7,"#,
        r#""totals":{"":0,"net":-9223372036854775807},"weights":[0.1,-0.0,"NaN","-Infinity"],"is_gift":false,"card":"/wA="}"#
    );
    assert_round_trip(&order(), json);
}

#[test]
fn other_spellings_give_the_same_bytes() {
    let usual = encode(&order(), r#"{"order_id":1500,"status":"PAID","card":"/wA="}"#).unwrap();
    for id in ["\"1500\"", "1500.0", "1.5e3"] {
        let json = format!(r#" {{ "card": "_wA", "voucher": null, "status": 1, "orderId": {id} }} "#);
        assert_eq!(encode(&order(), &json).unwrap(), usual);
    }
}

#[test]
fn concatenated_messages_are_shown_as_a_consumer_merges_them() {
    let parts = [
        r#"{"order_id":1,"voucher":{"name":"replaced"},"weights":[1],"totals":{"a":1,"b":2}}"#,
        r#"{"card":""}"#,
        r#"{"voucher":{"count":5}}"#,
        r#"{"order_id":2,"voucher":{},"weights":[2],"totals":{"a":3}}"#,
    ];
    assert_eq!(
        decode(&order(), &parts.map(|json| encode(&order(), json).unwrap()).concat()).unwrap(),
        r#"{"order_id":2,"items":[],"status":"NEW","totals":{"b":2,"a":3},"weights":[1.0,2.0],"voucher":{"name":"","count":5}}"#
    );
}

#[test]
fn well_known_types_have_their_own_forms() {
    for (file, name, values) in [
        ("timestamp", "Timestamp", r#""2030-01-31T12:00:00.250Z",{"seconds":1900000000000,"nanos":0}"#),
        ("duration", "Duration", r#""-1.500s","-0.001s","0s",{"seconds":1,"nanos":-1}"#),
        ("wrappers", "Int64Value", "0,9007199254740993"),
        ("struct", "Value", r#"null,{"a":[1.5,"b",false,null,{},[]]}"#),
        (
            "any",
            "Any",
            r#"{"@type":"x/M","a":[]},{"@type":"x/google.protobuf.Any","value":{"type_url":"x/N","value":"AQ=="}}"#,
        ),
    ] {
        let text = format!(
            "import 'google/protobuf/{file}.proto'; message M {{ repeated google.protobuf.{name} a = 1; }}"
        );
        assert_round_trip(&proto3(&text), &format!(r#"{{"a":[{values}]}}"#));
    }
}

#[test]
fn groups_extensions_required_fields_and_closed_enums_are_checked() {
    let schema = parse(&golden("legacy", "proto"));
    let json =
        r#"{"labels":{"true":"y"},"result":[{"digest":""}],"shards":[0],"query":"","[legacy.tenant]":"t"}"#;
    assert_round_trip(&schema, json);
    assert_eq!(encode(&schema, "{}").unwrap_err(), "$.query: this required field is missing");
    assert_eq!(
        validate(&schema, &[0x13, 0x14]).unwrap_err(),
        "$.result[0].digest: this required field is missing"
    );
    assert_eq!(validate(&schema, &[0x13, 0x1c]).unwrap_err(), "$.result[0]: a group ends that has not started");
    assert_eq!(validate(&schema, &[0x38, 9]).unwrap_err(), "$.level: legacy.Level has no value 9");
}

#[test]
fn an_invalid_payload_is_refused_with_its_field() {
    let second_item = |item: &[u8]| [delimited(2, b""), delimited(2, item)].concat();
    for (payload, expected) in [
        (
            delimited(1, b"7"),
            "$.order_id: uint64 has the wire type varint, but the record has length-delimited",
        ),
        (second_item(&delimited(1, b"M\xfc")), "$.items[1].name: the string is not UTF-8 at byte 1"),
        (second_item(&[0x0a, 5, 0]), "$.items[1].name: the data ends in the middle of a value"),
        (delimited(5, &[0; 5]), "$.weights: the data ends in the middle of a value"),
        ([&[0x08][..], &[0xff; 10]].concat(), "$.order_id: a varint has more than 64 bits"),
        (vec![0x08, 1, 0], "$: 0 is not the tag of a field, so this is not a Protobuf message"),
    ] {
        assert_eq!(validate(&order(), &payload).unwrap_err(), expected);
        assert_eq!(decode(&order(), &payload).unwrap_err(), expected);
    }
}

#[test]
fn invalid_json_is_refused_with_its_field() {
    for (json, expected) in [
        (
            r#"{"items":[{},{"count":1.5}]}"#,
            "$.items[1].count: expected an integer from -2147483648 to 2147483647, found 1.5",
        ),
        (r#"{"items":[{"nmae":""}]}"#, "$.items[0].nmae: shop.Item has no such field"),
        (r#"{"order_id":1,"orderId":2}"#, "$.orderId: this field is given twice"),
        (r#"{"totals":{"a":1,"a":2}}"#, r#"$.totals["a"]: this key is given twice"#),
        (r#"{"status":"LOST"}"#, r#"$.status: expected a value of shop.Status, found "LOST""#),
        (r#"{"weights":[1e39]}"#, "$.weights[0]: expected a number that fits a float, found 1e39"),
        (r#"{"voucher":{},"card":""}"#, "$.card: 'voucher' is in the same oneof: give only one of them"),
        ("[]", "$: expected an object, found []"),
        ("{} {}", "$: this is not JSON: trailing characters at line 1 column 4"),
    ] {
        assert_eq!(encode(&order(), json).unwrap_err(), expected);
    }
}

#[test]
fn fields_that_the_schema_lacks_are_shown_by_number_and_fail_validation() {
    let schema = proto3(
        "import 'google/protobuf/wrappers.proto';
         message M { int32 a = 1; google.protobuf.BoolValue b = 3; map<bool, bool> m = 4; }",
    );
    let payload = [
        vec![0x10, 7, 0x08, 42, 0x10, 8, 0x2d, 1, 0, 0, 0],
        delimited(3, &[0x10, 1]),
        delimited(4, &[0x08, 1, 0x18, 1]),
        delimited(6, b"text"),
        delimited(7, &[0x08, 1]),
    ]
    .concat();
    assert_eq!(
        decode(&schema, &payload).unwrap(),
        concat!(
            r#"{"a":42,"[2]":[7,8],"b":{"value":false,"[2]":1},"m":{"true":false},"[5]":{"fixed32":1},"#,
            r#""[6]":"text","[7]":{"base64":"CAE="}}"#
        )
    );
    assert_eq!(validate(&schema, &payload).unwrap_err(), "$: M has no field with the number 2");
}
