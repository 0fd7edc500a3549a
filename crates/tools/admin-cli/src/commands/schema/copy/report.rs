//! Prints what a copy has done.

use std::collections::HashSet;

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{counted, print_text, say};
use serde::Serialize;
use serde_json::json;

use super::Plan;

pub(crate) struct Report {
    format: OutputFormat,
    /// `--follow` finds the same warnings in each round.
    warned_of: HashSet<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    Refused,
    DryRun,
    Copied,
    Finished,
}

impl Report {
    pub(crate) fn new(format: OutputFormat) -> Self {
        Self { format, warned_of: HashSet::new() }
    }

    pub(crate) fn warn(&mut self, warnings: &[String]) {
        for warning in warnings {
            if self.warned_of.insert(warning.clone()) {
                say(&format!("warning: {warning}"));
            }
        }
    }

    /// Prints the plan's warnings, and fails if it has conflicts.
    pub(crate) fn check(&mut self, plan: &Plan<'_>) -> Result<(), CliError> {
        self.warn(&plan.warnings);
        if plan.conflicts.is_empty() {
            return Ok(());
        }
        self.print(plan, Outcome::Refused)?;
        Err(CliError::SchemaConflicts { conflicts: plan.conflicts.clone() })
    }

    /// Prints one line, in JSON too.
    pub(crate) fn print(&self, plan: &Plan<'_>, outcome: Outcome) -> Result<(), CliError> {
        let (subjects, versions) = (plan.source.versions.len(), plan.source.all_versions().count());
        if self.format == OutputFormat::Json {
            let view = json!({
                "outcome": outcome,
                "subjects": subjects,
                "versions": versions,
                "changed_versions": plan.versions.len(),
                "changed_settings": plan.configs.len(),
                "conflicts": plan.conflicts,
                "warnings": plan.warnings,
            });
            return print_text(&format!("{view}\n"));
        }
        let (verb, state) = match outcome {
            Outcome::Refused => return Ok(()),
            Outcome::DryRun => ("would copy", "there are no conflicts"),
            Outcome::Copied => ("copied", "the copy accepts no new schemas until --finish"),
            Outcome::Finished => ("copied", "the copy is complete, and accepts new schemas"),
        };
        print_text(&format!(
            "{verb} {} of {} in {}, and {} of settings; {state}\n",
            plan.versions.len(),
            counted(versions as u64, "version"),
            counted(subjects as u64, "subject"),
            counted(plan.configs.len() as u64, "change"),
        ))
    }
}
