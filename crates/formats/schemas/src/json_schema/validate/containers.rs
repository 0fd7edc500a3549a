//! The rules for the properties of objects and the items of arrays.

use super::{Evaluated, Validator};
use crate::fault::{Fault, Step};
use crate::json::Json;
use crate::json_schema::model::{Counts, Items, NodeId, Properties};
use crate::names::Names;

impl Validator<'_> {
    pub(super) fn required(&mut self, names: &Names, object: Json<'_>) -> Result<(), Fault> {
        self.budget.spend_on_bytes(names.len())?;
        let mut present = vec![false; names.len()];
        for (key, _) in object.members() {
            self.budget.spend_on_bytes(key.len())?;
            if let Some(position) = names.position(&key) {
                present[position] = true;
                self.budget.spend(1)?;
            }
        }
        let Some(missing) = present.iter().position(|is_present| !is_present) else { return Ok(()) };
        self.fail(|| "the field is required".to_owned())
            .map_err(|fault| self.locate(fault, Step::Field(&names[missing])))
    }

    /// If a key is repeated, each of its values must fit.
    pub(super) fn properties(
        &mut self,
        rule: &Properties,
        object: Json<'_>,
        seen: &mut Evaluated,
    ) -> Result<(), Fault> {
        for (position, (key, value)) in object.members().enumerate() {
            for schema in rule.schemas_for(&key, &mut self.matcher, self.budget)? {
                self.part(schema, value, Step::Field(&key))?;
                seen.insert(position);
            }
        }
        Ok(())
    }

    pub(super) fn property_names(&mut self, schema: NodeId, object: Json<'_>) -> Result<(), Fault> {
        for (key, _) in object.entries() {
            self.part(schema, key, Step::Field(&key.as_str().unwrap_or_default()))
                .map_err(|fault| fault.with_context("the name is not allowed"))?;
        }
        Ok(())
    }

    pub(super) fn dependency(
        &mut self,
        name: &str,
        schema: NodeId,
        object: Json<'_>,
        seen: &mut Evaluated,
    ) -> Result<(), Fault> {
        for (key, _) in object.members() {
            self.budget.spend_on_bytes(key.len())?;
            if key == name {
                return self.apply(schema, object, seen);
            }
        }
        Ok(())
    }

    pub(super) fn items(&mut self, rule: &Items, array: Json<'_>, seen: &mut Evaluated) -> Result<(), Fault> {
        for (index, item) in array.items().enumerate() {
            let Some(schema) = rule.schema_for(index) else { break };
            self.part(schema, item, Step::Item(index))?;
            seen.insert(index);
        }
        Ok(())
    }

    pub(super) fn contains(
        &mut self,
        Counts { min, max, evaluates }: Counts,
        schema: NodeId,
        array: Json<'_>,
        seen: &mut Evaluated,
    ) -> Result<(), Fault> {
        let mut count = 0;
        for (index, item) in array.items().enumerate() {
            if self.fits(schema, item)? {
                count += 1;
                if evaluates {
                    seen.insert(index);
                }
            }
        }
        if (min..=max).contains(&count) {
            return Ok(());
        }
        let (words, limit) = if count < min { ("at least", min) } else { ("at most", max) };
        self.fail(|| format!("expected {words} {limit} of the items to fit \"contains\", found {count}"))
    }

    pub(super) fn unevaluated(
        &mut self,
        schema: NodeId,
        container: Json<'_>,
        seen: &mut Evaluated,
    ) -> Result<(), Fault> {
        let members = container.members().map(|(key, value)| (Some(key), value));
        for (position, (key, value)) in members.chain(container.items().map(|item| (None, item))).enumerate() {
            self.budget.spend_on_bytes(key.as_deref().map_or(0, str::len))?;
            if !seen.contains(position) {
                self.part(schema, value, key.as_deref().map_or(Step::Item(position), Step::Field))?;
                seen.insert(position);
            }
        }
        Ok(())
    }

    fn part(&mut self, schema: NodeId, value: Json<'_>, step: Step<'_>) -> Result<(), Fault> {
        self.check(schema, value).map_err(|fault| self.locate(fault, step))
    }

    fn locate(&self, fault: Fault, step: Step<'_>) -> Fault {
        if self.trials == 0 || fault.is_limit() { fault.within(step) } else { fault }
    }
}
