//! `highwater backup restore` and `topic restore`. The cluster does the work, so either may be interrupted.

use clap::Args;
use highwater_cli::args::{OutputFormat, config};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{bytes, counted, escaped, print_json, print_text, say};
use highwater_client::{Client, v1};
use highwater_types::wording::STILL_LISTING;
use serde_json::json;

use super::{PointArgs, exactly, named, point_json, warn_of_stale};
use crate::confirm::confirm;
use crate::views::cluster_label;
use crate::wait::{PollResult, Wait, WaitArgs};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater backup restore                                 # on new nodes with the old storage.url",
    "highwater backup restore --from shop                     # if several clusters use the bucket",
    "highwater backup restore --at -2h --yes",
))]
pub struct ClusterArgs {
    #[command(flatten)]
    choice: PointArgs,
    /// Restore the point even if the bucket lacks some of its objects. Readers then stop at the missing records
    #[arg(long)]
    allow_incomplete: bool,
    /// Restore the point even if keys were erased after it. Their records then return
    #[arg(long)]
    allow_erased_keys: bool,
    /// Also restore the users, passwords, rights and certificates that were withdrawn after the point
    #[arg(long)]
    old_access: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater topic restore orders                           # after it was deleted",
    "highwater topic restore orders --at -2h --as orders-before --config retention.ms=-1",
))]
pub struct TopicArgs {
    /// Name that the topic had
    name: String,
    /// Bring the topic back under this name
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    #[command(flatten)]
    choice: PointArgs,
    /// Restore the point even if the bucket lacks some of its objects. Readers then stop at the missing records
    #[arg(long)]
    allow_incomplete: bool,
    /// Restore the point even if keys were erased after it. Their records then return
    #[arg(long)]
    allow_erased_keys: bool,
    /// Replace a saved config, such as retention.ms=-1 for records that have expired since; may be repeated
    #[arg(long = "config", value_name = "NAME=VALUE", value_parser = config::parse)]
    configs: Vec<(String, String)>,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(super) async fn cluster(args: ClusterArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let call = async |request: v1::RestoreClusterRequest| {
        Ok::<_, CliError>(client.admin().restore_cluster(&request).await?.restore.unwrap_or_default())
    };
    let allowed = |choice| {
        Some(v1::RestorePointChoice {
            allow_incomplete: args.allow_incomplete,
            allow_erased_keys: args.allow_erased_keys,
            old_access: args.old_access,
            ..choice
        })
    };
    let check = v1::RestoreClusterRequest { choice: allowed(args.choice.choice()), validate_only: true };
    let hint = "nothing has been restored".to_owned();
    let wait = Wait::new(&args.wait, "the restore point is not checked".to_owned(), hint);
    let plan = wait.until(async || polled(call(check.clone()).await, |_| 0)).await?;
    warn_of_gaps(&plan);
    let point = plan.point.unwrap_or_default();
    let what = format!(
        "{}, {} and {}",
        counted(plan.topics, "topic"),
        counted(plan.queues, "queue"),
        counted(plan.users, "user")
    );
    let has_begun = plan.metadata_version.is_some();
    if !has_begun {
        let source = format!(
            "{}, taken by cluster {}",
            named(&point),
            cluster_label(&point.cluster_name, &point.cluster_id)
        );
        confirm(
            &format!(
                "This fills the cluster from {source}: {what}, with {} of records.",
                bytes(plan.size_bytes)
            ),
            args.yes,
        )?;
    }
    let request = v1::RestoreClusterRequest { choice: allowed(exactly(&point)), validate_only: false };
    let restore = finish(&args.wait, async || call(request.clone()).await).await?;
    print(&what, restore, format)
}

pub(crate) async fn topic(args: TopicArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let new_name = args.new_name.unwrap_or_else(|| args.name.clone());
    let allowed = |choice| v1::RestorePointChoice {
        allow_incomplete: args.allow_incomplete,
        allow_erased_keys: args.allow_erased_keys,
        ..choice
    };
    let choice = Some(allowed(args.choice.choice()));
    let configs = args.configs.into_iter().collect();
    let mut request = v1::RestoreTopicRequest { topic: args.name, choice, new_name, configs };
    let call = async || {
        let restore = client.admin().restore_topic(&request).await?.restore.unwrap_or_default();
        request.choice = restore.point.as_ref().map(exactly).map(allowed);
        Ok(restore)
    };
    let restore = finish(&args.wait, call).await?;
    warn_of_gaps(&restore);
    print(&format!("topic {}", escaped(&request.new_name)), restore, format)
}

fn warn_of_gaps(restore: &v1::Restore) {
    warn_of_stale(restore.stale_partitions);
    if restore.has_withdrawn_access {
        say(
            "note: users, passwords and rights that were withdrawn after this point stay withdrawn; --old-access restores them",
        );
    }
    if !restore.is_consistent {
        say(
            "warning: this point is not a consistent cut, so transactions may be torn: one that was committed \
             meanwhile may be in only some of its partitions, or lack its offsets",
        );
    }
    if let Some(point) = &restore.last_consistent_point {
        say(&format!(
            "the newest consistent one before it is {}: choose it with --point {} --at {}",
            named(point),
            point.number,
            point.taken_at_ms
        ));
    }
}

/// Repeats the call until all partitions have a leader.
async fn finish(
    args: &WaitArgs,
    mut call: impl AsyncFnMut() -> Result<v1::Restore, CliError>,
) -> Result<v1::Restore, CliError> {
    let hint = "the cluster goes on with it; `highwater cluster status` shows what it waits for".to_owned();
    let poll =
        async || polled(call().await, |restore| if args.is_wanted() { restore.pending_partitions } else { 0 });
    Wait::new(args, "the restore is not complete".to_owned(), hint).until(poll).await
}

/// Listing a large bucket takes longer than a wait tolerates an outage, so it counts as progress.
fn polled(
    answer: Result<v1::Restore, CliError>,
    pending_partitions: impl Fn(&v1::Restore) -> u64,
) -> Result<PollResult<v1::Restore>, CliError> {
    match answer {
        Err(error) if error.to_string().contains(STILL_LISTING) => {
            Ok(PollResult::Pending(STILL_LISTING.to_owned()))
        }
        Err(error) => Err(error),
        Ok(restore) => Ok(match pending_partitions(&restore) {
            0 => PollResult::Done(restore),
            pending => PollResult::Pending(format!("starting {}", counted(pending, "partition"))),
        }),
    }
}

fn print(what: &str, restore: v1::Restore, format: OutputFormat) -> Result<(), CliError> {
    let point = restore.point.unwrap_or_default();
    match format {
        OutputFormat::Json => print_json(&json!({
            "point": point_json(&point),
            "topics": restore.topics,
            "queues": restore.queues,
            "users": restore.users,
            "size_bytes": restore.size_bytes,
            "stale_partitions": restore.stale_partitions,
            "is_consistent": restore.is_consistent,
            "last_consistent_point": restore.last_consistent_point.as_ref().map(point_json),
            "pending_partitions": restore.pending_partitions,
        })),
        OutputFormat::Table => {
            let done = if restore.pending_partitions == 0 { "restored" } else { "started to restore" };
            print_text(&format!("{done} {what} from {}\n", named(&point)))
        }
    }
}
