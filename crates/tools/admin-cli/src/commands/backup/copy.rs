//! `highwater backup copy`: runs the rounds of a [`BucketCopy`]. With `--follow`, no failure of a round ends it.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use highwater_archive::Bucket;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{bytes, print_json, print_text, say};
use highwater_server::StorageUrl;
use highwater_types::time_text::parse_duration;
use serde_json::json;

use crate::standby::{BucketCopy, CopyError, Round};
/// Adds to the age of the copy. Each round lists the source's points.
const PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater backup copy --from s3://near/highwater --to s3://far/highwater --follow",
    "highwater backup copy --from s3://near/highwater --to file:///mnt/copy --keep 30d",
))]
pub struct CopyArgs {
    /// The cluster's storage.url, which is only read. Variables that start with `FROM_AWS_` give it its own keys
    #[arg(long, value_name = "URL")]
    from: String,
    /// The bucket of the second site
    #[arg(long, value_name = "URL")]
    to: String,
    /// Keep copying new points until the command is stopped
    #[arg(long)]
    follow: bool,
    /// How far back the copy keeps one point of each hour
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = parse_duration)]
    keep: Duration,
}

pub(super) async fn run(args: CopyArgs, format: OutputFormat) -> Result<(), CliError> {
    let source = open_bucket("--from", &args.from, "FROM_")?;
    let mut copy = BucketCopy::new(&source, open_bucket("--to", &args.to, "")?, args.keep);
    let mut last_failure = None;
    loop {
        match copy.round().await {
            Ok(round) if round.copied_bytes == 0 && args.follow && last_failure.is_none() => {}
            Ok(round) => {
                last_failure = None;
                print(&round, format)?;
            }
            Err(error) if !args.follow || matches!(error, CopyError::OwnBucket { .. }) => {
                return Err(CliError::NotCopied { reason: explained(&error) });
            }
            Err(error) => {
                let failure = Some(error.to_string());
                if std::mem::replace(&mut last_failure, failure.clone()) != failure {
                    say(&format!("warning: {}; trying again", explained(&error)));
                }
            }
        }
        if !args.follow {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A bucket's errors are worded for a node, which has only one set of keys.
fn explained(error: &CopyError) -> String {
    match error.to_string() {
        reason if reason.contains("AWS_") => {
            format!("{reason}; --from takes its own keys from the variables FROM_AWS_…")
        }
        reason => reason,
    }
}

/// The address is no argument of clap, whose error would repeat a password in it.
pub(crate) fn open_bucket(option: &str, url: &str, prefix: &str) -> Result<Arc<dyn Bucket>, CliError> {
    let opened = url.parse::<StorageUrl>().and_then(|url| url.open_with_variables(prefix));
    opened.map_err(|error| CliError::NotCopied { reason: error.worded(option, prefix) })
}

fn print(round: &Round, format: OutputFormat) -> Result<(), CliError> {
    if let Some(cluster) = round.claimed_by {
        say(&format!(
            "note: cluster {cluster} uses the second bucket, and may need old points, so none is deleted there; if it \
             is gone for good, and no restore needs it, delete its folder"
        ));
    }
    if format == OutputFormat::Json {
        let points = round.points.iter().map(|point| {
            json!({ "number": point.number.0, "taken_at_ms": point.at.0, "cluster_id": point.cluster.to_string() })
        });
        return print_json(
            &json!({ "points": points.collect::<Vec<_>>(), "copied_bytes": round.copied_bytes }),
        );
    }
    let points = round.points.iter().map(|point| {
        let owner =
            if round.points.len() > 1 { format!(" of cluster {}", point.cluster) } else { String::new() };
        format!("restore point {} of {}{owner}", point.number, point.at.date())
    });
    let (points, copied) = (points.collect::<Vec<_>>().join(", "), bytes(round.copied_bytes));
    print_text(&format!("the copy has {points}; copied {copied}\n"))
}
