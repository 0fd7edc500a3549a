//! The parameters of a request. Like RabbitMQ, this ignores unknown ones.

use highwater_gateway::http_routes::query_pairs;
use http::StatusCode;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::reply::{Outcome, Reply};

/// RabbitMQ's default and its limit.
const PAGE_SIZE: usize = 100;
const PAGE_SIZE_MAX: usize = 500;
/// Each column is looked up in each item of a list. No object has that many fields.
const COLUMNS_MAX: usize = 200;

pub(crate) struct Query {
    parameters: Vec<(String, String)>,
    /// Paths such as `message_stats.ack`. Empty for all fields.
    columns: Vec<String>,
}

#[derive(Clone, Copy)]
pub(crate) struct Page {
    /// Starts at 1.
    pub(crate) number: usize,
    pub(crate) size: usize,
}

impl Query {
    pub(crate) fn parse(text: &str) -> Outcome<Self> {
        let mut query = Self { parameters: query_pairs(text).map_err(not_utf8)?, columns: Vec::new() };
        query.columns =
            query.get("columns").unwrap_or_default().split_terminator(',').map(str::to_owned).collect();
        if query.columns.len() > COLUMNS_MAX {
            return Err(Reply::bad_request(format!("a request can name at most {COLUMNS_MAX} columns")));
        }
        Ok(query)
    }

    /// An empty value counts as none.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let found = self.parameters.iter().find(|(known, value)| known == name && !value.is_empty());
        found.map(|(_, value)| value.as_str())
    }

    pub(crate) fn is_set(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn page(&self) -> Outcome<Option<Page>> {
        let Some(number) = self.get("page") else { return Ok(None) };
        match (number.parse(), self.get("page_size").map_or(Ok(PAGE_SIZE), str::parse)) {
            (Ok(number @ 1..), Ok(size @ 1..=PAGE_SIZE_MAX)) => Ok(Some(Page { number, size })),
            (Ok(_), Ok(_)) => {
                let reason = format!("page starts at 1, and page_size must be between 1 and {PAGE_SIZE_MAX}");
                Err(Reply::error(StatusCode::BAD_REQUEST, "invalid_pagination_parameters", &reason))
            }
            _ => Err(Reply::bad_request("page and page_size must be positive integers")),
        }
    }

    pub(crate) fn has_columns(&self) -> bool {
        !self.columns.is_empty()
    }

    /// Returns whether the response depends on a field whose path starts with one of these prefixes.
    pub(crate) fn needs(&self, prefixes: &[&str]) -> bool {
        let mut paths = self.columns.iter().map(String::as_str).chain(self.get("sort"));
        !self.has_columns()
            || paths
                .any(|path| prefixes.iter().any(|prefix| path.starts_with(prefix) || prefix.starts_with(path)))
    }

    /// Like [`Query::needs`], for fields that the client can switch off.
    pub(crate) fn needs_statistics(&self, prefixes: &[&str]) -> bool {
        !self.is_set("disable_stats") && self.needs(prefixes)
    }

    /// Keeps only the requested columns.
    pub(crate) fn project(&self, object: Value) -> Value {
        if !self.has_columns() {
            return object;
        }
        let mut kept = json!({});
        for column in &self.columns {
            if let Some(value) = field(&object, column) {
                *column.split('.').fold(&mut kept, |place, name| &mut place[name]) = value.clone();
            }
        }
        kept
    }
}

/// Follows a path such as `message_stats.ack`.
pub(crate) fn field<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(object, |object, name| object.get(name))
}

pub(crate) fn decode(text: &str) -> Outcome<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(not_utf8)?.into_owned())
}

fn not_utf8(_: std::str::Utf8Error) -> Reply {
    Reply::bad_request("the URL has escapes that are not UTF-8")
}

/// Like [`decode`], but `+` is a space.
pub(crate) fn decode_form(text: &str) -> Outcome<String> {
    decode(&text.replace('+', " "))
}
