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
mod problems;
mod read;

use std::path::PathBuf;

use clap::Args;
use highwater_access::ADMIN;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, escaped, print_json, print_text, say};
use highwater_client::Client;
use serde::{Serialize, Serializer};

pub use self::at_start::ApplyAtStart;
use self::current::Current;
use self::files::Files;
use self::objects::Objects;
use self::plan::{Plan, Scope};
use self::problems::Problems;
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

/// The output as JSON.
#[derive(Serialize)]
struct Report<'a> {
    #[serde(serialize_with = "serialize_changes")]
    changes: &'a Plan<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unlisted: Option<&'a [String]>,
}

fn serialize_changes<S: Serializer>(plan: &Plan<'_>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(plan.changes())
}

pub async fn apply(args: &ApplyArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let (objects, mut problems) = read(&args.files, Scope::Everything, client).await;
    let plan = plan(&objects, Scope::Everything, client, &mut problems).await?;
    for change in plan.changes().filter(|change| !args.allow_destructive && !change.dangers.is_empty()) {
        let dangers = change.dangers.join(", and ");
        let message = format!("{} {}: {dangers}; that needs --allow-destructive", change.kind, change.name);
        problems.add(&change.place, message);
    }
    problems.refuse()?;
    execute::run(&plan, client).await?;
    match format {
        OutputFormat::Json => print_json(&Report { changes: &plan, unlisted: None }),
        OutputFormat::Table => match print_changes(&plan)? {
            0 => print_text("nothing to change\n"),
            count => print_text(&format!("applied {}\n", counted(count, "change"))),
        },
    }
}

pub async fn diff(args: &DiffArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let (objects, mut problems) = read(&args.files, Scope::Preview, client).await;
    let plan = plan(&objects, Scope::Preview, client, &mut problems).await?;
    problems.refuse()?;
    let unlisted = if args.unlisted { Current::of_all(client).await?.unlisted(&objects) } else { Vec::new() };
    match format {
        OutputFormat::Json => {
            print_json(&Report { changes: &plan, unlisted: args.unlisted.then_some(&unlisted) })?
        }
        OutputFormat::Table => {
            print_changes(&plan)?;
            print_text(&unlisted.iter().map(|object| format!("? {}\n", escaped(object))).collect::<String>())?;
        }
    }
    match plan.changes().count() {
        0 => Ok(()),
        objects => Err(CliError::Differs { objects }),
    }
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

async fn read(files: &FileArgs, scope: Scope, client: &Client) -> (Objects, Problems) {
    let files = Files::find(&files.paths, files.recursive);
    for directory in &files.left_out {
        let directory = directory.display().to_string();
        say(&format!("warning: the files in {} are left out; --recursive reads them", escaped(&directory)));
    }
    let (objects, problems) = read::all(&files, Passwords::Read);
    // A pipeline that may not compare passwords is usually not given them either.
    if scope == Scope::Preview
        && problems.count() > 0
        && client.admin().has_password(ADMIN, "").await.is_err_and(|error| scope.does_without(&error))
    {
        drop(objects);
        return read::all(&files, Passwords::Skipped);
    }
    (objects, problems)
}

/// Adds the problems that only the cluster shows to those of the files.
async fn plan<'a>(
    objects: &'a Objects,
    scope: Scope,
    client: &Client,
    problems: &mut Problems,
) -> Result<Plan<'a>, CliError> {
    let has_own_problems = problems.count() > 0;
    let planned = match plan::other_clusters(objects, &client.admin()).await {
        Ok(others) => {
            if !others.is_empty() {
                problems.extend(others);
                problems.refuse()?;
            }
            Plan::of(objects, scope, client, problems).await
        }
        Err(error) => Err(error),
    };
    // The files can be mended while the cluster does not answer.
    if planned.is_err() && has_own_problems {
        problems.refuse()?;
    }
    Ok(planned?)
}

/// Returns how many there are.
fn print_changes(plan: &Plan<'_>) -> Result<u64, CliError> {
    let mut count = 0;
    for change in plan.changes() {
        print_text(&change.to_string())?;
        count += 1;
    }
    Ok(count)
}
