//! Compiles the keywords that contain schemas, or refer to them.

use super::{Compiler, Keywords};
use crate::error::SchemaError;
use crate::json::Kind;
use crate::json_schema::model::{Choice, Counts, Items, NodeId, Properties, Rule};
use crate::json_schema::resources::{Draft, Place};
use crate::json_schema::types::Types;
use crate::names::Names;

impl<'a> Compiler<'a> {
    pub(super) fn applicators(&mut self, keywords: &Keywords<'a>) -> Result<(), SchemaError> {
        self.references(keywords)?;
        self.combinations(keywords)?;
        self.dependencies(keywords)?;
        let mut unevaluated = self.one(keywords, "unevaluatedProperties")?;
        // On its own, it means `additionalProperties`, whose changes the compatibility check understands.
        let additional = unevaluated.take_if(|_| !self.rules.iter().any(Rule::is_in_place));
        self.objects(keywords, additional)?;
        self.arrays(keywords)?;
        if let Some(schema) = unevaluated {
            self.push(Rule::Unevaluated(Types::OBJECT, schema))?;
        }
        if let Some(schema) = self.one(keywords, "unevaluatedItems")? {
            self.push(Rule::Unevaluated(Types::ARRAY, schema))?;
        }
        Ok(())
    }

    fn references(&mut self, keywords: &Keywords<'a>) -> Result<(), SchemaError> {
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            let Some(reference) = keywords.get(keyword) else { continue };
            let place = self.resources.resolve(reference, keywords.resource)?;
            let target = self.schema_at(place)?;
            let anchors = match keyword {
                "$ref" => Vec::new(),
                _ => self.resources.dynamic_anchors(&reference.string()?).to_vec(),
            };
            self.footprint.add(size_of_val(anchors.as_slice()))?;
            if anchors.len() > 1 && anchors.iter().any(|anchor| anchor.json.location() == place.json.location())
            {
                let candidates = anchors.into_iter().map(|it| self.schema_at(it)).collect::<Result<_, _>>()?;
                self.push(Rule::DynamicRef { fallback: target, candidates })?;
            } else {
                self.push(Rule::Also(target))?;
            }
        }
        Ok(())
    }

    fn combinations(&mut self, keywords: &Keywords<'a>) -> Result<(), SchemaError> {
        for part in self.list(keywords, "allOf")?.unwrap_or_default() {
            self.push(Rule::Also(part))?;
        }
        for (keyword, choice) in [("anyOf", Choice::AnyOf), ("oneOf", Choice::OneOf)] {
            if let Some(branches) = self.list(keywords, keyword)? {
                self.push(Rule::Union(choice, branches))?;
            }
        }
        if let Some(schema) = self.one(keywords, "not")? {
            self.push(Rule::Not(schema))?;
        }
        if let Some(condition) = self.one(keywords, "if")? {
            let (then, otherwise) = (self.one(keywords, "then")?, self.one(keywords, "else")?);
            self.push(Rule::If { condition, then, otherwise })?;
        }
        Ok(())
    }

    fn dependencies(&mut self, keywords: &Keywords<'a>) -> Result<(), SchemaError> {
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, json) in keywords.map(keyword)? {
                let schema = match json.kind() {
                    Kind::Array => self.enqueue(Place { json, resource: keywords.resource })?,
                    _ => self.schema(json, keywords.resource)?,
                };
                let name = self.footprint.keep(&name)?;
                self.push(Rule::Dependency(name, schema))?;
            }
        }
        Ok(())
    }

    fn objects(&mut self, keywords: &Keywords<'a>, unevaluated: Option<NodeId>) -> Result<(), SchemaError> {
        let (mut names, mut schemas, mut patterns) = (Vec::new(), Vec::new(), Vec::new());
        for (name, json) in keywords.map("properties")? {
            names.push(self.footprint.keep(&name)?);
            schemas.push(self.schema(json, keywords.resource)?);
        }
        for (source, json) in keywords.map("patternProperties")? {
            patterns.push((self.pattern(&source, json)?, self.schema(json, keywords.resource)?));
        }
        let additional = self.one(keywords, "additionalProperties")?.or(unevaluated);
        if !names.is_empty() || !patterns.is_empty() || additional.is_some() {
            self.footprint.add(size_of::<Properties>())?;
            let (names, schemas, patterns) = (Names::new(names), schemas.into(), patterns.into());
            self.push(Rule::Properties(Box::new(Properties { names, schemas, patterns, additional })))?;
        }
        self.one(keywords, "propertyNames")?.map_or(Ok(()), |schema| self.push(Rule::PropertyNames(schema)))
    }

    fn arrays(&mut self, keywords: &Keywords<'a>) -> Result<(), SchemaError> {
        let (prefix, rest) = match keywords.get("items").map(|items| items.kind()) {
            Some(Kind::Array) if keywords.draft < Draft::V2020 => ("items", "additionalItems"),
            _ => ("prefixItems", "items"),
        };
        let items =
            Items { prefix: self.list(keywords, prefix)?.unwrap_or_default(), rest: self.one(keywords, rest)? };
        if items.schema_for(0).is_some() {
            self.push(Rule::Items(items))?;
        }
        if let Some(schema) = self.one(keywords, "contains")? {
            let counts = Counts {
                min: keywords.count("minContains")?.unwrap_or(1),
                max: keywords.count("maxContains")?.unwrap_or(usize::MAX),
                evaluates: keywords.draft >= Draft::V2020,
            };
            self.push(Rule::Contains(counts, schema))?;
        }
        Ok(())
    }

    fn one(&mut self, keywords: &Keywords<'a>, keyword: &str) -> Result<Option<NodeId>, SchemaError> {
        keywords.get(keyword).map(|json| self.schema(json, keywords.resource)).transpose()
    }

    fn list(&mut self, keywords: &Keywords<'a>, keyword: &str) -> Result<Option<Box<[NodeId]>>, SchemaError> {
        let list = keywords.of_kind(keyword, Kind::Array)?;
        list.map(|list| list.items().map(|json| self.schema(json, keywords.resource)).collect()).transpose()
    }
}
