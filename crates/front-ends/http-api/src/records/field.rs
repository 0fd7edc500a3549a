//! Conditions on the fields of a JSON value, as in `$.customer.id = 42 and $.total > 9`. What this does not understand is
//! an error, because it would otherwise look like a topic without a match.

use std::cmp::Ordering;

use highwater_schemas::Schema;
use highwater_schemas::json_text::{items, members};
use serde::de::IgnoredAny;

use super::operand::{Operand, tree, unquoted};

/// Each is a pass over the value.
const CONDITIONS_MAX: usize = 16;
/// Each level is a pass over its part of the text. Parsers of JSON have about the same limit.
const DEPTH_MAX: usize = 128;
/// A name can contain these, as in `service.name` or `tags[]`. It is then split like a path.
const SEPARATORS: [char; 3] = ['.', '[', ']'];
/// The step that stands for every member or item.
const ANY: &str = "*";

/// Conditions that must all hold.
pub(super) struct Fields(Vec<Field>);

/// A value to look at.
pub(super) struct Content<'a> {
    /// Its JSON, and perhaps the same with its dates and times in their other form.
    pub(super) forms: &'a [&'a [u8]],
    /// Set if a schema has made the JSON.
    pub(super) schema: Option<&'a Schema>,
}

struct Field {
    steps: Vec<String>,
    operator: Operator,
    operand: Operand,
}

#[derive(Clone, Copy, PartialEq)]
enum Operator {
    Equal,
    NotEqual,
    Order(Ordering),
    OrderOrEqual(Ordering),
}

/// The longer ones come first.
const OPERATORS: [(&str, Operator); 7] = [
    ("!=", Operator::NotEqual),
    ("<>", Operator::NotEqual),
    ("<=", Operator::OrderOrEqual(Ordering::Less)),
    (">=", Operator::OrderOrEqual(Ordering::Greater)),
    ("<", Operator::Order(Ordering::Less)),
    (">", Operator::Order(Ordering::Greater)),
    ("=", Operator::Equal),
];
const SIGNS: [char; 3] = ['=', '<', '>'];

/// Returns whether a condition is understood and holds for a value. For fuzzers.
pub fn finds_field(condition: &str, json: &[u8]) -> bool {
    Fields::parse(condition).is_ok_and(|fields| fields.are_in(&Content { forms: &[json], schema: None }))
}

impl Fields {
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
    pub(super) fn parse(mut rest: &str) -> Result<Self, &'static str> {
        let mut fields = Vec::new();
        while fields.len() < CONDITIONS_MAX {
            let (path, operator, after) = split_at_operator(rest).ok_or(COMPARISONS)?;
            if split_at_joint(after, [" or ", "||"]).is_some() {
                return Err(
                    "conditions can only be joined by 'and'; if that is a value, put it in double quotes",
                );
            }
            let Some((raw, next)) = split_at_joint(after, [" and ", "&&"]) else {
                fields.push(Field::parse(path, operator, after)?);
                return Ok(Self(fields));
            };
            fields.push(Field::parse(path, operator, raw)?);
            rest = next;
        }
        Err("it joins too many conditions")
    }

    /// Lets strings match in any case. Names still have to be exact.
    pub(super) fn in_any_case(self) -> Self {
        Self(self.0.into_iter().map(|field| Field { operand: field.operand.in_any_case(), ..field }).collect())
    }

    pub(super) fn are_in(&self, content: &Content<'_>) -> bool {
        let forms: Vec<_> =
            content.forms.iter().map(|form| form.strip_prefix("\u{feff}".as_bytes()).unwrap_or(form)).collect();
        let has = |steps: &[String], holds: &dyn Fn(&[u8]) -> bool| {
            let walk = Walk { holds, schema: content.schema };
            forms.iter().any(|json| walk.finds(json.trim_ascii(), steps, DEPTH_MAX))
        };
        let all_hold = self.0.iter().all(|Field { steps, operator, operand }| {
            let is_equal =
                |json: &[u8]| operand.equals(json) || (content.schema.is_some() && operand.spans(json));
            match *operator {
                Operator::Equal => has(steps, &is_equal),
                Operator::NotEqual => has(steps, &|_| true) && !has(steps, &is_equal),
                Operator::Order(order) => {
                    has(steps, &|json| operand.order_of(json) == Some(order) && !operand.spans(json))
                }
                Operator::OrderOrEqual(order) => has(steps, &|json| {
                    operand.order_of(json).is_some_and(|found| found != order.reverse()) || operand.spans(json)
                }),
            }
        });
        all_hold && forms.iter().all(|json| serde_json::from_slice::<IgnoredAny>(json).is_ok())
    }
}

const COMPARISONS: &str = "a field is compared by =, !=, <, <=, > or >=, as in $.customer.id = 42";

impl Field {
    fn parse(path: &str, operator: Operator, raw: &str) -> Result<Self, &'static str> {
        let is_equality = operator == Operator::Equal;
        let value = raw.strip_prefix('=').filter(|_| is_equality).unwrap_or(raw).trim();
        let is_pattern = ["~ ", "~\"", "~'"].iter().any(|start| raw.starts_with(start));
        if is_pattern || path.trim_end().ends_with(['!', '~']) {
            return Err(COMPARISONS);
        }
        let is_tree = tree(value).is_some();
        if !is_equality && (value.is_empty() || (is_tree && operator != Operator::NotEqual)) {
            return Err("it needs a number, a time or a text to compare with");
        }
        let is_odd = value.starts_with(['=', '<', '>', '~', '"', '\'']) || value.contains("$.");
        // Without a root, any value is taken as it stands, as in `formula==1+1`.
        let is_refused = if is_equality {
            is_odd && Fields::has_root(path.trim_start())
        } else {
            is_odd || value.contains(SIGNS)
        };
        if is_refused && !is_tree && unquoted(value).is_none() {
            return Err(
                "it takes one path, one sign and one value, which needs double quotes if it has such signs",
            );
        }
        let operand = Operand::new(raw, value);
        let is_order = !is_equality && operator != Operator::NotEqual;
        if is_order && !operand.is_number_or_time() && unquoted(value).is_none() {
            return Err(
                "it compares with a number, a time such as 2026-05-01 12:00 or 09:30, or a text in double quotes",
            );
        }
        Ok(Self { steps: parse_path(path.trim())?, operator, operand })
    }
}

/// Looks for a value at the end of a path.
struct Walk<'a> {
    holds: &'a dyn Fn(&[u8]) -> bool,
    schema: Option<&'a Schema>,
}

impl Walk<'_> {
    /// Visits each part of the text at most once.
    fn finds(&self, json: &[u8], steps: &[String], depth_left: usize) -> bool {
        let Some(depth_left) = depth_left.checked_sub(1) else { return false };
        let is_below = |json, steps| self.finds(json, steps, depth_left);
        match (json.first(), steps) {
            (_, []) if (self.holds)(json) => true,
            (Some(b'{'), []) if self.schema.is_none() => false,
            (Some(b'{'), _) => members(json).any(|(name, value)| {
                let rest = match steps {
                    [step, rest @ ..] if step == ANY => Some(rest),
                    _ => steps_after(&name, steps).or_else(|| self.steps_in_wrapper(json, &name, steps)),
                };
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

    /// A path need not name the branch of a union, or can name it without its namespace.
    fn steps_in_wrapper<'s>(&self, object: &[u8], name: &str, steps: &'s [String]) -> Option<&'s [String]> {
        let is_wrapper = self.schema?.has_branch(name) && items(object).nth(1).is_none();
        is_wrapper.then(|| steps_after(name.rsplit('.').next().unwrap_or(name), steps).unwrap_or(steps))
    }
}

/// Splits at the first operator outside of brackets.
fn split_at_operator(condition: &str) -> Option<(&str, Operator, &str)> {
    let mut is_in_brackets = false;
    condition.char_indices().find_map(|(at, character)| {
        is_in_brackets = character == '[' || (is_in_brackets && character != ']');
        let (path, rest) = condition.split_at(at);
        let mut operators = OPERATORS.iter().filter(|_| !is_in_brackets);
        operators.find_map(|(sign, operator)| Some((path, *operator, rest.strip_prefix(sign)?)))
    })
}

/// Splits what follows an operator into a value and the next condition. A longer text with signs of its own, such as a
/// statement in SQL, is one value.
fn split_at_joint<'a>(text: &'a str, joints: [&str; 2]) -> Option<(&'a str, &'a str)> {
    let is_one_value = |value: &str| match value.starts_with(['"', '\'', '“', '{', '[']) {
        true => unquoted(value).is_some() || tree(value).is_some(),
        false => !value.contains(' ') || !value.contains(SIGNS),
    };
    let lowercase = text.to_ascii_lowercase();
    let found = joints.into_iter().flat_map(|joint| lowercase.match_indices(joint).take(CONDITIONS_MAX));
    let splits = found.map(|(at, joint)| (&text[..at], &text[at + joint.len()..]));
    splits
        .filter(|(value, next)| {
            is_one_value(value.strip_prefix('=').unwrap_or(value).trim()) && next.contains(SIGNS)
        })
        .min_by_key(|(value, _)| value.len())
}

fn parse_path(path: &str) -> Result<Vec<String>, &'static str> {
    const PATHS: &str =
        r#"a path has only names, indexes and *, as in $.items[0].id, items[*].id or ["a name"]"#;
    let path = if Fields::has_root(path) { &path[1..] } else { path };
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
            assert!(Fields::parse(condition).is_ok() && !finds_field(condition, ORDER), "{condition}");
        }
        assert!(!finds_field("a=1", br#"{"a": 1} and more"#));
    }

    #[test]
    fn numbers_times_and_texts_have_an_order_and_conditions_can_be_joined() {
        let json = br#"{"total": 10.0, "debt": -2.5, "zero": 0, "id": "9007199254740993", "name": "Jo and Al",
            "at": "2026-05-01T12:00:30Z", "opens": "08:30:00", "sizes": [1, 7], "note": null}"#;
        for (condition, holds) in [
            ("total > 9.99", true),
            ("total>10", false),
            ("total >= 1e1 AND total<=10", true),
            ("debt < -2 && debt > -10 and debt < 0.1", true),
            ("zero < 0.001 and zero > -0.001", true),
            ("id > 9007199254740992", true),
            ("name > \"Ja\" and name < 'K'", true),
            ("name > 5", false),
            ("note < 5", false),
            ("at > 2026-05-01", false),
            ("$.at >= 2026-05-01 12:00 and $.at < 2026-05-01T14:01+02:00", true),
            ("at <= 2026-05-01 and at >= 2026-05-01", true),
            ("at < 2026-05-01", false),
            ("opens < 09:00 and opens > 08:29:59.5", true),
            ("opens < 2026-05-01", false),
            ("sizes > 5 and sizes < 5", true),
            ("total != 9 and note <> 1", true),
            ("sizes != 7", false),
            ("missing != 7", false),
            (r#"name = "Jo and Al" and total = 10"#, true),
            ("name = Jo and Al", true),
            ("total = 10 and debt = 1", false),
        ] {
            assert!(Fields::parse(condition).is_ok(), "{condition}");
            assert_eq!(finds_field(condition, json), holds, "{condition}");
        }
    }

    #[test]
    fn a_condition_that_is_not_understood_is_an_error() {
        for condition in [
            "customer.id",
            "=42",
            "total >",
            "total > [5]",
            "at > -1h",
            "at > yesterday",
            "at < 2026-13-45",
            "5 < total < 20",
            "name =~ 'M.*'",
            "a=1 OR b=2",
            r#"a="x" || b="y""#,
            "a=1 and b=2 or c=3",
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
            assert!(Fields::parse(condition).is_err(), "{condition}");
        }
    }

    #[test]
    fn a_deep_value_does_not_overflow_the_stack() {
        let deep = "[".repeat(10_000) + &"]".repeat(10_000);
        assert!(finds_field("a=1", format!(r#"{{"a": {deep}, "a": 1}}"#).as_bytes()));
    }
}
