//! Generated schemas, each printed in many ways. All spellings have one meaning, and each real change has another.

use highwater_harness::seeds;
use highwater_schemas::{Format, Import, Meaning, Schema};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt, SeedableRng};

const SPELLINGS: usize = 4;
/// Each row has the spellings of one number.
const NUMBERS: [[&str; 4]; 4] = [
    ["0", "0.00", "0.0", "0e3"],
    ["1e-05", "0.00001", "1.0E-5", "10e-6"],
    ["1500", "1.5e3", "1500.0", "1.5E+3"],
    ["-0.25", "-25e-2", "-0.250", "-2.5E-1"],
];

/// Writes a schema. What it declares comes from `design`, and how it is spelled from `style`.
struct Writer {
    design: StdRng,
    style: StdRng,
    /// Number of decisions on the design so far.
    decisions: usize,
    /// This decision goes another way.
    changed: Option<usize>,
    names: usize,
    imports: Vec<String>,
}

#[test]
fn all_spellings_of_an_avro_schema_and_no_other_schema_have_its_meaning() {
    check(Format::Avro, 0..150, |writer| writer.avro_record(2));
}

#[test]
fn all_spellings_of_a_json_schema_and_no_other_schema_have_its_meaning() {
    check(Format::Json, 0..150, |writer| writer.json_schema(2));
}

#[test]
fn all_spellings_of_a_protobuf_file_and_no_other_file_have_its_meaning() {
    check(Format::Protobuf, 0..25, Writer::protobuf_file);
}

fn check(format: Format, cases: std::ops::Range<u64>, write: fn(&mut Writer) -> String) {
    for seed in seeds(cases) {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut spell = |changed| {
            let (design, style) = (StdRng::seed_from_u64(seed), StdRng::seed_from_u64(random.random()));
            let mut writer = Writer { design, style, decisions: 0, changed, names: 0, imports: Vec::new() };
            let text = write(&mut writer);
            let imports: Vec<_> = writer.imports.iter().map(|text| Import { name: "", text }).collect();
            let meaning = |text: &str| Meaning::of(format, text, &imports).unwrap().text;
            let schema = Schema::parse(format, &text, &imports)
                .unwrap_or_else(|error| panic!("seed {seed}: {error}\n{text}"));
            let resolved = schema.resolved_text(&imports).unwrap();
            assert_eq!(
                Meaning::of(format, &resolved, &[]).unwrap().text,
                meaning(&text),
                "seed {seed}: {resolved}"
            );
            (meaning(&text), text, writer.decisions)
        };
        let (meaning, text, decisions) = spell(None);
        for _ in 0..SPELLINGS {
            let (other_meaning, other, _) = spell(None);
            assert_eq!(other_meaning, meaning, "seed {seed}:\n{text}\n{other}");
        }
        let (other_meaning, other, _) = spell(Some(seed as usize % decisions));
        assert_ne!(other_meaning, meaning, "seed {seed}:\n{text}\n{other}");
    }
}

impl Writer {
    fn decide(&mut self, choices: usize) -> usize {
        self.decisions += 1;
        (self.design.random_range(..choices) + usize::from(self.changed == Some(self.decisions - 1))) % choices
    }

    fn any<T: Clone>(&mut self, spellings: &[T]) -> T {
        spellings[self.style.random_range(..spellings.len())].clone()
    }

    fn shuffled(&mut self, mut parts: Vec<String>, separator: &str) -> String {
        parts.shuffle(&mut self.style);
        parts.join(separator)
    }

    fn object(&mut self, members: Vec<String>) -> String {
        let separator = self.any(&[",", " ,\n  "]);
        format!("{{{}}}", self.shuffled(members, separator))
    }

    fn number(&mut self) -> &'static str {
        let row = self.decide(NUMBERS.len());
        self.any(&NUMBERS[row])
    }

    fn name(&mut self) -> String {
        self.names += 1;
        format!("N{}", self.names)
    }

    fn json_schema(&mut self, depth: usize) -> String {
        let title = self.any(&[r#""title":"Müller/""#, r#""title" : "M\u00fcller\/""#]);
        let mut members = vec![title.to_owned(), format!(r#""minimum":{}"#, self.number())];
        if depth > 0 {
            let count = 1 + self.decide(3);
            let properties =
                (0..count).map(|index| format!(r#""p{index}":{}"#, self.json_schema(depth - 1))).collect();
            members.push(format!(r#""properties":{}"#, self.object(properties)));
        }
        self.object(members)
    }

    fn avro_record(&mut self, depth: usize) -> String {
        let (name, namespace) = (self.name(), ["a", "b.c"][self.decide(2)]);
        let names = [
            format!(r#""name":"{namespace}.{name}""#),
            format!(r#""name":"{name}","namespace":"{namespace}""#),
        ];
        let count = 1 + self.decide(3);
        let fields: Vec<_> = (0..count).map(|index| self.avro_field(index, depth)).collect();
        let members = vec![
            self.any(&[r#""type":"record""#, r#"/* A comment. */"type":"record","size":1"#]).to_owned(),
            self.any(&names),
            format!(r#""fields":[{}]"#, fields.join(",")),
        ];
        self.object(members)
    }

    fn avro_field(&mut self, index: usize, depth: usize) -> String {
        let mut members = vec![format!(r#""name":"f{index}""#)];
        let kind = match self.decide(if depth == 0 { 3 } else { 5 }) {
            0 => {
                members.push(format!(r#""default":{}"#, self.number()));
                self.any(&[r#""double""#, r#"{"type":"double"}"#, r#"{"type":"double","name":"x"}"#]).to_owned()
            }
            1 => self.object(vec![r#""type":"int""#.to_owned(), r#""logicalType":"date""#.to_owned()]),
            2 => format!(r#"{{"type":"array",{}"items":"string"}}"#, self.any(&["", r#""name":"tags","#])),
            3 => format!(r#"["null",{}]"#, self.avro_record_or_reference(depth - 1)),
            _ => self.avro_record_or_reference(depth - 1),
        };
        members.push(format!(r#""type":{kind}"#));
        members.extend([None, Some(r#""doc":"d""#), Some(r#""pii":true"#)][self.decide(3)].map(str::to_owned));
        members.extend(
            self.any(&[None, Some(r#""order":"ascending""#), Some(r#""aliases":[]"#)]).map(str::to_owned),
        );
        self.object(members)
    }

    fn avro_record_or_reference(&mut self, depth: usize) -> String {
        let record = self.avro_record(depth);
        if self.style.random() {
            return record;
        }
        self.imports.push(record);
        let imports: Vec<_> = self.imports.iter().map(|text| Import { name: "", text }).collect();
        let (last, earlier) = imports.split_last().unwrap();
        let schema = Schema::parse(Format::Avro, last.text, earlier).unwrap();
        format!(r#""{}""#, schema.record_names(&crate::calls::frame(&[]))[0])
    }

    fn protobuf_file(&mut self) -> String {
        let messages: Vec<_> = (0..2).map(|_| self.protobuf_message(1)).collect();
        let parts = vec![
            messages.join("\n"),
            "enum E { E_0 = 0; E_1 = 1; }".to_owned(),
            "enum F { F_0 = 0; }".to_owned(),
            self.any(&["option java_package = 'ab';", r#"option java_package = "a" "b";"#]).to_owned(),
            self.any(&["", "import weak 'google/protobuf/any.proto';"]).to_owned(),
        ];
        format!("syntax = 'proto3'; package p; {}", self.shuffled(parts, " // A comment.\n"))
    }

    fn protobuf_message(&mut self, depth: usize) -> String {
        let name = self.name();
        let (mut parts, mut members) = (Vec::new(), Vec::new());
        for number in 1..=4 {
            let kinds = [&["int64"; 3], &["string"; 3], &["E", "p.E", ".p.E"]];
            let kind = self.decide(kinds.len());
            let kind = self.any(kinds[kind]);
            let options = [
                ["", " [lazy = false]"],
                [" [deprecated = true, (a) = 1]", " [(a) = 1, deprecated = true]"],
                [" [(b) = { x: 1 x: 2 y { z: 's' } }]", " [(b) = { y: { z: \"s\" }, x: [1, 2] }]"],
                [" [(b) = { x: 2 x: 1 y { z: 's' } }]"; 2],
            ];
            let row = self.decide(options.len());
            let rest = format!(
                "f{number} = {}{};",
                self.any(&[format!("{number}"), format!("0x{number}")]),
                self.any(&options[row])
            );
            let entry = format!(
                "message F{number}Entry {{ option map_entry = true; bool key = 1; {kind} value = 2; }}"
            );
            match self.decide(4) {
                0 => parts.push(format!("{kind} {rest}")),
                1 => parts.push(format!("optional {kind} {rest}")),
                2 => members.push(format!("{kind} {rest}")),
                _ => parts.push(self.any(&[
                    format!("map<bool, {kind}> {rest}"),
                    format!("repeated F{number}Entry {rest} {entry}"),
                ])),
            }
        }
        if !members.is_empty() {
            parts.push(format!("oneof one {{ {} }}", self.shuffled(members, " ")));
        }
        if depth > 0 {
            parts.push(self.protobuf_message(depth - 1));
        }
        parts.push(self.any(&["reserved 8, 10 to 12;", "reserved 10 to 12; reserved 8 to 8;"]).to_owned());
        format!("message {name} {{ {} }}", self.shuffled(parts, " "))
    }
}
