//! Whether every value that fits a writer's schema also fits a reader's.
//!
//! Each rule of the reader must follow from the writer's rules, or be unchanged. What cannot be shown is incompatible.
//! That gives Confluent's rules: for example, a property cannot be added to an open object, where the writer could
//! already use its name for anything. Like Confluent, this makes two exceptions:
//!
//! - A property with a default can become required.
//! - The alternatives of `oneOf` are taken not to overlap, so that a new type of event can be added.

mod containers;
mod unchanged;
mod unions;
mod written;

use std::collections::HashMap;

use self::unchanged::Unchanged;
use self::written::Written;
use super::assertion::Assertion;
use super::model::{Model, NodeId, Rule};
use super::pattern::Matcher;
use super::types::Types;
use super::validate::Validator;
use crate::budget::Budget;
use crate::error::Incompatibility;
use crate::fault::Fault;
use crate::json::Document;
use crate::limits::{DEPTH_MAX, INCOMPATIBILITIES_MAX};

/// Enough for the largest schema and its next version, or for a change in a few hundred alternatives.
const STEPS_MAX: usize = 10_000_000;
/// What stays in memory is paid with steps too.
const KEPT_BYTES_PER_STEP: usize = 3;
/// An answer in the tables, with their spare capacity.
const ANSWER_BYTES: usize = 192;
/// Changed schemas one inside the other.
const NESTING_MAX: usize = 2 * DEPTH_MAX;

/// The incompatibilities, or the limit that ends the whole check.
type Answer = Result<Vec<Fault>, Fault>;
type Question = (NodeId, Written);

pub(super) fn check(reader: &Model, writer: &Model) -> Vec<Incompatibility> {
    let mut check = Check {
        reader,
        writer,
        unchanged: Unchanged::new(reader, writer),
        answers: HashMap::new(),
        assumed: Vec::new(),
        nesting: 0,
        matcher: Matcher::default(),
        budget: Budget::new(STEPS_MAX),
    };
    let answer = check.written(vec![NodeId::ROOT]).and_then(|written| check.covers(NodeId::ROOT, &written));
    let mut found: Vec<_> = answer.unwrap_or_else(|limit| vec![limit]).into_iter().map(Into::into).collect();
    found.dedup();
    found
}

struct Check<'a> {
    reader: &'a Model,
    writer: &'a Model,
    unchanged: Unchanged<'a>,
    /// The first incompatibility for each question. An open question counts as compatible, which ends recursion.
    answers: HashMap<Question, Option<Fault>>,
    /// The questions without an incompatibility, as they were asked. Each may rely on the open ones before it.
    assumed: Vec<Question>,
    nesting: usize,
    matcher: Matcher,
    budget: Budget,
}

impl Check<'_> {
    fn covers(&mut self, reader: NodeId, written: &Written) -> Answer {
        let reader = self.reader.behind_references(reader, &mut self.budget)?;
        if written.types == Types::NONE || self.is_unchanged(reader, written)? {
            return Ok(Vec::new());
        }
        let question = (reader, written.clone());
        if let Some(known) = self.answers.get(&question) {
            self.budget.spend_on_bytes(known.as_ref().map_or(0, Fault::memory_bytes))?;
            return Ok(known.iter().cloned().collect());
        }
        if self.nesting == NESTING_MAX {
            return Err(Fault::limit(format!(
                "a change lies more than {NESTING_MAX} schemas deep: simplify the schema"
            )));
        }
        self.keep(ANSWER_BYTES + 4 * size_of_val(written.nodes.as_slice()))?;
        let earlier = self.assumed.len();
        self.answers.insert(question.clone(), None);
        self.assumed.push(question.clone());

        self.nesting += 1;
        let found = self.decide(reader, written)?;
        self.nesting -= 1;

        if let Some(first) = found.first() {
            for doubtful in self.assumed.drain(earlier..) {
                self.answers.remove(&doubtful);
            }
            self.keep(first.memory_bytes())?;
            self.answers.insert(question, Some(first.clone()));
        }
        Ok(found)
    }

    fn is_unchanged(&mut self, reader: NodeId, written: &Written) -> Result<bool, Fault> {
        for &writer in &written.nodes {
            if self.unchanged.node((reader, writer), &mut self.budget)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn decide(&mut self, reader: NodeId, written: &Written) -> Answer {
        let lists = written.rules(self.writer, &mut self.budget, |rule| match rule {
            Rule::Assert(Assertion::Values(list, _)) => Some(list),
            _ => None,
        })?;
        if let Some(list) = lists.first() {
            return self.each_value(reader, written, list);
        }
        // Unions are taken apart only if needed, because several of them multiply.
        let found = self.each_rule(reader, written)?;
        match written.open_union(self.writer, &mut self.budget)? {
            Some(branches) if !found.is_empty() => self.each_branch(reader, written, branches),
            _ => Ok(found),
        }
    }

    /// If the writer lists its values, the validator gives the exact answer.
    fn each_value(&mut self, reader: NodeId, written: &Written, list: &str) -> Answer {
        self.budget.spend(list.len())?;
        let list = Document::of_record(list)?;
        let mut found = Vec::new();
        for value in list.root().items().filter(|value| written.types.overlaps(Types::of(*value))) {
            let mut is_lost = !Validator::new(self.reader, &mut self.budget).fits(reader, value)?;
            for &writer in &written.nodes {
                if !is_lost {
                    break;
                }
                is_lost = Validator::new(self.writer, &mut self.budget).fits(writer, value)?;
            }
            if is_lost {
                add(
                    &mut found,
                    because(format!("the writer can write {value}, which the reader does not allow"))?,
                );
            }
        }
        Ok(found)
    }

    fn each_rule(&mut self, reader: NodeId, written: &Written) -> Answer {
        let node = &self.reader[reader];
        if written.types - node.types != Types::NONE {
            return because(format!(
                "the reader expects {}, and the writer can write {}",
                node.types, written.types
            ));
        }
        self.budget.spend(node.rules.len())?;
        let mut found = Vec::new();
        for rule in node.rules.iter().filter(|rule| rule.concerns().overlaps(written.types)) {
            let answer = match rule {
                Rule::Assert(assertion) => self.assertion(assertion, written),
                Rule::Required(names) => self.required(node, names, written),
                Rule::Properties(properties) => self.properties(properties, written),
                Rule::PropertyNames(schema) => self.property_names(*schema, written),
                Rule::Dependency(name, schema) => self.dependency(name, *schema, written),
                Rule::Items(items) => self.items(items, written),
                Rule::Also(schema) => self.covers(*schema, written),
                Rule::Union(..) if self.has_rule(rule, written)? => continue,
                Rule::Union(choice, branches) => self.some_branch(*choice, branches, written),
                Rule::Contains(..) => self.same_rule("contains", rule, written),
                Rule::DynamicRef { .. } => self.same_rule("$dynamicRef", rule, written),
                Rule::Not(_) => self.same_rule("not", rule, written),
                Rule::If { .. } => self.same_rule("if", rule, written),
                // Their meaning depends on the other rules of the node, and the node has changed.
                Rule::Unevaluated(Types::OBJECT, _) => not_understood("unevaluatedProperties"),
                Rule::Unevaluated(..) => not_understood("unevaluatedItems"),
            };
            add(&mut found, answer?);
        }
        Ok(found)
    }

    fn assertion(&mut self, expected: &Assertion, written: &Written) -> Answer {
        for rule in written.rules(self.writer, &mut self.budget, Some)? {
            if let Rule::Assert(given) = rule {
                self.budget.spend_on_bytes(given.bytes() + expected.bytes())?;
                if given.implies(expected) {
                    return Ok(Vec::new());
                }
            }
        }
        because(format!("the reader expects {expected}, and the writer does not ensure that"))
    }

    fn same_rule(&mut self, keyword: &str, rule: &Rule, written: &Written) -> Answer {
        if self.has_rule(rule, written)? { Ok(Vec::new()) } else { not_understood(keyword) }
    }

    fn has_rule(&mut self, rule: &Rule, written: &Written) -> Result<bool, Fault> {
        for given in written.rules(self.writer, &mut self.budget, Some)? {
            if self.unchanged.rule(rule, given, &mut self.budget)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Skips bare references, so that all uses of a definition ask the same question.
    fn written(&mut self, mut nodes: Vec<NodeId>) -> Result<Written, Fault> {
        for id in &mut nodes {
            *id = self.writer.behind_references(*id, &mut self.budget)?;
        }
        Written::new(self.writer, nodes, &mut self.budget)
    }

    fn keep(&mut self, bytes: usize) -> Result<(), Fault> {
        self.budget.spend(bytes / KEPT_BYTES_PER_STEP)
    }
}

fn add(found: &mut Vec<Fault>, more: impl IntoIterator<Item = Fault>) {
    found.extend(more.into_iter().take(INCOMPATIBILITIES_MAX - found.len()));
}

fn because(reason: impl Into<String>) -> Answer {
    Ok(vec![Fault::new(reason)])
}

fn not_understood(keyword: &str) -> Answer {
    because(format!(
        "the reader's \"{keyword}\" is new or affected by a change, and may refuse the writer's values"
    ))
}
