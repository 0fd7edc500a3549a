//! Compares `anyOf` and `oneOf`.

use super::{Answer, Check, Written, because};
use crate::json_schema::model::{Choice, NodeId, Rule};

impl Check<'_> {
    /// The reader must cover each branch of the writer.
    pub(super) fn each_branch(&mut self, reader: NodeId, written: &Written, branches: &[NodeId]) -> Answer {
        for &branch in branches {
            let narrowed = written.and(self.writer, &[branch], &mut self.budget)?;
            let found = self.covers(reader, &narrowed)?;
            if !found.is_empty() {
                return Ok(found);
            }
        }
        Ok(Vec::new())
    }

    /// For each type that the writer can write, a branch of the reader must cover it.
    pub(super) fn some_branch(&mut self, mut choice: Choice, branches: &[NodeId], written: &Written) -> Answer {
        // Versions mostly keep their branches in order. Starting at the writer's position avoids quadratic work.
        let mut start = 0;
        for rule in written.rules(self.writer, &mut self.budget, Some)? {
            if let Rule::Union(own_choice, own) = rule {
                self.budget.spend_on_bytes(own.len())?;
                start = own.iter().position(|it| written.nodes.binary_search(it).is_ok()).unwrap_or(start);
                // A writer with `oneOf` never wrote the values that fit several of its branches.
                if *own_choice == Choice::OneOf {
                    choice = Choice::AnyOf;
                }
            }
        }
        let (before, after) = branches.split_at(start.min(branches.len()));
        for one_type in written.types.each() {
            let branches = after.iter().chain(before).copied();
            let found = self.branch_for_type(choice, branches, &written.clone().only(one_type))?;
            if !found.is_empty() {
                return Ok(found);
            }
        }
        Ok(Vec::new())
    }

    fn branch_for_type(
        &mut self,
        choice: Choice,
        branches: impl Iterator<Item = NodeId>,
        written: &Written,
    ) -> Answer {
        let (mut is_covered, mut candidates, mut closest) = (false, 0, Vec::new());
        for branch in branches {
            if !Written::new(self.reader, vec![branch], &mut self.budget)?.types.overlaps(written.types) {
                continue;
            }
            candidates += 1;
            let found = self.covers(branch, written)?;
            if !found.is_empty() {
                if closest.is_empty() || found.len() < closest.len() {
                    closest = found;
                }
            } else if choice == Choice::AnyOf {
                return Ok(found);
            } else if is_covered {
                return because("the writer's values fit several alternatives of the reader's \"oneOf\"");
            } else {
                is_covered = true;
            }
        }
        let context = "no alternative of the reader fits, and for the closest";
        match candidates {
            _ if is_covered => Ok(Vec::new()),
            0 => because(format!(
                "the writer can write {}, and the reader has no such alternative",
                written.types
            )),
            1 => Ok(closest),
            _ => Ok(closest.into_iter().map(|fault| fault.with_context(context)).collect()),
        }
    }
}
