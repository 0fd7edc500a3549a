//! The parameters of a request to Confluent's API.

use highwater_proto::v1::DeletedSchemas;

use super::list::Window;
use crate::binding::query_pairs;
use crate::failure::Failure;

pub(super) struct Query(Vec<(String, String)>);

impl Query {
    pub(super) fn parse(query: &str) -> Result<Self, Failure> {
        query_pairs(query).map(Self)
    }

    pub(super) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    /// Returns an empty text for a missing parameter.
    pub(super) fn text(&self, name: &'static str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    /// Clients print their language's values, such as `True`, `None` and `undefined`.
    pub(super) fn is_set(&self, name: &'static str) -> bool {
        self.text(name).eq_ignore_ascii_case("true")
    }

    pub(super) fn wants_serialized(&self) -> bool {
        self.text("format").eq_ignore_ascii_case("serialized")
    }

    pub(super) fn wants_resolved(&self) -> bool {
        self.text("format").eq_ignore_ascii_case("resolved")
    }

    pub(super) fn deleted(&self) -> DeletedSchemas {
        // The second spelling is that of Confluent's client for Python.
        if self.is_set("deletedOnly") || self.is_set("deleted_only") {
            DeletedSchemas::Only
        } else if self.is_set("deleted") {
            DeletedSchemas::Included
        } else {
            DeletedSchemas::Unspecified
        }
    }

    pub(super) fn window(&self) -> Result<Window, Failure> {
        Ok(Window {
            offset: self.count("offset")?.unwrap_or(0),
            limit: self.count("limit")?.unwrap_or(usize::MAX),
        })
    }

    /// Only a positive number counts. Clients send -1 for "no limit".
    fn count(&self, name: &'static str) -> Result<Option<usize>, Failure> {
        let text = self.text(name);
        match text.parse::<i64>() {
            Ok(number) => Ok(number.try_into().ok().filter(|count| *count > 0)),
            Err(_) if text.is_empty() => Ok(None),
            Err(_) => Err(Failure::invalid(format!("'{name}' must be a whole number, not '{text}'"))),
        }
    }
}
