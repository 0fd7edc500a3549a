//! Builds the model from the schemas that the root reaches. It works through a list, so references need no stack.

mod applicators;
mod assertions;
mod keywords;

use std::collections::HashMap;
use std::mem;
use std::sync::Arc;

use self::keywords::Keywords;
use super::model::{Model, Node, NodeId, Rule};
use super::pattern::Pattern;
use super::resources::{Place, ResourceId, Resources};
use super::types::Types;
use crate::budget::Footprint;
use crate::error::SchemaError;
use crate::json::{Document, Json, Kind, Location};

/// A node, the rule's pointer to it, and its entries in the compiler's tables.
const NODE_BYTES: usize = 128;

pub(super) fn compile<'a>(root: Json<'a>, imports: &'a [(&str, Document<'_>)]) -> Result<Model, SchemaError> {
    let mut compiler = Compiler::default();
    let root = compiler.resources.add_document(root, None)?;
    for (name, document) in imports {
        compiler.resources.add_document(document.root(), Some(name))?;
    }
    compiler.schema_at(root)?;
    let mut nodes = Vec::new();
    while let Some(&place) = compiler.places.get(nodes.len()) {
        nodes.push(compiler.node(place).map_err(|error| compiler.resources.locate(error, place.resource))?);
    }
    if let Some(id) = find_loop(&nodes) {
        let Place { json, resource } = compiler.places[id.0];
        let error = json.invalid("this schema refers to itself for the same value, so a check would never end");
        return Err(compiler.resources.locate(error, resource));
    }
    Ok(Model { nodes: nodes.into(), memory_bytes: compiler.footprint.bytes() })
}

#[derive(Default)]
struct Compiler<'a> {
    resources: Resources<'a>,
    /// The source of each node, also of those that are not compiled yet.
    places: Vec<Place<'a>>,
    ids: HashMap<Location, NodeId>,
    patterns: HashMap<String, Arc<Pattern>>,
    /// Those of the current node.
    rules: Vec<Rule>,
    footprint: Footprint,
}

impl<'a> Compiler<'a> {
    fn node(&mut self, place: Place<'a>) -> Result<Node, SchemaError> {
        let keywords = Keywords::of(place, self.resources[place.resource].draft);
        if place.json.kind() == Kind::Array {
            // The names in a dependency.
            self.required(place.json)?;
        } else if !keywords.is_empty() {
            self.assertions(&keywords)?;
            self.applicators(&keywords)?;
        }
        Ok(Node {
            types: if place.json.as_bool() == Some(false) { Types::NONE } else { keywords.types()? },
            rules: mem::take(&mut self.rules).into(),
            resource: place.resource,
            has_default: place.json.get("default").is_some(),
        })
    }

    fn push(&mut self, rule: Rule) -> Result<(), SchemaError> {
        self.rules.push(rule);
        self.footprint.add(size_of::<Rule>())
    }

    fn schema(&mut self, json: Json<'a>, outer: ResourceId) -> Result<NodeId, SchemaError> {
        self.schema_at(self.resources.place(json, outer))
    }

    fn schema_at(&mut self, place: Place<'a>) -> Result<NodeId, SchemaError> {
        if !matches!(place.json.kind(), Kind::Object | Kind::Boolean) {
            return Err(place
                .json
                .invalid(format!("expected a schema (an object or a boolean), found {}", place.json)));
        }
        self.enqueue(place)
    }

    fn enqueue(&mut self, place: Place<'a>) -> Result<NodeId, SchemaError> {
        let next = NodeId(self.places.len());
        let id = *self.ids.entry(place.json.location()).or_insert(next);
        if id == next {
            self.footprint.add(NODE_BYTES)?;
            self.places.push(place);
        }
        Ok(id)
    }

    fn pattern(&mut self, source: &str, place: Json<'_>) -> Result<Arc<Pattern>, SchemaError> {
        if let Some(known) = self.patterns.get(source) {
            return Ok(Arc::clone(known));
        }
        let pattern = Arc::new(Pattern::compile(source, place, &mut self.footprint)?);
        self.patterns.insert(source.to_owned(), Arc::clone(&pattern));
        Ok(pattern)
    }
}

/// Returns a node that reaches itself without entering a property or an item.
fn find_loop(nodes: &[Node]) -> Option<NodeId> {
    enum Visit {
        Enter(NodeId),
        Leave(NodeId),
    }
    let (mut entered, mut left) = (vec![false; nodes.len()], vec![false; nodes.len()]);
    let mut visits: Vec<_> = (0..nodes.len()).rev().map(NodeId).map(Visit::Enter).collect();
    while let Some(visit) = visits.pop() {
        match visit {
            Visit::Leave(id) => left[id.0] = true,
            Visit::Enter(id) if left[id.0] => {}
            Visit::Enter(id) if entered[id.0] => return Some(id),
            Visit::Enter(id) => {
                entered[id.0] = true;
                visits.push(Visit::Leave(id));
                // Only the validator knows where a dynamic reference leads.
                let is_followed = |rule: &&Rule| rule.is_in_place() && !matches!(rule, Rule::DynamicRef { .. });
                visits.extend(
                    nodes[id.0].rules.iter().filter(is_followed).flat_map(Rule::schemas).map(Visit::Enter),
                );
            }
        }
    }
    None
}
