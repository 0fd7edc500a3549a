//! Prints a valid schema in the form of Java's `Schema.toString`: attributes in a fixed order, names relative to their
//! namespace, and bare primitives. Unlike Avro's Parsing Canonical Form, it keeps defaults, `doc` and properties.
//!
//! Registries store hashes of this text. Any change to it gives existing schemas new ids.

use super::model::TypeId;
use super::name;
use crate::error::SchemaError;
use crate::json::{Json, KeyOrder, Kind, push_comma, push_key, push_string};

const OF_NAMED_TYPES: &[&str] = &["type", "name", "namespace", "doc", "aliases"];
const OF_FIELDS: &[&str] = &["name", "type", "doc", "default", "order", "aliases"];

/// `order` applies to properties, aliases and the keys in defaults.
pub(super) fn print(schema: Json<'_>, order: KeyOrder) -> Result<Box<str>, SchemaError> {
    let mut printer = Printer { out: String::new(), order };
    printer.schema(schema, "")?;
    Ok(printer.out.into())
}

struct Printer {
    out: String,
    order: KeyOrder,
}

impl Printer {
    fn schema(&mut self, json: Json<'_>, namespace: &str) -> Result<(), SchemaError> {
        match json.kind() {
            Kind::Array => self.list(json, |printer, branch| printer.schema(branch, namespace)),
            Kind::Object if json.len() > 1 => self.object(json, namespace),
            Kind::Object => self.schema(json.required("type")?, namespace),
            _ => {
                push_string(&mut self.out, shorten(&json.string()?, namespace));
                Ok(())
            }
        }
    }

    fn object(&mut self, json: Json<'_>, namespace: &str) -> Result<(), SchemaError> {
        let keyword = json.required("type")?.string()?;
        self.out.push('{');
        self.text("type", shorten(&keyword, namespace));
        match &*keyword {
            "record" | "error" => self.named(json, namespace, &["fields"])?,
            "enum" => self.named(json, namespace, &["symbols", "default"])?,
            "fixed" => self.named(json, namespace, &["size"])?,
            "array" => self.collection(json, namespace, "items")?,
            "map" => self.collection(json, namespace, "values")?,
            _ => self.properties(json, &["type"]),
        }
        self.out.push('}');
        Ok(())
    }

    fn collection(&mut self, json: Json<'_>, namespace: &str, key: &str) -> Result<(), SchemaError> {
        push_key(&mut self.out, key);
        self.schema(json.required(key)?, namespace)?;
        self.properties(json, &["type", key]);
        Ok(())
    }

    fn named(&mut self, json: Json<'_>, outer: &str, attributes: &[&str]) -> Result<(), SchemaError> {
        let full_name = name::of_definition(json, outer)?;
        let (namespace, short) = name::split(&full_name);
        self.text("name", short);
        if namespace != outer {
            self.text("namespace", namespace);
        }
        self.value("doc", json.optional("doc"));
        for &key in attributes {
            if key == "fields" {
                push_key(&mut self.out, key);
                self.list(json.required(key)?, |printer, field| printer.field(field, namespace))?;
            } else {
                self.value(key, json.optional(key));
            }
        }
        self.properties(json, &[OF_NAMED_TYPES, attributes].concat());
        self.aliases(json, namespace);
        Ok(())
    }

    fn field(&mut self, json: Json<'_>, namespace: &str) -> Result<(), SchemaError> {
        self.out.push('{');
        self.value("name", json.get("name"));
        push_key(&mut self.out, "type");
        self.schema(json.required("type")?, namespace)?;
        self.value("doc", json.optional("doc"));
        self.value("default", json.get("default"));
        if let Some(order) = json.get("order").and_then(Json::as_str)
            && !order.eq_ignore_ascii_case("ascending")
        {
            self.text("order", &order.to_ascii_lowercase());
        }
        self.aliases(json, "");
        self.properties(json, OF_FIELDS);
        self.out.push('}');
        Ok(())
    }

    fn aliases(&mut self, json: Json<'_>, namespace: &str) {
        let written = json.get("aliases").into_iter().flat_map(Json::items).filter_map(Json::as_str);
        let mut aliases: Vec<_> = written.map(|alias| shorten(&alias, namespace).to_owned()).collect();
        if aliases.is_empty() {
            return;
        }
        if self.order == KeyOrder::Sorted {
            aliases.sort_unstable();
        }
        push_key(&mut self.out, "aliases");
        self.out.push('[');
        for alias in aliases {
            push_comma(&mut self.out);
            push_string(&mut self.out, &alias);
        }
        self.out.push(']');
    }

    fn properties(&mut self, json: Json<'_>, attributes: &[&str]) {
        for (key, value) in json.members_in(self.order) {
            if !attributes.contains(&&*key) {
                self.value(&key, Some(value));
            }
        }
    }

    fn list(
        &mut self,
        list: Json<'_>,
        print: impl Fn(&mut Self, Json<'_>) -> Result<(), SchemaError>,
    ) -> Result<(), SchemaError> {
        self.out.push('[');
        for item in list.items() {
            push_comma(&mut self.out);
            print(self, item)?;
        }
        self.out.push(']');
        Ok(())
    }

    fn text(&mut self, key: &str, text: &str) {
        push_key(&mut self.out, key);
        push_string(&mut self.out, text);
    }

    fn value(&mut self, key: &str, value: Option<Json<'_>>) {
        if let Some(value) = value {
            push_key(&mut self.out, key);
            value.print(self.order, &mut self.out);
        }
    }
}

/// Leaves out the namespace where the name means the same without it.
fn shorten<'a>(written: &'a str, outer: &str) -> &'a str {
    let (namespace, short) = name::split(written);
    let is_keyword = TypeId::of_primitive(short).is_some() || name::COMPLEX_TYPES.contains(&short);
    if namespace == outer && !is_keyword { short } else { written }
}
