//! Checks a value against the model, and stops at the first fault. All work is paid from a budget.

mod containers;
mod evaluated;

use std::cmp::Ordering;

use self::evaluated::Evaluated;
use super::model::{Choice, Model, Node, NodeId, Rule};
use super::pattern::Matcher;
use super::resources::ResourceId;
use super::types::Types;
use crate::budget::Budget;
use crate::fault::Fault;
use crate::json::Json;
use crate::limits::DEPTH_MAX;

/// Schemas that apply one inside the other. Each level of the deepest record can pass a few references and unions.
const NESTING_MAX: usize = 5 * DEPTH_MAX;

pub(super) struct Validator<'a> {
    model: &'a Model,
    budget: &'a mut Budget,
    matcher: Matcher,
    /// The resource of each schema that is being applied, the outermost first.
    scope: Vec<ResourceId>,
    /// Number of open questions whether a value fits. Nobody reads their faults, so these get no text.
    trials: usize,
}

impl<'a> Validator<'a> {
    pub(super) fn new(model: &'a Model, budget: &'a mut Budget) -> Self {
        Self { model, budget, matcher: Matcher::default(), scope: Vec::new(), trials: 0 }
    }

    pub(super) fn check(&mut self, id: NodeId, value: Json<'_>) -> Result<(), Fault> {
        self.apply(id, value, &mut Evaluated::default())
    }

    /// Fails only at a limit.
    pub(super) fn fits(&mut self, id: NodeId, value: Json<'_>) -> Result<bool, Fault> {
        self.trial(id, value, &mut Evaluated::default())
    }

    fn trial(&mut self, id: NodeId, value: Json<'_>, seen: &mut Evaluated) -> Result<bool, Fault> {
        self.trials += 1;
        let outcome = self.apply(id, value, seen);
        self.trials -= 1;
        match outcome {
            Err(fault) if fault.is_limit() => Err(fault),
            _ => Ok(outcome.is_ok()),
        }
    }

    /// Adds to `seen` only if the value fits.
    fn apply(&mut self, id: NodeId, value: Json<'_>, seen: &mut Evaluated) -> Result<(), Fault> {
        if self.scope.len() == NESTING_MAX {
            let reason =
                format!("more than {NESTING_MAX} schemas apply one inside the other: simplify the schema");
            return Err(Fault::limit(reason));
        }
        let node = &self.model[id];
        self.scope.push(node.resource);
        let outcome = self.node(node, value, seen);
        self.scope.pop();
        outcome
    }

    fn node(&mut self, node: &Node, value: Json<'_>, outer: &mut Evaluated) -> Result<(), Fault> {
        self.budget.spend_on_bytes(value.literal().len())?;
        let own_type = Types::of(value);
        if !node.types.overlaps(own_type) {
            return self.fail(|| match node.types {
                Types::NONE => "the schema does not allow this field or item".to_owned(),
                types => format!("expected {types}, found {value}"),
            });
        }
        let mut seen = Evaluated::default();
        if outer.is_recording() || matches!(node.rules.last(), Some(Rule::Unevaluated(..))) {
            let positions = value.len();
            self.budget.spend(positions)?;
            seen = Evaluated::new(positions);
        }
        for rule in &node.rules {
            self.budget.spend(1)?;
            if rule.concerns().overlaps(own_type) {
                self.rule(rule, value, &mut seen)?;
            }
        }
        outer.add_all(&seen);
        Ok(())
    }

    fn rule(&mut self, rule: &Rule, value: Json<'_>, seen: &mut Evaluated) -> Result<(), Fault> {
        match rule {
            Rule::Assert(assertion) if assertion.holds(value, &mut self.matcher, self.budget)? => Ok(()),
            Rule::Assert(assertion) => self.fail(|| assertion.describe_failure(value)),
            Rule::Required(names) => self.required(names, value),
            Rule::Properties(properties) => self.properties(properties, value, seen),
            Rule::PropertyNames(schema) => self.property_names(*schema, value),
            Rule::Dependency(name, schema) => self.dependency(name, *schema, value, seen),
            Rule::Items(items) => self.items(items, value, seen),
            Rule::Contains(counts, schema) => self.contains(*counts, *schema, value, seen),
            Rule::Unevaluated(_, schema) => self.unevaluated(*schema, value, seen),
            Rule::Also(schema) => self.apply(*schema, value, seen),
            Rule::DynamicRef { fallback, candidates } => {
                self.budget.spend(self.scope.len() * candidates.len())?;
                let within = |resource| candidates.iter().find(|it| self.model[**it].resource == resource);
                self.apply(*self.scope.iter().copied().find_map(within).unwrap_or(fallback), value, seen)
            }
            Rule::Union(choice, branches) => self.union(*choice, branches, value, seen),
            Rule::Not(schema) if !self.fits(*schema, value)? => Ok(()),
            Rule::Not(_) => self.fail(|| format!("found {value}, which the schema excludes with \"not\"")),
            Rule::If { condition, then, otherwise } => {
                let consequence = if self.trial(*condition, value, seen)? { then } else { otherwise };
                consequence.map_or(Ok(()), |schema| self.apply(schema, value, seen))
            }
        }
    }

    fn union(
        &mut self,
        choice: Choice,
        branches: &[NodeId],
        value: Json<'_>,
        seen: &mut Evaluated,
    ) -> Result<(), Fault> {
        let mut fitting = None;
        // The branch that gets furthest is most likely the one that was meant.
        let (mut closest, mut most_steps) = (None, 0);
        for (index, &branch) in branches.iter().enumerate() {
            let before = self.budget.steps_left();
            if self.trial(branch, value, seen)? {
                match (choice, fitting.replace(index)) {
                    (Choice::AnyOf, _) if !seen.is_recording() => break,
                    (Choice::OneOf, Some(first)) => {
                        return self
                            .fail(|| format!("both oneOf[{first}] and oneOf[{index}] fit, and only one may"));
                    }
                    _ => {}
                }
            }
            let steps = before - self.budget.steps_left();
            match steps.cmp(&most_steps) {
                Ordering::Greater => (closest, most_steps) = (Some(branch), steps),
                Ordering::Equal => {
                    closest = closest.filter(|it| self.model[*it].types.overlaps(Types::of(value)))
                }
                Ordering::Less => {}
            }
        }
        match (fitting, closest) {
            (Some(_), _) => Ok(()),
            (None, Some(closest)) if self.trials == 0 => self
                .check(closest, value)
                .map_err(|fault| fault.with_context("no alternative fits, and for the closest")),
            _ => self.fail(|| format!("found {value}, which fits no alternative")),
        }
    }

    fn fail(&self, reason: impl FnOnce() -> String) -> Result<(), Fault> {
        Err(Fault::new(if self.trials == 0 { reason() } else { String::new() }))
    }
}
