//! Reads the fields of a JSON object in the spellings of all RabbitMQ versions. A bad field yields a default and a
//! problem, so that one pass finds all of them.

use highwater_routing::{Arguments, HostName};
use serde_json::{Map, Value};

use crate::arguments::arguments_of_json;
use crate::problems::Problems;

pub(crate) struct Fields<'a> {
    object: &'a Value,
    /// Is asked for the fields that `object` lacks.
    inner: &'a Value,
    pub(crate) problems: Problems,
}

impl<'a> Fields<'a> {
    pub(crate) fn new(object: &'a Value, inner: &'a Value) -> Self {
        Self { object, inner, problems: Problems::default() }
    }

    /// Null counts as absent.
    pub(crate) fn get(&self, name: &str) -> Option<&'a Value> {
        [&self.object[name], &self.inner[name]].into_iter().find(|value| !value.is_null())
    }

    pub(crate) fn require(&mut self, name: &str) -> Option<&'a Value> {
        if self.get(name).is_none() {
            self.problems.add(&format!("'{name}' is missing"));
        }
        self.get(name)
    }

    /// Notes a problem if a present field has no usable value.
    pub(crate) fn expect<T>(&mut self, name: &str, value: Option<T>, expected: &str) -> Option<T> {
        if value.is_none() {
            self.problems.add(&format!("'{name}' must be {expected}"));
        }
        value
    }

    pub(crate) fn optional_text(&mut self, name: &str) -> Option<&'a str> {
        self.expect(name, self.get(name)?.as_str(), "a text in quotes")
    }

    /// Reads one of a few words. Go's clients send an absent one as an empty text, and Erlang as `undefined`.
    pub(crate) fn word<T>(&mut self, name: &str, parse: fn(&str) -> Option<T>, words: &str) -> Option<T> {
        let word = self.optional_text(name).filter(|word| !["", "undefined"].contains(word))?;
        self.expect(name, parse(word), &format!("{words}, not '{word}'"))
    }

    pub(crate) fn text(&mut self, name: &str) -> &'a str {
        self.require(name);
        self.optional_text(name).unwrap_or_default()
    }

    /// Refuses an empty name, which elsewhere stands for the default host.
    pub(crate) fn host(&mut self, name: &str) -> HostName {
        if self.object[name] == "" {
            self.problems.add(&format!("'{name}' is empty; the default vhost is '/'"));
        }
        self.text(name).into()
    }

    pub(crate) fn flag(&mut self, name: &str) -> Option<bool> {
        let value = self.get(name)?;
        self.expect(name, value.as_bool().or_else(|| value.as_str()?.parse().ok()), "true or false")
    }

    pub(crate) fn priority(&mut self) -> Option<i32> {
        let number = self.get("priority")?.as_i64().and_then(|number| number.try_into().ok());
        self.expect("priority", number, "a whole number of 32 bits")
    }

    pub(crate) fn tags(&mut self) -> Vec<String> {
        let tags: Option<Vec<&str>> = match self.get("tags") {
            None => Some(Vec::new()),
            Some(Value::String(text)) => Some(text.split(',').collect()),
            Some(other) => other.as_array().and_then(|tags| tags.iter().map(Value::as_str).collect()),
        };
        let tags = self.expect("tags", tags, "a list of texts, or a text with commas").unwrap_or_default();
        tags.into_iter().map(str::trim).filter(|tag| !tag.is_empty()).map(str::to_owned).collect()
    }

    pub(crate) fn arguments(&mut self, name: &str) -> Arguments {
        let Some(fields) = self.map(name) else { return Arguments::new() };
        arguments_of_json(fields).unwrap_or_else(|reason| {
            self.problems.add(&format!("'{name}': {reason}"));
            Arguments::new()
        })
    }

    /// Reads an object with these two limits. A negative one is no limit.
    pub(crate) fn limits(&mut self, name: &str, known: [&str; 2]) -> Option<[Option<u64>; 2]> {
        let mut limits = [None; 2];
        for (limit, value) in self.map(name)?.iter().filter(|(_, value)| !value.is_null()) {
            let number = self.expect(limit, value.as_i64(), "a whole number");
            match known.iter().position(|known| known == limit) {
                Some(index) => limits[index] = number.and_then(|number| number.try_into().ok()),
                None => self.problems.add(&format!("there is no limit '{limit}'; use {}", known.join(" or "))),
            }
        }
        Some(limits)
    }

    /// Erlang writes an empty object as an empty list. Both count as absent.
    fn map(&mut self, name: &str) -> Option<&'a Map<String, Value>> {
        let value = self.get(name).filter(|value| !value.as_array().is_some_and(Vec::is_empty))?;
        self.expect(name, value.as_object(), "a JSON object").filter(|fields| !fields.is_empty())
    }
}
