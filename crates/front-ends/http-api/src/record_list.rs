//! Finds the records in a bulk write, so that they can be parsed one at a time. Parsed together, they would take
//! hundreds of bytes each.
//!
//! This file only cuts the body. Every byte except the commas between records still goes through the JSON parser.

use bytes::Bytes;
use highwater_proto::v1;
use highwater_schemas::json_text::{count_values, punctuation};

use crate::binding::parse_json;
use crate::failure::Failure;
use crate::schema;

/// Fewer records take little memory in any form.
const RECORDS_MIN: usize = 1000;

/// The list `records` in a body.
pub(crate) struct RecordList {
    json: Bytes,
    /// Positions of the opening bracket, the commas between the records, and the closing bracket.
    bounds: Vec<usize>,
}

impl RecordList {
    /// Returns `None` unless the body has a long list of records.
    pub(crate) fn find(json: &Bytes) -> Option<Self> {
        let mut depth = 0_usize;
        let mut field_start = 0;
        let mut bounds = Vec::new();
        for (position, byte) in punctuation(json) {
            match (depth, byte) {
                (0, b'{') | (1, b',') => field_start = position + 1,
                (1, b'[') => {
                    let name = json[field_start..position].trim_ascii().strip_suffix(b":")?;
                    if name.trim_ascii() != br#""records""# {
                        return None;
                    }
                    bounds.push(position);
                }
                // The object `transaction` can come before the list.
                (1, b'{') | (2, b',' | b'}') if bounds.is_empty() => {}
                (2, b',') => bounds.push(position),
                (2, b']') => {
                    bounds.push(position);
                    return (bounds.len() > RECORDS_MIN).then(|| Self { json: json.clone(), bounds });
                }
                (0 | 1, _) | (2, b'}') => return None,
                _ => {}
            }
            match byte {
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth -= 1,
                _ => {}
            }
        }
        None
    }

    /// Returns the body with an empty list.
    pub(crate) fn envelope(&self) -> Bytes {
        self.around().concat().into()
    }

    /// Returns the largest number of JSON values that are parsed together.
    pub(crate) fn values_at_once(&self) -> usize {
        self.elements().chain(self.around()).map(count_values).max().unwrap_or(0)
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Result<v1::HttpRecord, Failure>> {
        let descriptor = schema::message("HttpRecord");
        self.elements().enumerate().map(move |(index, json)| {
            parse_json(descriptor.clone(), json, &format!("records[{index}].")).map(schema::typed)
        })
    }

    fn elements(&self) -> impl Iterator<Item = &[u8]> {
        self.bounds.windows(2).map(move |bounds| &self.json[bounds[0] + 1..bounds[1]])
    }

    fn around(&self) -> [&[u8]; 2] {
        [&self.json[..=self.bounds[0]], &self.json[self.bounds[self.bounds.len() - 1]..]]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_found_behind_an_object() {
        let body = |records: &str| format!(r#"{{"transaction": {{"a": 1, "b": 2}}, "records": [{records}]}}"#);
        let list = RecordList::find(&body(&["{}"; RECORDS_MIN].join(",")).into()).expect("a long list");
        assert_eq!(list.envelope(), body(""));
    }

    #[test]
    fn nested_brackets_do_not_cut_a_record_and_a_wrong_record_is_named() {
        let records = r#"{"value": "\"],", "headers": [{"key": "a"}, {"key": "b"}]},"#.repeat(RECORDS_MIN);
        let body = format!(r#"{{"topic": "t", "records" : [{records} {{"value": 1}}]}}"#);
        let list = RecordList::find(&body.into()).expect("a long list");
        assert_eq!(list.envelope(), r#"{"topic": "t", "records" : []}"#);
        assert_eq!(list.records().flatten().filter(|record| record.headers.len() == 2).count(), RECORDS_MIN);
        let failure = list.records().find_map(Result::err).expect("a number is no text");
        assert!(failure.detail.message.contains("records[1000]."), "{failure:?}");
    }
}
