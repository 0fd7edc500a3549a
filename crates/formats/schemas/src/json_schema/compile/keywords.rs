//! The keywords of one schema that count in its draft.

use std::borrow::Cow;

use crate::error::SchemaError;
use crate::json::{Json, KeyOrder, Kind};
use crate::json_schema::resources::{Draft, Place, ResourceId};
use crate::json_schema::types::Types;

pub(super) struct Keywords<'a> {
    members: Vec<(Cow<'a, str>, Json<'a>)>,
    pub(super) draft: Draft,
    pub(super) resource: ResourceId,
}

impl<'a> Keywords<'a> {
    pub(super) fn of(place: Place<'a>, draft: Draft) -> Self {
        let is_only_reference = draft.is_only_reference(place.json);
        let counts = |key: &str| if is_only_reference { key == "$ref" } else { exists_in(draft, key) };
        let members = place.json.members().filter(|(key, _)| counts(key)).collect();
        Self { members, draft, resource: place.resource }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn get(&self, keyword: &str) -> Option<Json<'a>> {
        self.members.iter().find(|(key, _)| key == keyword).map(|(_, value)| *value)
    }

    pub(super) fn of_kind(&self, keyword: &str, kind: Kind) -> Result<Option<Json<'a>>, SchemaError> {
        self.get(keyword).map(|value| value.of_kind(kind)).transpose()
    }

    /// Returns the members of a keyword's object, sorted.
    pub(super) fn map(&self, keyword: &str) -> Result<Vec<(Cow<'a, str>, Json<'a>)>, SchemaError> {
        Ok(self.of_kind(keyword, Kind::Object)?.map(|map| map.members_in(KeyOrder::Sorted)).unwrap_or_default())
    }

    pub(super) fn count(&self, keyword: &str) -> Result<Option<usize>, SchemaError> {
        let Some(value) = self.get(keyword) else { return Ok(None) };
        if value.as_number().is_none_or(|number| number.is_negative || number.exponent < 0) {
            return Err(value.invalid(format!("expected an integer of at least 0, found {value}")));
        }
        Ok(Some(value.as_count().unwrap_or(usize::MAX)))
    }

    pub(super) fn types(&self) -> Result<Types, SchemaError> {
        let named = |name: Json<'_>| {
            Types::named(&name.string()?).ok_or_else(|| {
                name.invalid(format!(
                    "expected null, boolean, integer, number, string, array or object, found {name}"
                ))
            })
        };
        match self.get("type") {
            None => Ok(Types::ALL),
            Some(list) if list.kind() == Kind::Array => {
                list.items().try_fold(Types::NONE, |types, name| Ok(types | named(name)?))
            }
            Some(name) => named(name),
        }
    }
}

fn exists_in(draft: Draft, keyword: &str) -> bool {
    match keyword {
        "const" | "contains" | "propertyNames" => draft >= Draft::V6,
        "if" => draft >= Draft::V7,
        "dependentRequired" | "dependentSchemas" | "minContains" | "maxContains" => draft >= Draft::V2019,
        "unevaluatedItems" | "unevaluatedProperties" => draft >= Draft::V2019,
        "$recursiveRef" => draft == Draft::V2019,
        "$dynamicRef" | "prefixItems" => draft >= Draft::V2020,
        _ => true,
    }
}
