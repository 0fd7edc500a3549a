//! Avro's rules of schema resolution: whether a reader can read every value of a writer.
//!
//! Each pair of types is compared once, breadth first. So recursive types end, long chains of names need no stack, and
//! a difference is reported at its shortest path.

use std::collections::HashSet;
use std::iter;

use super::encode::check_default;
use super::model::{Enum, Model, Record, Type, TypeId, Union};
use super::{AvroSchema, name};
use crate::budget::Budget;
use crate::error::Incompatibility;
use crate::fault::{Fault, Step};
use crate::limits::{DEPTH_MAX, INCOMPATIBILITIES_MAX};
use crate::names::Names;

/// Enough for the largest schema and its next version. Only aliases can make the work quadratic.
const STEPS_MAX: usize = 5_000_000;
/// A pair stays in memory, so it costs more than its time.
const STEPS_PER_PAIR: usize = 24;

pub(super) fn check(reader: &AvroSchema, writer: &AvroSchema) -> Vec<Incompatibility> {
    let mut check = Check {
        reader: &reader.model,
        writer: &writer.model,
        pairs: vec![Pair { reader: reader.root, writer: writer.root, parent: None, step: None }],
        current: 0,
        seen: HashSet::from([(reader.root, writer.root)]),
        budget: Budget::new(STEPS_MAX),
        found: Vec::new(),
    };
    while check.current < check.pairs.len() && check.found.len() < INCOMPATIBILITIES_MAX {
        if let Err(limit) = check.compare() {
            check.report(limit);
            break;
        }
        check.current += 1;
    }
    check.found
}

struct Check<'a> {
    reader: &'a Model,
    writer: &'a Model,
    pairs: Vec<Pair<'a>>,
    /// The pairs before this one have been compared.
    current: usize,
    seen: HashSet<(TypeId, TypeId)>,
    budget: Budget,
    found: Vec<Incompatibility>,
}

#[derive(Clone, Copy)]
struct Pair<'a> {
    reader: TypeId,
    writer: TypeId,
    parent: Option<usize>,
    /// The way from the parent. The branch of a union has none.
    step: Option<Step<'a>>,
}

impl<'a> Check<'a> {
    fn compare(&mut self) -> Result<(), Fault> {
        let pair = self.pairs[self.current];
        let (reader, writer) = (&self.reader[pair.reader], &self.writer[pair.writer]);
        match (reader, writer) {
            (_, Type::Union(union)) => {
                union.branches.iter().try_for_each(|&branch| self.enqueue(pair.reader, branch, None))?;
            }
            (Type::Union(union), _) => match self.branch_for(union, writer)? {
                Some(branch) => self.enqueue(branch, pair.writer, None)?,
                None => self.report(mismatch(reader, writer)),
            },
            _ if !matches(reader, writer) => self.report(mismatch(reader, writer)),
            (Type::Array(reader), Type::Array(writer)) => {
                self.enqueue(*reader, *writer, Some(Step::AnyItem))?
            }
            (Type::Map(reader), Type::Map(writer)) => self.enqueue(*reader, *writer, Some(Step::AnyField))?,
            (Type::Record(reader), Type::Record(writer)) => self.records(reader, writer)?,
            (Type::Enum(reader), Type::Enum(writer)) if !reader.has_default => self.symbols(reader, writer)?,
            (Type::Fixed(reader), Type::Fixed(writer)) if reader.size != writer.size => {
                let reason =
                    format!("the reader expects {} bytes, and the writer writes {}", reader.size, writer.size);
                self.report(Fault::new(reason));
            }
            _ => {
                // Java ignores this rule of the specification, and then reads 1.50 as 0.150.
                if let (Some(reader), Some(writer)) = (reader.decimal(), writer.decimal())
                    && (reader.scale != writer.scale || reader.precision < writer.precision)
                {
                    self.report(Fault::new(format!(
                        "the reader expects {reader}, and the writer writes {writer}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Returns the branch with the writer's full name, or else the first one that matches.
    fn branch_for(&mut self, union: &Union, writer: &Type) -> Result<Option<TypeId>, Fault> {
        let namesake = union.names.position(writer.name()).map(|position| &union.branches[position]);
        for &branch in namesake.into_iter().chain(&union.branches) {
            self.budget.spend_on_bytes(writer.name().len().max(self.reader[branch].name().len()))?;
            if matches(&self.reader[branch], writer) {
                return Ok(Some(branch));
            }
        }
        Ok(None)
    }

    fn records(&mut self, reader: &'a Record, writer: &Record) -> Result<(), Fault> {
        for (name, field) in reader.names.iter().zip(&reader.fields) {
            self.budget.spend_on_bytes(name.len() + field.aliases.bytes())?;
            self.budget.spend(field.aliases.len())?;
            let step = Step::Field(name);
            if let Some(position) =
                iter::once(name).chain(field.aliases.iter()).find_map(|it| writer.names.position(it))
            {
                self.enqueue(field.type_id, writer.fields[position].type_id, Some(step))?;
                continue;
            }
            let reason = match check_default(self.reader, field, &mut self.budget) {
                Ok(()) => continue,
                Err(fault) if fault.is_limit() => return Err(fault.within(step)),
                Err(_) if field.default.is_none() => {
                    "the writer lacks this field, and the reader has no default for it"
                }
                Err(_) => "the writer lacks this field, and the reader's default does not fit its type",
            };
            self.report(Fault::new(reason).within(step));
        }
        Ok(())
    }

    fn symbols(&mut self, reader: &Enum, writer: &Enum) -> Result<(), Fault> {
        self.budget.spend(writer.symbols.bytes())?;
        let missing: Vec<_> =
            writer.symbols.iter().filter(|it| !reader.symbols.contains(it)).map(Box::from).collect();
        if !missing.is_empty() {
            let missing = Names::new(missing);
            self.report(Fault::new(format!(
                "the reader's enum lacks the writer's {missing}, and has no default"
            )));
        }
        Ok(())
    }

    fn enqueue(&mut self, reader: TypeId, writer: TypeId, step: Option<Step<'a>>) -> Result<(), Fault> {
        // All fields share the primitive types, and each field that changed should be named.
        let is_mismatch = !matches!(self.writer[writer], Type::Union(_))
            && !matches!(self.reader[reader], Type::Union(_))
            && !matches(&self.reader[reader], &self.writer[writer]);
        if !is_mismatch && !self.seen.insert((reader, writer)) {
            return self.budget.spend(1);
        }
        self.pairs.push(Pair { reader, writer, parent: Some(self.current), step });
        self.budget.spend(STEPS_PER_PAIR)
    }

    fn report(&mut self, fault: Fault) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            let pairs = iter::successors(Some(self.pairs[self.current]), |pair| Some(self.pairs[pair.parent?]));
            self.found
                .push(pairs.filter_map(|pair| pair.step).take(DEPTH_MAX).fold(fault, Fault::within).into());
        }
    }
}

/// Returns whether two types correspond, without a look at their contents.
fn matches(reader: &Type, writer: &Type) -> bool {
    match (reader, writer) {
        (Type::Long(_), Type::Int(_))
        | (Type::Float, Type::Int(_) | Type::Long(_))
        | (Type::Double, Type::Int(_) | Type::Long(_) | Type::Float)
        | (Type::String, Type::Bytes(_))
        | (Type::Bytes(_), Type::String) => true,
        _ if reader.keyword() != writer.keyword() => false,
        _ => reader.identity().is_none_or(|identity| {
            name::split(reader.name()).1 == name::split(writer.name()).1
                || identity.aliases.contains(writer.name())
        }),
    }
}

fn mismatch(reader: &Type, writer: &Type) -> Fault {
    let advice = if reader.keyword() == writer.keyword() {
        ": add the writer's name to the reader's aliases"
    } else {
        ""
    };
    Fault::new(format!("the reader expects {reader}, and the writer can write {writer}{advice}"))
}
