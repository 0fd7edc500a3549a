//! Finds the parts of two schemas that are the same, with all that they refer to. Those need not be understood.

use std::collections::{HashMap, HashSet};
use std::iter;

use crate::budget::Budget;
use crate::fault::Fault;
use crate::json_schema::model::{Model, NodeId, Rule};

/// A pair stays in memory, so it costs more than its time.
const STEPS_PER_PAIR: usize = 24;

/// The reader's node and the writer's.
type Pair = (NodeId, NodeId);

pub(super) struct Unchanged<'a> {
    reader: &'a Model,
    writer: &'a Model,
    known: HashMap<Pair, bool>,
}

impl<'a> Unchanged<'a> {
    pub(super) fn new(reader: &'a Model, writer: &'a Model) -> Self {
        Self { reader, writer, known: HashMap::new() }
    }

    pub(super) fn rule(&mut self, reader: &Rule, writer: &Rule, budget: &mut Budget) -> Result<bool, Fault> {
        let Some(pairs) = inner_pairs(reader, writer, budget)? else { return Ok(false) };
        for pair in pairs {
            if !self.node(pair, budget)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn node(&mut self, start: Pair, budget: &mut Budget) -> Result<bool, Fault> {
        // Each pair has the position of the one that led to it.
        let mut queue = vec![(start, None::<usize>)];
        let mut seen = HashSet::from([start]);
        let mut next = 0;
        while let Some(&(pair, parent)) = queue.get(next) {
            let Some(inner) = self.open_pairs(pair, budget)? else {
                self.known.extend(iter::successors(parent, |&it| queue[it].1).map(|it| (queue[it].0, false)));
                return Ok(false);
            };
            for pair in inner.into_iter().filter(|pair| seen.insert(*pair)) {
                budget.spend(STEPS_PER_PAIR)?;
                queue.push((pair, Some(next)));
            }
            next += 1;
        }
        if seen.len() > 1 {
            self.known.extend(seen.into_iter().map(|pair| (pair, true)));
        }
        Ok(true)
    }

    /// Returns the pairs on which it depends whether two nodes are the same, or `None` if they differ anyway.
    fn open_pairs(&self, pair: Pair, budget: &mut Budget) -> Result<Option<Vec<Pair>>, Fault> {
        budget.spend(2)?;
        if let Some(is_same) = self.known.get(&pair) {
            return Ok(is_same.then(Vec::new));
        }
        let (reader, writer) = (&self.reader[pair.0], &self.writer[pair.1]);
        if reader.types != writer.types || reader.rules.len() != writer.rules.len() {
            return Ok(None);
        }
        let mut pairs = Vec::new();
        for (reader, writer) in iter::zip(&reader.rules, &writer.rules) {
            let Some(inner) = inner_pairs(reader, writer, budget)? else { return Ok(None) };
            pairs.extend(inner);
        }
        Ok(Some(pairs))
    }
}

/// Returns the schemas of two rules in pairs, if the rules differ in nothing else.
fn inner_pairs(reader: &Rule, writer: &Rule, budget: &mut Budget) -> Result<Option<Vec<Pair>>, Fault> {
    let (is_alike, bytes) = match (reader, writer) {
        (Rule::Assert(reader), Rule::Assert(writer)) => (reader == writer, reader.bytes()),
        (Rule::Required(reader), Rule::Required(writer)) => (reader == writer, reader.bytes()),
        (Rule::Properties(reader), Rule::Properties(writer)) => {
            let [read, written] =
                [reader, writer].map(|it| it.patterns.iter().map(|(pattern, _)| &*pattern.source));
            let bytes = reader.names.bytes() + read.clone().map(str::len).sum::<usize>();
            (reader.names == writer.names && read.eq(written), bytes)
        }
        (Rule::Dependency(reader, _), Rule::Dependency(writer, _)) => (reader == writer, reader.len()),
        (Rule::Items(reader), Rule::Items(writer)) => (reader.prefix.len() == writer.prefix.len(), 0),
        (Rule::Contains(reader, _), Rule::Contains(writer, _)) => (reader == writer, 0),
        (Rule::Union(reader, _), Rule::Union(writer, _)) => (reader == writer, 0),
        (Rule::If { then: reader, .. }, Rule::If { then: writer, .. }) => {
            (reader.is_some() == writer.is_some(), 0)
        }
        (Rule::Unevaluated(reader, _), Rule::Unevaluated(writer, _)) => (reader == writer, 0),
        (Rule::PropertyNames(_), Rule::PropertyNames(_))
        | (Rule::Also(_), Rule::Also(_))
        | (Rule::Not(_), Rule::Not(_))
        | (Rule::DynamicRef { .. }, Rule::DynamicRef { .. }) => (true, 0),
        _ => (false, 0),
    };
    budget.spend_on_bytes(bytes)?;
    if !is_alike {
        return Ok(None);
    }
    let (read, written) = (reader.schemas(), writer.schemas());
    budget.spend(read.len().max(written.len()))?;
    // Where a dynamic reference leads depends on the whole way from the root.
    let roots = matches!(reader, Rule::DynamicRef { .. }).then_some((NodeId::ROOT, NodeId::ROOT));
    Ok((read.len() == written.len()).then(|| iter::zip(read, written).chain(roots).collect()))
}
