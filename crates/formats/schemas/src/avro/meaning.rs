//! Prints what a valid schema means: its root, and then each named type that a record can contain, by its full name.
//!
//! It makes no difference whether a type is defined in place, earlier or in a reference. Attributes that Java drops when
//! it parses a schema are left out.

use std::collections::{BTreeMap, HashMap};

use super::model::TypeId;
use super::name;
use crate::error::SchemaError;
use crate::json::{Json, KeyOrder, Kind, Numbers, push_comma, push_key, push_string};

/// Java keeps none of these as a property of a type.
const OF_TYPES: &[&str] =
    &["type", "name", "namespace", "doc", "aliases", "fields", "items", "values", "symbols", "size"];
const OF_FIELDS: &[&str] = &["name", "type", "doc", "order", "aliases"];

/// `schemas` are the references, and then the schema itself. Of two types with one name, the later counts.
pub(super) fn print<'a>(schemas: impl Iterator<Item = Json<'a>>) -> Result<String, SchemaError> {
    let mut printer = Printer::default();
    let mut root = Printed::default();
    for schema in schemas {
        root = Printed::default();
        printer.schema(schema, "", &mut root)?;
    }
    // A list instead of recursion, because a chain of names can be as long as the text.
    let mut reached = BTreeMap::new();
    while let Some(name) = root.names.pop() {
        if let Some(Printed { text, names }) = printer.definitions.remove(&name) {
            root.names.extend(names);
            reached.insert(name, text);
        }
    }
    Ok(reached.into_values().fold(root.text, |all, text| all + "\n" + &text))
}

#[derive(Default)]
struct Printer {
    definitions: HashMap<String, Printed>,
}

#[derive(Default)]
struct Printed {
    text: String,
    /// The named types in it.
    names: Vec<String>,
}

impl Printer {
    fn schema(&mut self, json: Json<'_>, namespace: &str, out: &mut Printed) -> Result<(), SchemaError> {
        if json.kind() == Kind::Array {
            out.text.push('[');
            for branch in json.items() {
                push_comma(&mut out.text);
                self.schema(branch, namespace, out)?;
            }
            out.text.push(']');
            return Ok(());
        }
        let keyword = json.get("type").unwrap_or(json).string()?;
        let full_name = match &*keyword {
            "record" | "error" | "enum" | "fixed" if json.kind() == Kind::Object => {
                self.define(json, &keyword, namespace)?
            }
            "array" | "map" if json.kind() == Kind::Object => {
                return self.unnamed(json, &keyword, namespace, out);
            }
            _ if TypeId::of_primitive(&keyword).is_some() => {
                return self.unnamed(json, &keyword, namespace, out);
            }
            _ => Some(name::qualify(&keyword, namespace))
                .filter(|qualified| self.definitions.contains_key(qualified))
                .unwrap_or_else(|| keyword.into_owned()),
        };
        push_string(&mut out.text, &full_name);
        out.names.push(full_name);
        Ok(())
    }

    fn unnamed(
        &mut self,
        json: Json<'_>,
        keyword: &str,
        namespace: &str,
        out: &mut Printed,
    ) -> Result<(), SchemaError> {
        out.text.push('{');
        push_string(&mut out.text, keyword);
        match keyword {
            "array" => self.schema(json.required("items")?, namespace, out)?,
            "map" => self.schema(json.required("values")?, namespace, out)?,
            _ => {}
        }
        properties(json, |key| !OF_TYPES.contains(&key), &mut out.text);
        out.text.push('}');
        Ok(())
    }

    /// Returns the type's full name.
    fn define(&mut self, json: Json<'_>, keyword: &str, outer: &str) -> Result<String, SchemaError> {
        let full_name = name::of_definition(json, outer)?;
        let namespace = name::split(&full_name).0;
        // Its fields can refer to it.
        self.definitions.entry(full_name.clone()).or_default();
        let mut out = Printed { text: keyword.to_owned(), names: Vec::new() };
        push_string(&mut out.text, &full_name);
        doc_and_aliases(json, namespace, &mut out.text);
        let own = match keyword {
            "enum" => "symbols",
            "fixed" => "size",
            _ => "",
        };
        properties(json, |key| key == own || !OF_TYPES.contains(&key), &mut out.text);
        for field in json.get("fields").filter(|_| own.is_empty()).into_iter().flat_map(Json::items) {
            self.field(field, namespace, &mut out)?;
        }
        self.definitions.insert(full_name.clone(), out);
        Ok(full_name)
    }

    fn field(&mut self, json: Json<'_>, namespace: &str, out: &mut Printed) -> Result<(), SchemaError> {
        out.text.push('{');
        push_key(&mut out.text, &json.required("name")?.string()?);
        self.schema(json.required("type")?, namespace, out)?;
        doc_and_aliases(json, "", &mut out.text);
        let order = json.get("order").and_then(Json::as_str);
        out.text.push_str(&order.as_deref().unwrap_or("ascending").to_ascii_lowercase());
        // Java reads the default "1.5" of a float as a number.
        let kind = json.get("type").map(|kind| kind.get("type").unwrap_or(kind)).and_then(Json::as_str);
        let quoted = json.get("default").and_then(Json::as_str).and_then(|text| text.parse::<f64>().ok());
        let number =
            quoted.filter(|number| number.is_finite() && matches!(kind.as_deref(), Some("float" | "double")));
        match (json.get("default"), number) {
            (_, Some(number)) => Numbers::Doubles.print(&format!("{number:e}"), &mut out.text),
            (Some(default), None) => default.print_value(Numbers::Doubles, &mut out.text),
            (None, None) => {}
        }
        properties(json, |key| key != "default" && !OF_FIELDS.contains(&key), &mut out.text);
        out.text.push('}');
        Ok(())
    }
}

fn doc_and_aliases(json: Json<'_>, namespace: &str, out: &mut String) {
    if let Some(doc) = json.get("doc").and_then(Json::as_str) {
        push_key(out, "doc");
        push_string(out, &doc);
    }
    let written = json.get("aliases").into_iter().flat_map(Json::items).filter_map(Json::as_str);
    let mut aliases: Vec<_> = written.map(|alias| name::qualify(&alias, namespace)).collect();
    aliases.sort_unstable();
    aliases.dedup();
    for alias in aliases {
        push_key(out, "aliases");
        push_string(out, &alias);
    }
}

fn properties(json: Json<'_>, counts: impl Fn(&str) -> bool, out: &mut String) {
    for (key, value) in json.members_in(KeyOrder::Sorted).into_iter().filter(|(key, _)| counts(key)) {
        push_key(out, &key);
        value.print_value(Numbers::Doubles, out);
    }
}
