//! Decides which records match a search. There are no scripts, and a pattern takes linear time.

use std::borrow::Cow;
use std::sync::Arc;

use highwater_gateway::compute::{ComputeThreads, Effort};
use highwater_proto::v1;
use regex::bytes::{Regex, RegexBuilder};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::field::{Field, unquoted};
use crate::failure::Failure;
use crate::json_text::unescaped;

/// Searches take turns on this many threads, so that they leave the cores to producers and consumers.
pub(crate) const SEARCH_THREADS_MAX: usize = 2;
/// Size of a compiled pattern. Each `\w` takes about 50 KiB, because it covers Unicode.
const PATTERN_BYTES_MAX: usize = 2 << 20;
/// JSON within a string of JSON is escaped twice, and an envelope around that adds a third level.
const ESCAPE_LEVELS_MAX: usize = 3;

static COMPILERS: ComputeThreads = ComputeThreads::new(SEARCH_THREADS_MAX);

/// Conditions that must all hold.
pub(super) struct Filter(Vec<Condition>);

enum Condition {
    Key(String),
    /// Matches in the key, the value or a header.
    Pattern(Regex),
    Field(Field),
    /// What a person has typed can be both.
    Either(Regex, Field),
}

impl Filter {
    /// Returns `None` if the request has no condition.
    pub(super) async fn of(request: &v1::ReadRecordsRequest) -> Result<Option<Arc<Self>>, Failure> {
        let has_pattern =
            [&request.regex, &request.contains, &request.search].iter().any(|text| !text.is_empty());
        let request = request.clone();
        let filter = COMPILERS.run(Effort::long_if(has_pattern), move || Self::compile(&request)).await?;
        Ok((!filter.0.is_empty()).then(|| Arc::new(filter)))
    }

    fn compile(request: &v1::ReadRecordsRequest) -> Result<Self, Failure> {
        let v1::ReadRecordsRequest { key, contains, regex, field, search, .. } = request;
        let mut conditions = Vec::from_iter(key.clone().map(Condition::Key));
        if !contains.is_empty() {
            conditions.push(Condition::Pattern(compile("contains", &regex::escape(contains))?));
        }
        if !regex.is_empty() {
            conditions.push(Condition::Pattern(compile("regex", regex)?));
        }
        if !field.is_empty() {
            conditions.push(Condition::Field(Field::parse(field).map_err(|cause| unusable("field", cause))?));
        }
        if !search.trim().is_empty() {
            conditions.push(Condition::of_search(search.trim())?);
        }
        Ok(Self(conditions))
    }

    /// Returns the records, and whether each one matches. After the deadline, judges no more than the first.
    pub(super) async fn judge(
        self: Arc<Self>,
        records: Vec<v1::Record>,
        threads: &Arc<Semaphore>,
        deadline: Instant,
    ) -> (Vec<v1::Record>, Vec<bool>) {
        let turn = Arc::clone(threads).acquire_owned().await;
        let judging = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let in_time =
                records.iter().enumerate().take_while(|(number, _)| *number == 0 || Instant::now() < deadline);
            let verdicts = in_time.map(|(_, record)| self.matches(record)).collect();
            (records, verdicts)
        });
        match judging.await.map_err(tokio::task::JoinError::try_into_panic) {
            Ok(judged) => judged,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and drops this task too.
            Err(Err(_)) => std::future::pending().await,
        }
    }

    fn matches(&self, record: &v1::Record) -> bool {
        let has_field = |field: &Field| record.value.as_ref().is_some_and(|json| field.is_in(json));
        self.0.iter().all(|condition| match condition {
            Condition::Key(key) => record.key.as_deref() == Some(key.as_bytes()),
            Condition::Pattern(pattern) => has_pattern(record, pattern),
            Condition::Field(field) => has_field(field),
            Condition::Either(pattern, field) => has_pattern(record, pattern) || has_field(field),
        })
    }
}

impl Condition {
    fn of_search(typed: &str) -> Result<Self, Failure> {
        let field = Field::parse(typed);
        if Field::has_root(typed) {
            return field.map(Self::Field).map_err(|cause| unusable("search", cause));
        }
        if let Err(cause) = field
            && Field::is_comparison(typed)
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
    let mut pattern = "(?i)".to_owned();
    let mut previous = None;
    for word in text.split_ascii_whitespace() {
        for (index, character) in word.char_indices() {
            match previous.replace(character) {
                None => {}
                Some(before) if PUNCTUATION.contains(&before) || PUNCTUATION.contains(&character) => {
                    pattern.extend([SPACE, "*"]);
                }
                Some(_) if index == 0 => pattern.extend([SPACE, "+"]),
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

fn has_pattern(record: &v1::Record, pattern: &Regex) -> bool {
    let headers =
        record.headers.iter().flat_map(|header| [Some(header.key.as_bytes()), header.value.as_deref()]);
    let mut texts = [record.key.as_deref(), record.value.as_deref()].into_iter().chain(headers).flatten();
    texts.any(|text| is_in_text(pattern, text, ESCAPE_LEVELS_MAX))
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
        filter.matches(&v1::Record { value: Some(value.into()), ..Default::default() })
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
        for typed in ["amount > 100", "customer.id != 42", "status = FAILED and id = 4", "$.customer"] {
            assert!(Condition::of_search(typed).is_err(), "{typed}");
        }
    }
}
