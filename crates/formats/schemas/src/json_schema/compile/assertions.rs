//! Compiles the keywords that contain no schemas.

use super::{Compiler, Keywords};
use crate::error::SchemaError;
use crate::json::{Json, KeyOrder, Kind};
use crate::json_schema::assertion::{Assertion, Side};
use crate::json_schema::model::Rule;
use crate::json_schema::types::Types;
use crate::names::Names;

const BOUNDS: [(&str, &str, Side); 2] =
    [("minimum", "exclusiveMinimum", Side::Min), ("maximum", "exclusiveMaximum", Side::Max)];
const SIZES: [(&str, Side, Types); 6] = [
    ("minLength", Side::Min, Types::STRING),
    ("maxLength", Side::Max, Types::STRING),
    ("minItems", Side::Min, Types::ARRAY),
    ("maxItems", Side::Max, Types::ARRAY),
    ("minProperties", Side::Min, Types::OBJECT),
    ("maxProperties", Side::Max, Types::OBJECT),
];

impl<'a> Compiler<'a> {
    pub(super) fn assertions(&mut self, keywords: &Keywords<'a>) -> Result<(), SchemaError> {
        if let Some(value) = keywords.get("const") {
            self.values(&format!("[{}]", value.to_text(KeyOrder::Sorted)), [value].into_iter())?;
        }
        if let Some(list) = keywords.of_kind("enum", Kind::Array)? {
            self.values(&list.to_text(KeyOrder::Sorted), list.items())?;
        }
        self.numbers(keywords)?;
        for (keyword, side, of) in SIZES {
            if let Some(limit) = keywords.count(keyword)?.filter(|&limit| limit > 0 || side == Side::Max) {
                self.push(Rule::Assert(Assertion::Size { side, limit, of }))?;
            }
        }
        if let Some(source) = keywords.get("pattern") {
            let pattern = self.pattern(&source.string()?, source)?;
            self.push(Rule::Assert(Assertion::Pattern(pattern)))?;
        }
        if keywords.of_kind("uniqueItems", Kind::Boolean)?.and_then(Json::as_bool) == Some(true) {
            self.push(Rule::Assert(Assertion::UniqueItems))?;
        }
        keywords.of_kind("required", Kind::Array)?.map_or(Ok(()), |list| self.required(list))
    }

    pub(super) fn required(&mut self, list: Json<'_>) -> Result<(), SchemaError> {
        let mut names =
            list.items().map(|name| self.footprint.keep(&name.string()?)).collect::<Result<Vec<_>, _>>()?;
        names.sort_unstable();
        names.dedup();
        self.push(Rule::Required(Names::new(names)))
    }

    fn values(&mut self, list: &str, values: impl Iterator<Item = Json<'a>>) -> Result<(), SchemaError> {
        let mut fingerprints: Box<[_]> = values.map(Json::fingerprint).collect();
        fingerprints.sort_unstable();
        self.footprint.add(size_of_val(&*fingerprints))?;
        let list = self.footprint.keep(list)?;
        self.push(Rule::Assert(Assertion::Values(list, fingerprints)))
    }

    fn numbers(&mut self, keywords: &Keywords<'a>) -> Result<(), SchemaError> {
        for (plain, exclusive, side) in BOUNDS {
            // In draft 4, the exclusive keyword is a flag for the plain one.
            let flag = keywords.get(exclusive).and_then(Json::as_bool);
            if let Some(limit) = keywords.of_kind(plain, Kind::Number)? {
                let limit = self.footprint.keep(limit.literal())?;
                self.push(Rule::Assert(Assertion::Bound { side, limit, is_inclusive: flag != Some(true) }))?;
            }
            if flag.is_none()
                && let Some(limit) = keywords.of_kind(exclusive, Kind::Number)?
            {
                let limit = self.footprint.keep(limit.literal())?;
                self.push(Rule::Assert(Assertion::Bound { side, limit, is_inclusive: false }))?;
            }
        }
        if let Some(divisor) = keywords.get("multipleOf") {
            if !divisor.as_number().is_some_and(|it| !it.is_negative && matches!(it.significand(), Some(1..))) {
                return Err(divisor
                    .invalid(format!("expected a number above 0 with at most 19 digits, found {divisor}")));
            }
            let divisor = self.footprint.keep(divisor.literal())?;
            self.push(Rule::Assert(Assertion::MultipleOf(divisor)))?;
        }
        Ok(())
    }
}
