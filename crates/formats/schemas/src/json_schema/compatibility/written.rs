//! What is known about the values that a writer can write at one place.

use std::collections::BTreeSet;

use crate::budget::Budget;
use crate::fault::Fault;
use crate::json_schema::model::{Model, NodeId, Rule};
use crate::json_schema::types::Types;

/// Each value has one of the types, and fits all the nodes.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Written {
    pub(super) types: Types,
    /// Sorted, and with all that `$ref` and `allOf` add.
    pub(super) nodes: Vec<NodeId>,
}

impl Written {
    pub(super) fn new(model: &Model, mut pending: Vec<NodeId>, budget: &mut Budget) -> Result<Self, Fault> {
        let (mut types, mut nodes) = (Types::ALL, BTreeSet::new());
        while let Some(id) = pending.pop() {
            if nodes.insert(id) {
                budget.spend(2 + model[id].rules.len())?;
                types = types & model[id].types;
                for rule in &model[id].rules {
                    if let Rule::Also(other) = rule {
                        pending.push(*other);
                    }
                }
            }
        }
        Ok(Self { types, nodes: nodes.into_iter().collect() })
    }

    /// Returns those values that also fit other nodes.
    pub(super) fn and(&self, model: &Model, others: &[NodeId], budget: &mut Budget) -> Result<Self, Fault> {
        Ok(Self::new(model, [&self.nodes, others].concat(), budget)?.only(self.types))
    }

    pub(super) fn only(self, types: Types) -> Self {
        Self { types: self.types & types, ..self }
    }

    /// Returns what `pick` finds in the rules of all nodes.
    pub(super) fn rules<'m, T>(
        &self,
        model: &'m Model,
        budget: &mut Budget,
        pick: impl FnMut(&'m Rule) -> Option<T>,
    ) -> Result<Vec<T>, Fault> {
        budget.spend(self.nodes.iter().map(|&id| 1 + model[id].rules.len()).sum())?;
        Ok(self.nodes.iter().flat_map(|&id| &model[id].rules).filter_map(pick).collect())
    }

    /// Returns the branches of a union, none of which the values are known to fit.
    pub(super) fn open_union<'m>(
        &self,
        model: &'m Model,
        budget: &mut Budget,
    ) -> Result<Option<&'m [NodeId]>, Fault> {
        for rule in self.rules(model, budget, Some)? {
            if let Rule::Union(_, branches) = rule {
                budget.spend_on_bytes(branches.len())?;
                if branches.iter().all(|branch| self.nodes.binary_search(branch).is_err()) {
                    return Ok(Some(branches));
                }
            }
        }
        Ok(None)
    }
}
