//! The value in a condition, and how a value of JSON compares with it: as a number, a time or a text.

use std::cmp::Ordering;

use highwater_schemas::json_text::count_values;
use highwater_types::moment::Moment;
use serde_json::Value;

pub(super) struct Operand {
    /// The ways to read it: as it stands, and without its spaces, quotes and the second `=`.
    texts: [String; 2],
    number: Option<Decimal>,
    moment: Option<Moment>,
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

impl Operand {
    /// `value` is `raw` without the spaces around it, and without a second `=`.
    pub(super) fn new(raw: &str, value: &str) -> Self {
        let text = unquoted(value).unwrap_or_else(|| value.to_owned());
        Self {
            number: Decimal::parse(&text),
            moment: Moment::parse(&text),
            tree: tree(value).map(|tree| (tree, count_values(value.as_bytes()))),
            texts: [raw.to_owned(), text],
            ignores_case: false,
        }
    }

    pub(super) fn in_any_case(self) -> Self {
        Self { texts: self.texts.map(|text| text.to_lowercase()), ignores_case: true, ..self }
    }

    pub(super) fn is_number_or_time(&self) -> bool {
        self.number.is_some() || self.moment.is_some()
    }

    pub(super) fn equals(&self, json: &[u8]) -> bool {
        let [_, text] = &self.texts;
        match json.first() {
            Some(b'"') => self.string(json).is_some_and(|found| self.texts.contains(&found)),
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

    /// Returns whether a time is within the day, the minute or the second that was typed.
    pub(super) fn spans(&self, json: &[u8]) -> bool {
        self.nanos_after_start(json)
            .zip(self.moment)
            .is_some_and(|(nanos, own)| (0..own.length_nanos).contains(&nanos))
    }

    /// Returns how a value compares with this one, or with the start of this time. Values of another kind have no order.
    pub(super) fn order_of(&self, json: &[u8]) -> Option<Ordering> {
        if let Some(number) = &self.number {
            let text = str::from_utf8(json).ok()?;
            // Protobuf's JSON and many programs put large numbers in quotes.
            return Some(Decimal::parse(text.trim_matches('"'))?.compare(number));
        }
        if self.moment.is_some() {
            return Some(self.nanos_after_start(json)?.cmp(&0));
        }
        Some(self.string(json)?.cmp(&self.texts[1]))
    }

    fn nanos_after_start(&self, json: &[u8]) -> Option<i128> {
        let own = self.moment?;
        let found = Moment::parse(str::from_utf8(json).ok()?.strip_prefix('"')?.strip_suffix('"')?)?;
        (found.has_date == own.has_date).then_some(found.start_nanos - own.start_nanos)
    }

    fn string(&self, json: &[u8]) -> Option<String> {
        let found: String = serde_json::from_slice(json).ok()?;
        Some(if self.ignores_case { found.to_lowercase() } else { found })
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

/// Returns an object or a list.
pub(super) fn tree(text: &str) -> Option<Value> {
    serde_json::from_str::<Value>(text).ok().filter(|tree| tree.is_object() || tree.is_array())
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

    fn compare(&self, other: &Self) -> Ordering {
        let [own, others] = [self, other]
            .map(|Self { digits, exponent, .. }| (!digits.is_empty(), digits.len() as i64 + exponent, digits));
        let absolute = if self.is_negative { others.cmp(&own) } else { own.cmp(&others) };
        other.is_negative.cmp(&self.is_negative).then(absolute)
    }
}
