//! Writes a schema's references into it: each named type is defined where it is first used.

use std::collections::{HashMap, HashSet};

use super::model::TypeId;
use super::name;
use crate::error::SchemaError;
use crate::json::{Json, KeyOrder, Kind, push_comma, push_key, push_string};
use crate::limits::DEPTH_MAX;

/// `imports` and `schema` must be valid.
pub(super) fn print<'a>(
    imports: impl Iterator<Item = Json<'a>>,
    schema: Json<'a>,
) -> Result<String, SchemaError> {
    let mut printer = Printer::default();
    for import in imports {
        printer.printed.clear();
        printer.schema(import, "", 0)?;
    }
    (printer.out, printer.printed, printer.follows_names) = (String::new(), HashSet::new(), true);
    printer.schema(schema, "", 0)?;
    Ok(printer.out)
}

#[derive(Default)]
struct Printer<'a> {
    out: String,
    /// Each with the namespace around it.
    definitions: HashMap<String, (Json<'a>, String)>,
    printed: HashSet<String>,
    /// False while it only collects the definitions of the imports.
    follows_names: bool,
}

impl<'a> Printer<'a> {
    fn schema(&mut self, json: Json<'a>, namespace: &str, depth: usize) -> Result<(), SchemaError> {
        if depth > DEPTH_MAX {
            return Err(SchemaError::TooLarge { what: "levels of nesting", max: DEPTH_MAX });
        }
        if json.kind() == Kind::Array {
            return self.list(json, |printer, branch| printer.schema(branch, namespace, depth + 1));
        }
        let keyword = json.get("type").unwrap_or(json).string()?;
        match &*keyword {
            "array" if json.kind() == Kind::Object => self.object(json, "items", namespace, depth),
            "map" if json.kind() == Kind::Object => self.object(json, "values", namespace, depth),
            "record" | "error" | "enum" | "fixed" if json.kind() == Kind::Object => {
                let full_name = name::of_definition(json, namespace)?;
                self.definitions.insert(full_name.clone(), (json, namespace.to_owned()));
                if self.printed.insert(full_name.clone()) {
                    let inner = if matches!(&*keyword, "enum" | "fixed") { "namespace" } else { "fields" };
                    return self.object(json, inner, name::split(&full_name).0, depth);
                }
                push_string(&mut self.out, &full_name);
                Ok(())
            }
            _ if TypeId::of_primitive(&keyword).is_some() => {
                json.print(KeyOrder::AsWritten, &mut self.out);
                Ok(())
            }
            _ => self.reference(&keyword, namespace, depth),
        }
    }

    fn reference(&mut self, written: &str, namespace: &str, depth: usize) -> Result<(), SchemaError> {
        let qualified = name::qualify(written, namespace);
        let full_name = if self.definitions.contains_key(&qualified) { &qualified } else { written };
        let is_due = self.follows_names && !self.printed.contains(full_name);
        match self.definitions.get(full_name).filter(|_| is_due).cloned() {
            Some((definition, outer)) => self.schema(definition, &outer, depth + 1),
            None => {
                push_string(&mut self.out, full_name);
                Ok(())
            }
        }
    }

    /// Copies an object whose member `inner` contains types. A named type gets its namespace, because it may have moved.
    fn object(
        &mut self,
        json: Json<'a>,
        inner: &str,
        namespace: &str,
        depth: usize,
    ) -> Result<(), SchemaError> {
        let is_named = matches!(inner, "fields" | "namespace");
        self.out.push('{');
        if is_named {
            push_key(&mut self.out, "namespace");
            push_string(&mut self.out, namespace);
        }
        for (key, value) in json.members().filter(|(key, _)| !is_named || key != "namespace") {
            push_key(&mut self.out, &key);
            match inner {
                _ if key != inner => value.print(KeyOrder::AsWritten, &mut self.out),
                "fields" => {
                    self.list(value, |printer, field| printer.object(field, "type", namespace, depth + 1))?
                }
                _ => self.schema(value, namespace, depth + 1)?,
            }
        }
        self.out.push('}');
        Ok(())
    }

    fn list(
        &mut self,
        list: Json<'a>,
        print: impl Fn(&mut Self, Json<'a>) -> Result<(), SchemaError>,
    ) -> Result<(), SchemaError> {
        self.out.push('[');
        for item in list.items() {
            push_comma(&mut self.out);
            print(self, item)?;
        }
        self.out.push(']');
        Ok(())
    }
}
