//! Compares the rules for the properties of objects and the items of arrays.

use super::{Answer, Check, Written, add, because};
use crate::fault::{Fault, Step, excerpt};
use crate::json_schema::model::{Items, Node, NodeId, Properties, Rule};
use crate::json_schema::types::Types;
use crate::names::Names;

const NOT_ALLOWED: &str = "the writer can write this, and the reader does not allow it";
const OPEN_CONTENT: &str = "the reader restricts this field, and the writer can write anything there: fields can be \
                            added only to an object with \"additionalProperties\": false";

impl Check<'_> {
    pub(super) fn required(&mut self, reader: &Node, names: &Names, written: &Written) -> Answer {
        let given = written.rules(self.writer, &mut self.budget, |rule| match rule {
            Rule::Required(names) => Some(names),
            _ => None,
        })?;
        self.budget.spend(names.bytes() * given.len().max(1))?;
        let properties = reader.rules.iter().find_map(as_properties);
        let has_default =
            |name| properties.and_then(|it| it.named(name)).is_some_and(|id| self.reader[id].has_default);
        let missing =
            names.iter().filter(|name| !given.iter().any(|it| it.contains(name)) && !has_default(name));
        let reason = "the writer can leave this field out, and the reader requires it without a default";
        let mut found = Vec::new();
        add(&mut found, missing.map(|name| Fault::new(reason).within(Step::Field(name))));
        Ok(found)
    }

    pub(super) fn properties(&mut self, reader: &Properties, written: &Written) -> Answer {
        let writers = written.rules(self.writer, &mut self.budget, as_properties)?;
        self.budget.spend(writers.iter().map(|it| it.names.len()).sum())?;
        let only_written =
            writers.iter().flat_map(|it| it.names.iter()).filter(|name| !reader.names.contains(name));
        let mut found = Vec::new();
        for name in reader.names.iter().chain(only_written) {
            let values = self.written_property(&writers, name)?;
            for schema in reader.schemas_for(name, &mut self.matcher, &mut self.budget)? {
                add(&mut found, self.part(schema, &values, Step::Field(name))?);
            }
        }
        // All of the writer's rules hold, so any one of them can vouch for the other names.
        let mut unnamed = self.unnamed(reader, writers.first().unwrap_or(&&Properties::default()))?;
        for writer in writers.iter().skip(1) {
            if !unnamed.is_empty() {
                unnamed = self.unnamed(reader, writer)?;
            }
        }
        add(&mut found, unnamed);
        Ok(found)
    }

    /// Compares the properties that neither side names. Two different patterns may match the same name.
    fn unnamed(&mut self, reader: &Properties, writer: &Properties) -> Answer {
        let mut found = Vec::new();
        self.budget.spend((reader.patterns.len() + 1) * (writer.patterns.len() + 1))?;
        let of_patterns = reader.patterns.iter().map(|(pattern, schema)| (Some(pattern), *schema));
        for (pattern, schema) in of_patterns.chain(reader.additional.map(|schema| (None, schema))) {
            let sources: Vec<_> = match writer.patterns.iter().find(|(own, _)| Some(own) == pattern) {
                Some((_, same)) => vec![Some(*same)],
                None => {
                    let reaches =
                        |own| pattern.is_some() || reader.patterns.iter().all(|(read, _)| read != own);
                    let of_patterns = writer.patterns.iter().filter(|(own, _)| reaches(own));
                    of_patterns.map(|(_, source)| Some(*source)).chain([writer.additional]).collect()
                }
            };
            for source in sources {
                let values = self.written(source.into_iter().collect())?;
                add(&mut found, self.part(schema, &values, Step::AnyField)?);
            }
        }
        Ok(found)
    }

    pub(super) fn property_names(&mut self, schema: NodeId, written: &Written) -> Answer {
        let given = written.rules(self.writer, &mut self.budget, |rule| match rule {
            Rule::PropertyNames(schema) => Some(*schema),
            _ => None,
        })?;
        let names = self.written(given)?.only(Types::STRING);
        Ok(self
            .covers(schema, &names)?
            .into_iter()
            .map(|it| it.with_context("for the names of fields"))
            .collect())
    }

    pub(super) fn dependency(&mut self, name: &str, schema: NodeId, written: &Written) -> Answer {
        let writers = written.rules(self.writer, &mut self.budget, as_properties)?;
        if self.written_property(&writers, name)?.types == Types::NONE {
            return Ok(Vec::new());
        }
        let given = written.rules(self.writer, &mut self.budget, |rule| match rule {
            Rule::Dependency(own, schema) if **own == *name => Some(*schema),
            _ => None,
        })?;
        let objects = written.and(self.writer, &given, &mut self.budget)?.only(Types::OBJECT);
        let context = format!("if '{}' is present", excerpt(name));
        Ok(self.covers(schema, &objects)?.into_iter().map(|fault| fault.with_context(&context)).collect())
    }

    pub(super) fn items(&mut self, reader: &Items, written: &Written) -> Answer {
        let writers = written.rules(self.writer, &mut self.budget, |rule| match rule {
            Rule::Items(items) => Some(items),
            _ => None,
        })?;
        let rest = writers.iter().map(|it| it.prefix.len()).fold(reader.prefix.len(), usize::max);
        let mut found = Vec::new();
        for index in 0..=rest {
            let Some(schema) = reader.schema_for(index) else { break };
            self.budget.spend(writers.len())?;
            let values = self.written(writers.iter().filter_map(|it| it.schema_for(index)).collect())?;
            add(
                &mut found,
                self.part(schema, &values, if index < rest { Step::Item(index) } else { Step::AnyItem })?,
            );
        }
        Ok(found)
    }

    fn written_property(&mut self, writers: &[&Properties], name: &str) -> Result<Written, Fault> {
        let mut nodes = Vec::new();
        for writer in writers {
            nodes.extend(writer.schemas_for(name, &mut self.matcher, &mut self.budget)?);
        }
        self.written(nodes)
    }

    fn part(&mut self, reader: NodeId, written: &Written, step: Step<'_>) -> Answer {
        let mut found = self.covers(reader, written).map_err(|limit| limit.within(step))?;
        if !found.is_empty() && self.reader[reader].types == Types::NONE {
            found = because(NOT_ALLOWED)?;
        } else if !found.is_empty() && written.nodes.is_empty() && matches!(step, Step::Field(_)) {
            found = because(OPEN_CONTENT)?;
        }
        Ok(found.into_iter().map(|fault| fault.within(step)).collect())
    }
}

fn as_properties(rule: &Rule) -> Option<&Properties> {
    match rule {
        Rule::Properties(properties) => Some(properties),
        _ => None,
    }
}
