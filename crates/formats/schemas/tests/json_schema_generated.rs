//! Generated JSON schemas: a reader that is called compatible accepts every value that the writer accepts.

use highwater_schemas::Format;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::calls::{parse, reads, validate};

const FAMILIES: usize = 200;
const VERSIONS: usize = 6;
const VALUES: usize = 150;
const KEYS: [&str; 3] = ["a", "b", "ab"];
const TYPES: [&str; 6] = ["null", "integer", "number", "string", "array", "object"];

#[test]
fn compatible_reader_accepts_all_values_of_the_writer() {
    let mut generator = Generator(StdRng::seed_from_u64(highwater_harness::seed()));
    let mut widenings = 0;
    for _ in 0..FAMILIES {
        let values: Vec<_> = (0..VALUES).map(|_| generator.value(2).to_string()).collect();
        let mut json = generator.schema(2);
        let mut versions = Vec::new();
        for _ in 0..VERSIONS {
            generator.change(&mut json);
            json["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
            let schema = parse(Format::Json, &json).unwrap();
            let fits: Vec<_> = values.iter().map(|value| validate(&schema, value)).collect();
            versions.push((schema, fits));
        }
        for (reader, read) in &versions {
            reads(reader, reader).unwrap();
            for (writer, written) in versions.iter().filter(|(writer, _)| reads(reader, writer).is_ok()) {
                let lost = (0..VALUES).find(|&it| written[it].is_ok() && read[it].is_err());
                let lost = lost.map(|it| (&values[it], &read[it]));
                assert_eq!(
                    lost,
                    None,
                    "reader {}, writer {}",
                    reader.canonical_text(),
                    writer.canonical_text()
                );
                widenings += usize::from((0..VALUES).any(|it| read[it].is_ok() && written[it].is_err()));
            }
        }
    }
    assert!(widenings > FAMILIES, "only {widenings} compatible pairs differ");
}

struct Generator(StdRng);

impl Generator {
    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.0.random_range(..choices.len())]
    }

    fn value(&mut self, depth: usize) -> Value {
        let size = self.0.random_range(0..4);
        match self.0.random_range(0..if depth == 0 { 3 } else { 7 }) {
            0 => Value::Null,
            1 => json!(f64::from(self.0.random_range(-1..7)) / 2.0),
            2 => self.pick(&KEYS).into(),
            3 | 4 => (0..size).map(|_| self.value(depth - 1)).collect(),
            _ => (0..size).map(|_| (self.pick(&["a", "b", "ab", "c"]), self.value(depth - 1))).collect(),
        }
    }

    fn schema(&mut self, depth: usize) -> Value {
        (0..self.0.random_range(1..=depth + 1)).map(|_| self.keyword(depth)).collect()
    }

    /// A schema for a property or an item, which can be recursive.
    fn part(&mut self, depth: usize) -> Value {
        match self.0.random_range(0..6) {
            0 => json!(false),
            1 => json!({"$ref": "#"}),
            _ => self.schema(depth - 1),
        }
    }

    /// `default` and overlaps in `oneOf` are left out, because they are the check's two exceptions.
    fn keyword(&mut self, depth: usize) -> (&'static str, Value) {
        let number = json!(self.0.random_range(1..4));
        match self.0.random_range(0..if depth == 0 { 8 } else { 22 }) {
            0 | 1 => ("type", json!([self.pick(&TYPES), self.pick(&TYPES)])),
            2 => ("enum", json!([self.value(0), self.value(1)])),
            3 => (
                self.pick(&["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
                number,
            ),
            4 => (self.pick(&["minLength", "maxLength", "minItems", "maxProperties", "maxContains"]), number),
            5 => ("pattern", self.pick(&KEYS).into()),
            6 => ("required", json!([self.pick(&KEYS)])),
            7 => ("uniqueItems", json!(true)),
            8..=10 => ("properties", (0..2).map(|_| (self.pick(&KEYS), self.part(depth))).collect()),
            11 => ("patternProperties", json!({self.pick(&KEYS): self.part(depth)})),
            12..=14 => (self.pick(&["additionalProperties", "items"]), self.part(depth)),
            15 => (
                self.pick(&["contains", "propertyNames", "unevaluatedProperties", "unevaluatedItems"]),
                self.part(depth),
            ),
            16 => ("prefixItems", json!([self.part(depth)])),
            17 => ("dependentSchemas", json!({self.pick(&KEYS): self.schema(depth - 1)})),
            18 => (self.pick(&["not", "if", "then", "else"]), self.schema(depth - 1)),
            _ => (self.pick(&["anyOf", "allOf"]), json!([self.schema(depth - 1), self.schema(depth - 1)])),
        }
    }

    /// Adds or removes a keyword at any depth.
    fn change(&mut self, schema: &mut Value) {
        let Some(keywords) = schema.as_object_mut() else { return *schema = self.schema(0) };
        let key = keywords.keys().nth(self.0.random_range(..=keywords.len())).cloned().unwrap_or_default();
        match (key.as_str(), keywords.get_mut(&key)) {
            ("anyOf" | "allOf" | "prefixItems", Some(list)) => self.change(&mut list[0]),
            ("properties" | "patternProperties" | "dependentSchemas", Some(Value::Object(map))) => {
                let name = self.pick(&KEYS);
                self.change(map.entry(name).or_insert(json!({})));
            }
            (_, Some(inner)) if inner.is_object() => self.change(inner),
            (_, Some(_)) => drop(keywords.remove(&key)),
            (_, None) => {
                let (key, value) = self.keyword(1);
                keywords.insert(key.to_owned(), value);
            }
        }
    }
}
