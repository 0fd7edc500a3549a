//! `highwater backup`: takes and lists restore points, and names one for the other commands.

pub(super) mod copy;
pub(super) mod restore;
mod verify;

use clap::{Args, Subcommand};
use highwater_cli::args::{OutputFormat, position};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Table, bytes, print_json, print_text, say};
use highwater_client::{Client, StartPosition, v1};
use highwater_types::TimestampMs;
use serde_json::{Value, json};

use crate::confirm::confirm;
use crate::wait::{PollResult, Wait, WaitArgs};

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Take a restore point now
    Create(CreateArgs),
    /// List the restore points in the bucket
    #[command(after_help = examples!(
        "highwater backup list",
        "highwater backup list --from shop                        # the points of another cluster",
    ))]
    List {
        /// Only those of the cluster with this name or id
        #[arg(long, value_name = "CLUSTER")]
        from: Option<String>,
    },
    /// Download all objects of a restore point, and check each byte
    Verify(verify::VerifyArgs),
    /// Restore a backup into this cluster, which must be empty
    Restore(restore::ClusterArgs),
    /// Copy the newest restore point to the bucket of a second site. Needs no running cluster
    Copy(Box<copy::CopyArgs>),
    /// Delete the backups that another cluster, started from a copy of these disks, has written to the same folder
    #[command(after_help = examples!("highwater backup take-over"))]
    TakeOver {
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater cluster set backup.enable=true                 # a restore point every five minutes",
    "highwater backup create                                  # one more, before a risky change",
))]
pub struct CreateArgs {
    /// Upload all records that the nodes have again, after objects or the whole bucket were lost
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Debug, Args)]
struct PointArgs {
    /// Use the last restore point up to this time, such as 2026-01-31T12:00:00Z or -2h [default: the newest]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_time)]
    at: Option<TimestampMs>,
    /// Use the restore point with this number. If several have it, add its time with --at
    #[arg(long, value_name = "N")]
    point: Option<u64>,
    /// Name or id of the cluster that took the point, if several use the bucket
    #[arg(long, value_name = "CLUSTER")]
    from: Option<String>,
}

impl PointArgs {
    fn choice(self) -> v1::RestorePointChoice {
        v1::RestorePointChoice {
            cluster_id: self.from.unwrap_or_default(),
            number: self.point,
            until_ms: self.at.map(|at| at.0),
            ..Default::default()
        }
    }
}

pub async fn run(command: BackupCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    match command {
        BackupCommand::Create(args) => create(args, client, format).await,
        BackupCommand::List { from } => list(from.unwrap_or_default(), client, format).await,
        BackupCommand::Verify(args) => verify::run(args, client, format).await,
        BackupCommand::Restore(args) => restore::cluster(args, client, format).await,
        BackupCommand::Copy(args) => copy::run(*args, format).await,
        BackupCommand::TakeOver { yes } => {
            confirm(
                "This deletes the restore points and cold records of all other copies of this cluster.",
                yes,
            )?;
            take_over(client, format).await
        }
    }
}

async fn create(args: CreateArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let hint = "the cluster goes on with it; `highwater cluster status` shows the newest point".to_owned();
    let wait = Wait::new(&args.wait, "the restore point is not complete".to_owned(), hint);
    let mut request = v1::CreateRestorePointRequest { since_ms: None, is_full: args.full, takes_over: false };
    let poll = async || {
        let answer = client.admin().create_restore_point(&request).await?;
        request.since_ms = Some(answer.since_ms);
        let status = answer.status.unwrap_or_default();
        if answer.point.is_some() || !args.wait.is_wanted() {
            return Ok(PollResult::Done((answer.point, status.stale_partitions)));
        }
        Ok(match (status.problems.into_iter().next(), status.backlog_bytes) {
            (Some(problem), _) => PollResult::Pending(problem),
            (None, 0) => PollResult::Pending("uploading the newest records".to_owned()),
            (None, backlog) => PollResult::Pending(format!("{} left to upload", bytes(backlog))),
        })
    };
    let (point, stale_partitions) = wait.until(poll).await?;
    warn_of_stale(stale_partitions.into());
    match (format, point) {
        (OutputFormat::Json, point) => print_json(
            &json!({ "point": point.as_ref().map(point_json), "stale_partitions": stale_partitions }),
        ),
        (OutputFormat::Table, Some(point)) => print_text(&format!("took {}\n", named(&point))),
        (OutputFormat::Table, None) => print_text("started a restore point\n"),
    }
}

async fn take_over(client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let request = v1::CreateRestorePointRequest { takes_over: true, ..Default::default() };
    client.admin().create_restore_point(&request).await?;
    match format {
        OutputFormat::Json => print_json(&json!({})),
        OutputFormat::Table => print_text("the folder in the bucket belongs to this cluster alone\n"),
    }
}

async fn list(cluster_id: String, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let points = client.admin().list_restore_points(&v1::ListRestorePointsRequest { cluster_id }).await?.points;
    if format == OutputFormat::Json {
        return print_json(&points.iter().map(point_json).collect::<Vec<_>>());
    }
    if points.is_empty() {
        say("there is no restore point; `highwater cluster status` shows whether backup is on");
        return Ok(());
    }
    let mut table = Table::new(&["POINT", "TAKEN", "CLUSTER", "NAME"]);
    for point in points {
        table.row(vec![
            point.number.to_string(),
            TimestampMs(point.taken_at_ms).date().to_string(),
            point.cluster_id,
            point.cluster_name,
        ]);
    }
    print_text(&table.render())
}

fn parse_time(text: &str) -> Result<TimestampMs, String> {
    const EXPECTED: &str =
        "expected a time (2026-01-31T12:00:00Z, or milliseconds since 1970), or how long ago (-2h)";
    match position::parse(text, EXPECTED)? {
        // `backup list` shows whole seconds, so such a time includes all points of that second.
        StartPosition::Time(time) if time.0 % 1000 == 0 && text.contains(':') => Ok(TimestampMs(time.0 + 999)),
        StartPosition::Time(time) => Ok(time),
        _ => Err(EXPECTED.to_owned()),
    }
}

/// Chooses the same point again, even if there is a newer one by then.
fn exactly(point: &v1::RestorePoint) -> v1::RestorePointChoice {
    v1::RestorePointChoice {
        cluster_id: point.cluster_id.clone(),
        number: Some(point.number),
        until_ms: Some(point.taken_at_ms),
        ..Default::default()
    }
}

fn named(point: &v1::RestorePoint) -> String {
    format!("restore point {} of {}", point.number, TimestampMs(point.taken_at_ms).date())
}

fn point_json(point: &v1::RestorePoint) -> Value {
    json!({
        "number": point.number,
        "taken_at_ms": point.taken_at_ms,
        "cluster_id": point.cluster_id,
        "cluster_name": point.cluster_name,
    })
}

fn warn_of_stale(partitions: u64) {
    if partitions > 0 {
        say(&format!(
            "warning: {partitions} of the partitions did not answer for this point, so it has an older state of them, or none"
        ));
    }
}
