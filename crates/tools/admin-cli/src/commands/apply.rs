//! `highwater apply`, `diff` and `export`: topics, queues, users, rules and quotas from files.
//!
//! ```text
//! files ─▶ read ─▶ Objects ─┐
//!                           ├─▶ plan ─▶ Changes ─▶ execute
//! cluster ─▶ Current ───────┘
//!               └─▶ export
//! ```
//!
//! A listed object is owned whole, and an unlisted one is left alone, so nothing is stored about earlier runs. Nothing is
//! changed before the whole plan is accepted. After an interruption, the next run plans what is left.

mod at_start;
mod change;
mod current;
mod document;
mod execute;
mod export;
mod files;
mod objects;
mod pieces;
mod plan;
mod read;

use std::path::PathBuf;

use clap::Args;
use highwater_access::ADMIN;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, escaped, print_json, print_text, say};
use highwater_client::Client;
use serde::Serialize;

pub use self::at_start::ApplyAtStart;
use self::change::Change;
use self::current::Current;
use self::document::{Problem, refused};
use self::files::Files;
use self::objects::Objects;
use self::plan::Scope;
use self::read::Passwords;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater export > shop.toml                             # a start, from what the cluster has",
    "highwater diff shop.toml",
    "highwater apply shop.toml",
))]
pub struct ApplyArgs {
    #[command(flatten)]
    files: FileArgs,
    /// Also make changes that can delete records or move keys, such as a deletion or a shorter retention
    #[arg(long)]
    allow_destructive: bool,
}

#[derive(Debug, Args)]
struct FileArgs {
    /// TOML files, or directories with such files
    #[arg(value_name = "PATH", required = true)]
    paths: Vec<PathBuf>,
    /// Also read the subdirectories of these directories
    #[arg(long, short = 'R', short_alias = 'r')]
    recursive: bool,
}

#[derive(Debug, Args)]
#[command(after_help = examples!("highwater diff shop.toml", "highwater diff --recursive teams/ --unlisted"))]
pub struct DiffArgs {
    #[command(flatten)]
    files: FileArgs,
    /// Also show the objects of the cluster that no file lists. Unlisted objects do not affect the exit status
    #[arg(long)]
    unlisted: bool,
}

/// The output as JSON. It borrows the plan, because a tree of JSON values would take several times its memory.
#[derive(Serialize)]
struct Report<'a> {
    changes: &'a [Change],
    #[serde(skip_serializing_if = "Option::is_none")]
    unlisted: Option<&'a [String]>,
}

pub async fn apply(args: &ApplyArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let (_, changes) = read_and_plan(&args.files, Scope::Everything, !args.allow_destructive, client).await?;
    execute::run(&changes, client).await?;
    match format {
        OutputFormat::Json => print_json(&Report { changes: &changes, unlisted: None }),
        OutputFormat::Table if changes.is_empty() => print_text("nothing to change\n"),
        OutputFormat::Table => {
            print_text(&format!("{}applied {}\n", lines(&changes), counted(changes.len() as u64, "change")))
        }
    }
}

pub async fn diff(args: &DiffArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let (objects, changes) = read_and_plan(&args.files, Scope::Preview, false, client).await?;
    let unlisted = if args.unlisted { Current::of_all(client).await?.unlisted(&objects) } else { Vec::new() };
    match format {
        OutputFormat::Json => {
            print_json(&Report { changes: &changes, unlisted: args.unlisted.then_some(&unlisted) })?;
        }
        OutputFormat::Table => {
            let unlisted: String = unlisted.iter().map(|object| format!("? {}\n", escaped(object))).collect();
            print_text(&(lines(&changes) + &unlisted))?;
        }
    }
    if changes.is_empty() { Ok(()) } else { Err(CliError::Differs { objects: changes.len() }) }
}

pub async fn export(client: &Client) -> Result<(), CliError> {
    let current = Current::of_all(client).await?;
    let left_out = current.queues_left_out;
    if left_out > 0 {
        say(&format!(
            "left out {} in other virtual hosts, with settings of RabbitMQ's, or with a dead-letter queue that is not in \
             the file; `highwater rabbitmq export` has those that last",
            counted(left_out as u64, "queue")
        ));
    }
    print_text(&export::text(&current))
}

/// Names the problems of the files together with those that only the cluster shows.
async fn read_and_plan(
    files: &FileArgs,
    scope: Scope,
    refuses_dangers: bool,
    client: &Client,
) -> Result<(Objects, Vec<Change>), CliError> {
    let files = Files::find(&files.paths, files.recursive);
    for directory in &files.left_out {
        let directory = directory.display().to_string();
        say(&format!("warning: the files in {} are left out; --recursive reads them", escaped(&directory)));
    }
    let (mut objects, mut problems) = read::all(&files, Passwords::Read);
    // A pipeline that may not compare passwords is usually not given them either.
    if scope == Scope::Preview && !problems.is_empty() {
        let without = read::all(&files, Passwords::Skipped);
        if without.1.len() < problems.len()
            && client.admin().has_password(ADMIN, "").await.is_err_and(|error| scope.does_without(&error))
        {
            (objects, problems) = without;
        }
    }
    let plan = match plan::all(&objects, scope, client).await {
        Ok(plan) => plan,
        Err(error) if problems.is_empty() => return Err(error),
        Err(_) => return Err(refused(problems)),
    };
    problems.extend(plan.problems);
    for change in plan.changes.iter().filter(|change| refuses_dangers && !change.dangers.is_empty()) {
        let dangers = change.dangers.join(", and ");
        let message = format!("{} {}: {dangers}; that needs --allow-destructive", change.kind, change.name);
        problems.push(Problem { place: change.place.clone(), message });
    }
    if problems.is_empty() { Ok((objects, plan.changes)) } else { Err(refused(problems)) }
}

fn lines(changes: &[Change]) -> String {
    changes.iter().map(Change::to_string).collect()
}
