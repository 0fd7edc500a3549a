//! A schema and its references as one list of nodes, in which the drafts no longer differ.

use std::ops::Index;
use std::sync::Arc;

use super::assertion::Assertion;
use super::pattern::{Matcher, Pattern};
use super::resources::ResourceId;
use super::types::Types;
use crate::budget::Budget;
use crate::fault::Fault;
use crate::names::Names;

pub(super) struct Model {
    pub(super) nodes: Box<[Node]>,
    pub(super) memory_bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct NodeId(pub(super) usize);

/// A value fits if it has one of the types, and follows all rules. The schema `false` has no types.
pub(super) struct Node {
    pub(super) types: Types,
    /// Their order does not depend on the text. [`Rule::Unevaluated`] comes last.
    pub(super) rules: Box<[Rule]>,
    pub(super) resource: ResourceId,
    pub(super) has_default: bool,
}

pub(super) enum Rule {
    Assert(Assertion),
    Required(Names),
    Properties(Box<Properties>),
    PropertyNames(NodeId),
    /// An object with this property must fit the schema.
    Dependency(Box<str>, NodeId),
    Items(Items),
    Contains(Counts, NodeId),
    /// `$ref`, or one part of `allOf`.
    Also(NodeId),
    /// The candidate whose resource was entered first applies, or else the fallback.
    DynamicRef {
        fallback: NodeId,
        candidates: Box<[NodeId]>,
    },
    Union(Choice, Box<[NodeId]>),
    Not(NodeId),
    If {
        condition: NodeId,
        then: Option<NodeId>,
        otherwise: Option<NodeId>,
    },
    /// For the properties of objects or the items of arrays.
    Unevaluated(Types, NodeId),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    AnyOf,
    OneOf,
}

#[derive(Default)]
pub(super) struct Properties {
    /// Sorted.
    pub(super) names: Names,
    pub(super) schemas: Box<[NodeId]>,
    pub(super) patterns: Box<[(Arc<Pattern>, NodeId)]>,
    pub(super) additional: Option<NodeId>,
}

pub(super) struct Items {
    pub(super) prefix: Box<[NodeId]>,
    pub(super) rest: Option<NodeId>,
}

/// How many items must fit `contains`. Both bounds are inclusive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) min: usize,
    pub(super) max: usize,
    /// Since 2020-12, `unevaluatedItems` skips them.
    pub(super) evaluates: bool,
}

impl Model {
    /// Skips the nodes that only refer to another one.
    pub(super) fn behind_references(&self, mut id: NodeId, budget: &mut Budget) -> Result<NodeId, Fault> {
        while let (Types::ALL, [Rule::Also(target)]) = (self[id].types, &*self[id].rules) {
            budget.spend(1)?;
            id = *target;
        }
        Ok(id)
    }
}

impl NodeId {
    pub(super) const ROOT: Self = Self(0);
}

impl Index<NodeId> for Model {
    type Output = Node;

    fn index(&self, id: NodeId) -> &Node {
        &self.nodes[id.0]
    }
}

impl Rule {
    /// Returns the types that the rule is about. All other values follow it.
    pub(super) fn concerns(&self) -> Types {
        match self {
            Self::Assert(assertion) => assertion.concerns(),
            Self::Required(_) | Self::Properties(_) | Self::PropertyNames(_) | Self::Dependency(..) => {
                Types::OBJECT
            }
            Self::Items(_) | Self::Contains(..) => Types::ARRAY,
            Self::Unevaluated(types, _) => *types,
            Self::Also(_) | Self::DynamicRef { .. } | Self::Union(..) | Self::Not(_) | Self::If { .. } => {
                Types::ALL
            }
        }
    }

    /// Returns whether the rule applies its schemas to the value itself, and not to its parts.
    pub(super) fn is_in_place(&self) -> bool {
        matches!(
            self,
            Self::Also(_)
                | Self::DynamicRef { .. }
                | Self::Union(..)
                | Self::Not(_)
                | Self::If { .. }
                | Self::Dependency(..)
        )
    }

    pub(super) fn schemas(&self) -> Vec<NodeId> {
        match self {
            Self::Assert(_) | Self::Required(_) => Vec::new(),
            Self::Properties(properties) => {
                let of_patterns = properties.patterns.iter().map(|(_, schema)| schema);
                properties.schemas.iter().chain(of_patterns).chain(&properties.additional).copied().collect()
            }
            Self::Items(items) => [&items.prefix, items.rest.as_slice()].concat(),
            Self::DynamicRef { fallback, candidates } => [&[*fallback], &candidates[..]].concat(),
            Self::Union(_, branches) => branches.to_vec(),
            Self::If { condition, then, otherwise } => {
                [&[*condition], then.as_slice(), otherwise.as_slice()].concat()
            }
            Self::PropertyNames(schema)
            | Self::Dependency(_, schema)
            | Self::Contains(_, schema)
            | Self::Also(schema)
            | Self::Not(schema)
            | Self::Unevaluated(_, schema) => vec![*schema],
        }
    }
}

impl Properties {
    pub(super) fn named(&self, name: &str) -> Option<NodeId> {
        self.names.position(name).map(|position| self.schemas[position])
    }

    /// Returns the schemas that a property must fit.
    pub(super) fn schemas_for(
        &self,
        name: &str,
        matcher: &mut Matcher,
        budget: &mut Budget,
    ) -> Result<impl Iterator<Item = NodeId> + use<>, Fault> {
        budget.spend_on_bytes(name.len())?;
        let mut matched = Vec::new();
        for (pattern, schema) in &self.patterns {
            if matcher.finds(pattern, name, budget)? {
                matched.push(*schema);
            }
        }
        Ok(self.named(name).or(self.additional.filter(|_| matched.is_empty())).into_iter().chain(matched))
    }
}

impl Items {
    pub(super) fn schema_for(&self, index: usize) -> Option<NodeId> {
        self.prefix.get(index).copied().or(self.rest)
    }
}
