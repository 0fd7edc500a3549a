//! Plays the files in `scenarios/`. A line is `COMMAND INPUT`, with `=> OUTCOME` unless that is empty. An outcome that
//! ends with `…` gives only the start. An indented line continues the one before it.
//!
//! | command | input | outcome |
//! | --- | --- | --- |
//! | `import` | a name and a schema, for the next schema | |
//! | `schema` | the schema for the next lines | |
//! | `canonical`, `normalized`, `name` | | that text of the schema |
//! | `same` | another spelling of the schema | |
//! | `alike`, `unlike` | a schema with the same meaning, or with another | |
//! | `resolved` | | its text with the references written out |
//! | `reads`, `read-by` | another schema | the incompatibilities |
//! | `validate` | a payload as text | |
//! | `show` | a payload as text | its JSON |
//! | `decode` | a payload in hex | its JSON |
//! | `encode` | JSON | the payload in hex |
//! | `echo` | JSON | the JSON after encoding and decoding, if it differs |
//! | `readable` | JSON | like `echo`, with dates and times as text |

use std::{fs, mem};

use highwater_schemas::{Format, Import, Meaning, Reading, Schema};

use crate::calls::{decode, encode, frame, reads, validate};

#[test]
fn avro_schemas_keep_their_stored_texts_or_are_refused_with_the_place() {
    play(Format::Avro, "avro_schemas.txt");
}

#[test]
fn avro_records_convert_exactly_or_are_refused_with_the_field() {
    play(Format::Avro, "avro_records.txt");
}

#[test]
fn avro_compatibility_follows_the_rules_of_resolution() {
    play(Format::Avro, "avro_compatibility.txt");
}

#[test]
fn json_schemas_keep_their_stored_texts_or_are_refused_with_the_place() {
    play(Format::Json, "json_schemas.txt");
}

#[test]
fn json_records_that_break_a_keyword_are_refused_with_the_field() {
    play(Format::Json, "json_records.txt");
}

#[test]
fn json_compatibility_follows_confluents_rules() {
    play(Format::Json, "json_compatibility.txt");
}

fn play(format: Format, file: &str) {
    let text = fs::read_to_string(format!("{}/tests/scenarios/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let text = text.replace("\n  ", "");
    let mut player = Player { format, imports: Vec::new(), schema: None, source: ("", Vec::new()) };
    let mut wrong = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (call, expected) = line.split_once("=> ").unwrap_or((line, ""));
        let (command, input) = call.split_once(' ').unwrap_or((call, ""));
        let (Ok(outcome) | Err(outcome)) = player.run(command, input.trim());
        if !expected.strip_suffix('…').map_or(outcome == expected, |start| outcome.starts_with(start)) {
            wrong.push(format!("{line}\n  gave: {outcome}"));
        }
    }
    assert!(wrong.is_empty(), "in {file}:\n{}", wrong.join("\n"));
}

struct Player<'a> {
    format: Format,
    imports: Vec<Import<'a>>,
    schema: Option<Schema>,
    /// The text of `schema`, and its imports.
    source: (&'a str, Vec<Import<'a>>),
}

impl<'a> Player<'a> {
    fn run(&mut self, command: &str, input: &'a str) -> Result<String, String> {
        match command {
            "import" => self.imports.extend(input.split_once(' ').map(|(name, text)| Import { name, text })),
            "schema" => {
                self.source = (input, self.imports.clone());
                self.schema = Some(self.parse(input)?);
            }
            "alike" | "unlike" => {
                let other = Meaning::of(self.format, input, &mem::take(&mut self.imports)).unwrap();
                let own = Meaning::of(self.format, self.source.0, &self.source.1).unwrap();
                assert_eq!(own == other, command == "alike", "{}\n{}", own.text, other.text);
            }
            "resolved" => return Ok(self.schema().resolved_text(&self.source.1).unwrap()),
            "readable" => {
                let payload = encode(self.schema(), input)?;
                let json =
                    self.schema().decode(&frame(&payload), Reading { times_as_text: true, map_entries: None });
                let json = json.unwrap();
                assert_eq!(encode(self.schema(), &json).unwrap(), payload, "{json}");
                if json != input {
                    return Ok(json);
                }
            }
            "canonical" => return Ok(self.schema().canonical_text()),
            "normalized" => return Ok(self.schema().normalized_text()),
            "name" => return Ok(self.schema().record_names(&frame(&[])).concat()),
            "same" => assert_eq!(self.parse(input)?.canonical_text(), self.schema().canonical_text()),
            "reads" => self.parse(input).and_then(|writer| reads(self.schema(), &writer))?,
            "read-by" => reads(&self.parse(input)?, self.schema())?,
            "validate" => validate(self.schema(), input)?,
            "show" => return decode(self.schema(), input),
            "decode" => {
                let payload: Vec<_> =
                    input.split_whitespace().map(|it| u8::from_str_radix(it, 16).unwrap()).collect();
                let decoded = decode(self.schema(), &payload);
                assert_eq!(validate(self.schema(), &payload), decoded.clone().map(drop), "{input}");
                return decoded;
            }
            "encode" => {
                let bytes: Vec<_> =
                    encode(self.schema(), input)?.iter().map(|byte| format!("{byte:02x}")).collect();
                return Ok(bytes.join(" "));
            }
            "echo" => {
                let json = decode(self.schema(), encode(self.schema(), input)?)?;
                if json != input {
                    return Ok(json);
                }
            }
            _ => panic!("there is no command '{command}'"),
        }
        Ok(String::new())
    }

    /// Also checks what holds for every schema.
    fn parse(&mut self, text: &str) -> Result<Schema, String> {
        let imports = mem::take(&mut self.imports);
        let schema = Schema::parse(self.format, text, &imports).map_err(|error| error.to_string())?;
        for stored in [schema.canonical_text(), schema.normalized_text()] {
            let again = Schema::parse(self.format, &stored, &imports).unwrap();
            assert_eq!(again.canonical_text(), stored);
            assert_eq!(again.normalized_text(), schema.normalized_text());
            assert_eq!(reads(&again, &schema), Ok(()), "{text}");
        }
        Ok(schema)
    }

    fn schema(&self) -> &Schema {
        self.schema.as_ref().unwrap()
    }
}
