//! Generated Avro schemas and payloads. Whether compatible readers read them is tested with Apache Avro, in
//! `tests/e2e/schemas`, because this crate only ever reads with the writer's schema.

use highwater_schemas::Format;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::calls::{decode, encode, parse, validate};

const CASES: usize = 5000;
/// Keys that look like the wrappers of unions.
const KEYS: [&str; 4] = ["a", "int", "string", "map"];

#[test]
fn encoding_the_decoded_json_gives_the_same_payload() {
    let mut random = StdRng::seed_from_u64(highwater_harness::seed());
    for _ in 0..CASES {
        let (json, payload) = union(&mut random, 2);
        let schema = parse(Format::Avro, &json).unwrap();
        validate(&schema, &payload).unwrap();
        assert!(validate(&schema, &payload[..payload.len() - 1]).is_err(), "{json}");
        let decoded = decode(&schema, &payload).unwrap();
        assert_eq!(encode(&schema, &decoded), Ok(payload), "{decoded} of {json}");
    }
}

#[test]
fn decimals_agree_with_the_integers_of_the_machine() {
    let schema = json!({"type": "fixed", "name": "F", "size": 16, "logicalType": "decimal", "precision": 38});
    let schema = parse(Format::Avro, schema).unwrap();
    let mut random = StdRng::seed_from_u64(highwater_harness::seed());
    for _ in 0..CASES {
        let number = random.random::<i128>() >> random.random_range(1..128u32);
        assert_eq!(decode(&schema, number.to_be_bytes()).unwrap(), number.to_string());
        assert_eq!(encode(&schema, &number.to_string()).unwrap(), number.to_be_bytes());
    }
}

/// Returns a schema, and a payload for it.
fn union(random: &mut StdRng, depth: usize) -> (Value, Vec<u8>) {
    let mut branches: Vec<_> = (0..3).map(|_| branch(random, depth)).collect();
    branches.sort_by_key(|(schema, _)| schema["type"].to_string());
    branches.dedup_by_key(|(schema, _)| (schema["type"].clone(), schema["name"].clone()));
    let chosen = random.random_range(..branches.len());
    let payload = [&[2 * chosen as u8], &branches[chosen].1[..]].concat();
    (branches.into_iter().map(|(schema, _)| schema).collect(), payload)
}

fn branch(random: &mut StdRng, depth: usize) -> (Value, Vec<u8>) {
    let name = format!("N{}", random.random::<u64>());
    let key = KEYS[random.random_range(..KEYS.len())];
    let string = |text: &str| [&[2 * text.len() as u8], text.as_bytes()].concat();
    match random.random_range(0..if depth == 0 { 9 } else { 15 }) {
        0 => (json!({"type": "null"}), vec![]),
        1 => (json!({"type": "int"}), vec![random.random_range(..0x80)]),
        2 => (json!({"type": "float"}), random.random::<f32>().to_le_bytes().into()),
        3 => (json!({"type": "double"}), f64::INFINITY.to_le_bytes().into()),
        4 => (json!({"type": "string"}), string("Infinity")),
        5 => (json!({"type": "bytes"}), vec![2, random.random()]),
        6 => (
            json!({"type": "bytes", "logicalType": "decimal", "precision": 3, "scale": 3}),
            vec![2, random.random()],
        ),
        7 => (json!({"type": "enum", "name": name, "symbols": ["a", "NaN"]}), vec![2]),
        8 => (json!({"type": "fixed", "name": name, "size": 1}), vec![random.random()]),
        container => {
            let (inner, payload) = union(random, depth - 1);
            match container % 3 {
                0 => (json!({"type": "array", "items": inner}), [vec![4], payload.repeat(2), vec![0]].concat()),
                1 => {
                    (json!({"type": "map", "values": inner}), [vec![2], string(key), payload, vec![0]].concat())
                }
                _ => {
                    (json!({"type": "record", "name": name, "fields": [{"name": key, "type": inner}]}), payload)
                }
            }
        }
    }
}
