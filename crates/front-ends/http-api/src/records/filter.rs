//! Decides which records match a search. There are no scripts, and a pattern takes linear time.

use std::borrow::Cow;

use bytes::Bytes;
use highwater_gateway::compute::{ComputeThreads, Effort};
use highwater_proto::v1;
use highwater_schemas::Part;
use highwater_schemas::json_text::{unescaped, without_spaces};
use highwater_types::moment::Moment;
use regex::bytes::{Regex, RegexBuilder};

use super::decoder::{Decoded, Source};
use super::field::{Content, Fields};
use super::operand::unquoted;
use crate::failure::Failure;

/// Searches take turns on this many threads, so that they leave the cores to producers and consumers.
pub(crate) const SEARCH_THREADS_MAX: usize = 2;
/// Size of a compiled pattern. Each `\w` takes about 50 KiB, because it covers Unicode.
const PATTERN_BYTES_MAX: usize = 2 << 20;
/// JSON within a string of JSON is escaped twice, and an envelope around that adds a third level.
const ESCAPE_LEVELS_MAX: usize = 3;

static COMPILERS: ComputeThreads = ComputeThreads::new(SEARCH_THREADS_MAX);

/// Conditions that must all hold.
pub(super) struct Filter(Vec<Condition>);

/// A record, with the JSON of the parts that were decoded.
pub(super) struct Candidate<'a> {
    pub(super) record: &'a v1::Record,
    pub(super) key: Option<Decoded<'a>>,
    pub(super) value: Option<Decoded<'a>>,
}

enum Condition {
    Key(String),
    StoredKey(Bytes),
    /// Matches in the key, the value or a header.
    Pattern(Regex),
    Field(Fields),
    /// What a person has typed can be both.
    Either(Regex, Fields),
}

impl Filter {
    /// Returns `None` if the request has no condition.
    pub(super) async fn of(request: &v1::ReadRecordsRequest) -> Result<Option<Self>, Failure> {
        let has_pattern =
            [&request.regex, &request.contains, &request.search].iter().any(|text| !text.is_empty());
        let request = request.clone();
        let filter = COMPILERS.run(Effort::long_if(has_pattern), move || Self::compile(&request)).await?;
        Ok((!filter.0.is_empty()).then_some(filter))
    }

    fn compile(request: &v1::ReadRecordsRequest) -> Result<Self, Failure> {
        let v1::ReadRecordsRequest { key, key_base64, contains, regex, field, search, .. } = request;
        let mut conditions = Vec::from_iter(key.clone().map(Condition::Key));
        conditions.extend(key_base64.clone().map(Condition::StoredKey));
        if !contains.is_empty() {
            conditions.push(Condition::Pattern(compile("contains", &regex::escape(contains))?));
        }
        if !regex.is_empty() {
            conditions.push(Condition::Pattern(compile("regex", regex)?));
        }
        if !field.is_empty() {
            conditions.push(Condition::Field(Fields::parse(field).map_err(|cause| unusable("field", cause))?));
        }
        if !search.trim().is_empty() {
            conditions.push(Condition::of_search(search.trim())?);
        }
        Ok(Self(conditions))
    }

    pub(super) fn looks_at(&self, part: Part) -> bool {
        self.0.iter().any(|condition| match condition {
            Condition::Key(_) => part == Part::Key,
            Condition::StoredKey(_) => false,
            Condition::Field(_) => part == Part::Value,
            Condition::Pattern(_) | Condition::Either(..) => true,
        })
    }

    pub(super) fn matches(&self, candidate: &Candidate<'_>) -> bool {
        self.0.iter().all(|condition| match condition {
            Condition::Key(key) => candidate.has_key(key),
            Condition::StoredKey(key) => candidate.record.key.as_ref() == Some(key),
            Condition::Pattern(pattern) => candidate.has_pattern(pattern),
            Condition::Field(field) => candidate.has_field(field),
            Condition::Either(pattern, field) => candidate.has_pattern(pattern) || candidate.has_field(field),
        })
    }
}

impl Candidate<'_> {
    /// A decoded string is also found without its quotes.
    fn has_key(&self, key: &str) -> bool {
        let is_same = |json: &str| {
            without_spaces(json.as_bytes()).eq(without_spaces(key.as_bytes()))
                || serde_json::from_str::<String>(json).is_ok_and(|text| text == key)
        };
        self.record.key.as_deref() == Some(key.as_bytes()) || forms(&self.key).any(is_same)
    }

    fn has_field(&self, fields: &Fields) -> bool {
        let Some(Decoded { source, .. }) = &self.value else {
            let stored = self.record.value.as_deref();
            return stored.is_some_and(|json| fields.are_in(&Content { forms: &[json], schema: None }));
        };
        let schema = match source {
            Source::Schema(_, schema) => Some(*schema),
            Source::Plain(_) => None,
        };
        fields.are_in(&Content { forms: &Vec::from_iter(forms(&self.value).map(str::as_bytes)), schema })
    }

    fn has_pattern(&self, pattern: &Regex) -> bool {
        let v1::Record { key, value, headers, .. } = self.record;
        let headers = headers.iter().flat_map(|header| [Some(header.key.as_bytes()), header.value.as_deref()]);
        let stored = [key.as_deref(), value.as_deref()].into_iter().chain(headers).flatten();
        let decoded = forms(&self.key).chain(forms(&self.value)).map(str::as_bytes);
        decoded.chain(stored).any(|text| is_in_text(pattern, text, ESCAPE_LEVELS_MAX))
    }
}

fn forms<'a>(decoded: &'a Option<Decoded<'_>>) -> impl Iterator<Item = &'a str> {
    decoded.iter().flat_map(|decoded| [Some(&*decoded.json), decoded.other_json.as_deref()]).flatten()
}

impl Condition {
    fn of_search(typed: &str) -> Result<Self, Failure> {
        let field = Fields::parse(typed);
        if Fields::has_root(typed) {
            return field.map(Self::Field).map_err(|cause| unusable("search", cause));
        }
        if let Err(cause) = field
            && Fields::is_comparison(typed)
        {
            return Err(unusable(
                "search",
                format_args!("{cause}; to find this as a text, put it in double quotes"),
            ));
        }
        let text = unquoted(typed).filter(|text| !text.is_empty());
        let pattern = compile("search", &loose_pattern(text.as_deref().unwrap_or(typed)))?;
        Ok(match field {
            Ok(field) if text.is_none() => Self::Either(pattern, field.in_any_case()),
            _ => Self::Pattern(pattern),
        })
    }
}

/// Ignores case, and how much space there is. People copy from JSON that was formatted for display.
fn loose_pattern(text: &str) -> String {
    const SPACE: &str = r"[\t\n\r ]";
    const PUNCTUATION: [char; 6] = [':', ',', '{', '}', '[', ']'];
    // People type a space between a date and its time, where RFC 3339 has a T.
    let separator = if Moment::parse(text).is_some() { "[T ]" } else { SPACE };
    let mut pattern = "(?i)".to_owned();
    let mut previous = None;
    for word in text.split_ascii_whitespace() {
        for (index, character) in word.char_indices() {
            match previous.replace(character) {
                None => {}
                Some(before) if PUNCTUATION.contains(&before) || PUNCTUATION.contains(&character) => {
                    pattern.extend([SPACE, "*"]);
                }
                Some(_) if index == 0 => pattern.extend([separator, "+"]),
                Some(_) => {}
            }
            pattern += &regex::escape(character.encode_utf8(&mut [0; 4]));
        }
    }
    pattern
}

fn compile(parameter: &str, pattern: &str) -> Result<Regex, Failure> {
    RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build().map_err(|cause| unusable(parameter, cause))
}

fn unusable(parameter: &str, cause: impl std::fmt::Display) -> Failure {
    Failure::invalid(format!("'{parameter}' cannot be used: {cause}"))
}

/// Many libraries write `Müller` as `M\u00fcller`.
fn is_in_text(pattern: &Regex, text: &[u8], escape_levels: usize) -> bool {
    pattern.is_match(text)
        || (escape_levels > 0
            && matches!(unescaped(text), Cow::Owned(plain) if is_in_text(pattern, &plain, escape_levels - 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finds(search: &str, value: &'static str) -> bool {
        let request = v1::ReadRecordsRequest { search: search.to_owned(), ..Default::default() };
        let filter = Filter::compile(&request).expect(search);
        let record = v1::Record { value: Some(value.into()), ..Default::default() };
        filter.matches(&Candidate { record: &record, key: None, value: None })
    }

    #[test]
    fn a_search_finds_what_people_type() {
        let order = r#"{"name":"Jo M\u00fcller","status":"FAILED","customer":{"id":42},"log":"{\"city\":\"K\\u00f6ln\"}"}"#;
        for typed in [
            "Müller",
            " jo  MÜLLER ",
            r#""Jo Müller""#,
            "'failed'",
            r#""status": "FAILED""#,
            "$.customer.id = 42",
            "customer.id=42",
            "status=failed",
            "customer.id > 5 and status = failed",
            r#""city": "Köln""#,
        ] {
            assert!(finds(typed, order), "{typed}");
        }
        for typed in ["Mueller", "JoMüller", "customer.id=4", "$.id=42", "$.status=failed", "a.c"] {
            assert!(!finds(typed, order), "{typed}");
        }
        assert!(finds("level=warn", "time=12:00 level=warn"), "a text that looks like a field");
        assert!(finds("List<String>", "a List<String>") && finds(r#""a > 1""#, "if a > 1"));
    }

    #[test]
    fn a_comparison_that_is_not_understood_is_not_searched_as_text() {
        for typed in ["amount >> 100", "status = FAILED or id = 4", "$.customer"] {
            assert!(Condition::of_search(typed).is_err(), "{typed}");
        }
    }
}
