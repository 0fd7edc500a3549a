//! The condition that a JSON value has a field, as in `$.customer.id = 42`. What it does not understand is an error,
//! because it would otherwise look like a topic without a match.

use highwater_types::text_file::bytes_as_utf8;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::json_text::{count_values, items, members};

/// Each level is a pass over its part of the text. Parsers of JSON have about the same limit.
const DEPTH_MAX: usize = 128;
/// A name can contain these, as in `service.name` or `tags[]`. It is then split like a path.
const SEPARATORS: [char; 3] = ['.', '[', ']'];
/// The step that stands for every member or item.
const ANY: &str = "*";

pub(super) struct Field {
    steps: Vec<String>,
    /// The ways to read the wanted value: as it stands, and without its spaces, quotes and the second `=`.
    texts: [String; 2],
    number: Option<Decimal>,
    /// An object or a list, with its number of values.
    tree: Option<(Value, usize)>,
    ignores_case: bool,
}

/// A number that is the same however it is written, and that is never rounded.
#[derive(PartialEq, Eq)]
struct Decimal {
    is_negative: bool,
    /// Without zeros at either end.
    digits: String,
    exponent: i64,
}

/// Returns whether a condition is understood and holds for a value. For fuzzers.
pub fn finds_field(condition: &str, json: &[u8]) -> bool {
    Field::parse(condition).is_ok_and(|field| field.is_in(json))
}

impl Field {
    /// Returns whether a text begins like a JSONPath. A name such as `$oid` does not.
    pub(super) fn has_root(text: &str) -> bool {
        text.starts_with("$.") || text.starts_with("$[")
    }

    /// Returns whether a text is surely meant as a condition, like `total > 100`, and unlike `List<String>`.
    pub(super) fn is_comparison(text: &str) -> bool {
        let after_path = text.trim_start_matches(|it: char| it.is_alphanumeric() || "._-[]*".contains(it));
        let operator = after_path.trim_start();
        let operand = operator.trim_start_matches(['<', '>', '=', ' ']);
        let compares_number =
            operator.starts_with(['<', '>']) && operand.starts_with(|it: char| it.is_ascii_digit());
        let is_operator = compares_number || operator.starts_with('=') || operator.starts_with("!=");
        after_path.len() < text.len() && is_operator
    }

    /// The error says what to write instead.
    pub(super) fn parse(condition: &str) -> Result<Self, &'static str> {
        const ONLY_EQUALITY: &str = "a field can only be compared with =, as in $.customer.id = 42";
        let (path, raw) = split_at_equals(condition).ok_or(ONLY_EQUALITY)?;
        let value = raw.strip_prefix('=').unwrap_or(raw).trim();
        let is_pattern = ["~ ", "~\"", "~'"].iter().any(|start| raw.starts_with(start));
        if is_pattern || path.trim_end().ends_with(['!', '<', '>', '~']) {
            return Err(ONLY_EQUALITY);
        }
        let quoted = unquoted(value);
        let tree = serde_json::from_str::<Value>(value).ok().filter(|tree| tree.is_object() || tree.is_array());
        if quoted.is_none() && tree.is_none() && has_second_condition(value) {
            return Err(
                "it takes one condition; if all after the first = is the value, put that in double quotes",
            );
        }
        // Without a root, such a value is taken as it stands, as in `formula==1+1`.
        let is_odd = value.starts_with(['=', '<', '>', '~', '"', '\'']) || value.contains("$.");
        if Self::has_root(path.trim_start()) && quoted.is_none() && tree.is_none() && is_odd {
            return Err("it takes one path, = and one value, which needs double quotes if it has such signs");
        }
        let text = quoted.unwrap_or_else(|| value.to_owned());
        Ok(Self {
            steps: parse_path(path.trim())?,
            number: Decimal::parse(&text),
            tree: tree.map(|tree| (tree, count_values(value.as_bytes()))),
            texts: [raw.to_owned(), text],
            ignores_case: false,
        })
    }

    /// Lets strings match in any case. Names still have to be exact.
    pub(super) fn in_any_case(self) -> Self {
        Self { texts: self.texts.map(|text| text.to_lowercase()), ignores_case: true, ..self }
    }

    pub(super) fn is_in(&self, value: &[u8]) -> bool {
        let json = bytes_as_utf8(value);
        self.is_at(json.trim_ascii(), &self.steps, DEPTH_MAX)
            && serde_json::from_slice::<IgnoredAny>(&json).is_ok()
    }

    /// Visits each part of the text at most once.
    fn is_at(&self, json: &[u8], steps: &[String], depth_left: usize) -> bool {
        let Some(depth_left) = depth_left.checked_sub(1) else { return false };
        let is_below = |json, steps| self.is_at(json, steps, depth_left);
        match (json.first(), steps) {
            (_, []) if self.equals(json) => true,
            (Some(b'{'), [step, rest @ ..]) => members(json).any(|(name, value)| {
                let rest = if step == ANY { Some(rest) } else { steps_after(&name, steps) };
                rest.is_some_and(|rest| is_below(value, rest))
            }),
            (Some(b'['), [step, rest @ ..]) if step == ANY => items(json).any(|item| is_below(item, rest)),
            (Some(b'['), _) => match steps.first().and_then(|step| step.parse().ok()) {
                Some(index) => items(json).nth(index).is_some_and(|item| is_below(item, &steps[1..])),
                // `items.id` means the id of any item.
                None => items(json).any(|item| is_below(item, steps)),
            },
            _ => false,
        }
    }

    fn equals(&self, json: &[u8]) -> bool {
        let [_, text] = &self.texts;
        match json.first() {
            Some(b'"') => serde_json::from_slice::<String>(json).is_ok_and(|found| {
                self.texts.contains(&if self.ignores_case { found.to_lowercase() } else { found })
            }),
            // Only a value as small as the wanted one is parsed.
            Some(b'{' | b'[') => self.tree.as_ref().is_some_and(|(tree, values)| {
                count_values(json) <= *values
                    && serde_json::from_slice::<Value>(json).is_ok_and(|found| found == *tree)
            }),
            _ if self.number.is_some() => str::from_utf8(json).ok().and_then(Decimal::parse) == self.number,
            // Python prints `True`.
            _ => json.eq_ignore_ascii_case(text.as_bytes()),
        }
    }
}

/// Returns the text between a pair of quotes. Double quotes have the escapes of JSON.
pub(super) fn unquoted(text: &str) -> Option<String> {
    let between = |open: char, close: char| {
        let inner = text.strip_prefix(open)?.strip_suffix(close)?;
        (!inner.contains(close)).then(|| inner.to_owned())
    };
    // Chat programs and word processors make quotes curly.
    let literal =
        || [('"', '"'), ('\'', '\''), ('“', '”')].into_iter().find_map(|(open, close)| between(open, close));
    serde_json::from_str(text).ok().or_else(literal)
}

/// Splits at the first `=` outside of brackets.
fn split_at_equals(condition: &str) -> Option<(&str, &str)> {
    let mut is_in_brackets = false;
    let at = condition.find(|character: char| {
        is_in_brackets = character == '[' || (is_in_brackets && character != ']');
        character == '=' && !is_in_brackets
    })?;
    Some((&condition[..at], &condition[at + 1..]))
}

/// A longer text before the `and`, such as a statement in SQL, is a value.
fn has_second_condition(value: &str) -> bool {
    let value = value.to_lowercase();
    let is_one_value = |first: &str| !first.contains(' ') || unquoted(first).is_some();
    let joins = |(first, rest): (&str, &str)| is_one_value(first.trim()) && rest.contains(['=', '<', '>']);
    [" and ", " or ", "&&", "||"].into_iter().filter_map(|joint| value.split_once(joint)).any(joins)
}

fn parse_path(path: &str) -> Result<Vec<String>, &'static str> {
    const PATHS: &str =
        r#"a path has only names, indexes and *, as in $.items[0].id, items[*].id or ["a name"]"#;
    let path = if Field::has_root(path) { &path[1..] } else { path };
    if path.contains("..") {
        return Err(PATHS);
    }
    let mut pieces = path.split('[');
    let mut steps = split_path(pieces.next().unwrap_or_default());
    for piece in pieces {
        let (inner, rest) = piece.split_once(']').ok_or(PATHS)?;
        let is_plain =
            |inner: &&str| !inner.contains(['?', ':', ',', '(', '"', '\'']) && !inner.starts_with('-');
        let name =
            unquoted(inner.trim()).or_else(|| Some(inner).filter(is_plain).map(str::to_owned)).ok_or(PATHS)?;
        steps.extend(words(&name).map(str::to_owned));
        steps.extend(split_path(rest));
    }
    if steps.is_empty() { Err(PATHS) } else { Ok(steps) }
}

/// Splits the part of a path that is outside of brackets. People also put names there in quotes.
fn split_path(text: &str) -> Vec<String> {
    words(text).map(|word| word.trim_matches('"').to_owned()).collect()
}

fn words(name: &str) -> impl Iterator<Item = &str> {
    name.split(SEPARATORS).map(str::trim).filter(|word| !word.is_empty())
}

/// Returns the steps that remain after a member, if the path leads through it.
fn steps_after<'a>(name: &str, steps: &'a [String]) -> Option<&'a [String]> {
    words(name).try_fold(steps, |steps, word| {
        steps.split_first().filter(|(step, _)| *step == word).map(|(_, rest)| rest)
    })
}

impl Decimal {
    fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let zeros = all.len() - all.trim_end_matches('0').len();
        let exponent = i64::from(exponent.parse::<i32>().ok()?) + zeros as i64 - fraction.len() as i64;
        Some(match all.trim_matches('0') {
            "" => Self { is_negative: false, digits: String::new(), exponent: 0 },
            digits => Self { is_negative: mantissa.starts_with('-'), digits: digits.to_owned(), exponent },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &[u8] =
        br#" {"customer": {"id": 42, "name": "M\u00fcller"}, "total": 10.0, "big": 9007199254740993,
        "service.name": "cart", "items": [{"id": 1}, {"id": "],"}], "tags": ["red"], "paid": true, "note": null,
        "_id": {"$oid": "7f"}, "a[0]": "=1+1", "a=b": " padded", "twice": 1, "twice": 2, "title": "x and y=1",
        "sql": "where a=1 and b=2"} "#;

    #[test]
    fn a_field_is_found_in_the_forms_that_people_type() {
        for condition in [
            "customer.id=42",
            "$.customer.id = 42",
            ".customer.id == 42",
            r#"$['customer']["id"]="42""#,
            r#""customer"."name" = 'Müller'"#,
            r#"customer={"name": "Müller", "id": 42}"#,
            "total=10",
            "total=1e1",
            "big=9007199254740993",
            "service.name=cart",
            r#"["service.name"]=cart"#,
            "items.1.id=],",
            "items[0].id=1",
            "items[*].id=1",
            "items.id=1",
            "*.id=42",
            "tags=red",
            r#"tags=["red"]"#,
            "paid=True",
            "note=null",
            "_id.$oid=7f",
            "a[0]==1+1",
            "['a=b']= padded",
            "twice=1",
            "sql=where a=1 and b=2",
            r#"title="x and y=1""#,
        ] {
            assert!(finds_field(condition, ORDER), "{condition}");
        }
        for condition in [
            "id=42",
            "customer.id=4",
            "total=100",
            "total=-10",
            "big=9007199254740992",
            "items[1].id=1",
            "customer=42",
        ] {
            assert!(!Field::parse(condition).expect(condition).is_in(ORDER), "{condition}");
        }
        assert!(!finds_field("a=1", br#"{"a": 1} and more"#));
    }

    #[test]
    fn a_condition_that_is_not_understood_is_an_error() {
        for condition in [
            "customer.id",
            "=42",
            "total > 5",
            "total >= 5",
            "total != 5",
            "name =~ 'M.*'",
            "a=1 AND b=2",
            r#"a="x" && b="y""#,
            "$.id === 42",
            "$.total => 10",
            r#"$.name = "tea"#,
            "$.a = 1, $.b = 2",
            "$..id=42",
            "$.items[?(@.id == 1)].id=1",
            "items[-1].id=1",
            "items[0:2].id=1",
            "items[0=1",
        ] {
            assert!(Field::parse(condition).is_err(), "{condition}");
        }
    }

    #[test]
    fn a_deep_value_does_not_overflow_the_stack() {
        let deep = "[".repeat(10_000) + &"]".repeat(10_000);
        assert!(finds_field("a=1", format!(r#"{{"a": {deep}, "a": 1}}"#).as_bytes()));
    }
}
