//! `highwater group lag`: shows the lag of groups, once or continuously.

use std::io::{self, IsTerminal as _};
use std::time::{Duration, SystemTime};

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Screen, print_json, print_text, say};
use highwater_client::{Client, ClientError};
use highwater_types::time_text::parse_duration;
use highwater_types::{Clock as _, ErrorCode, SystemClock};
use serde::Serialize;
use tokio::time::{MissedTickBehavior, interval};

use super::lag_limits::LagLimits;
use super::time_lag::describe_with_time_lag;
use super::{check_complete, say_no_groups};
use crate::views::{GroupPartitionView, GroupStateView, GroupView, LagView, lag_table};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater group lag --watch                              # all groups, updated every 2 seconds",
    "highwater group lag billing                              # one group with its partitions",
    "highwater group lag billing --max-time 5m                # a check for monitoring",
))]
pub struct LagArgs {
    /// Show only this group, with its partitions [default: show all groups]
    group: Option<String>,
    /// Keep updating the output until Ctrl-C. On a terminal, the output is updated in place. Otherwise, each
    /// update prints a new table, or one line per group with --output json
    #[arg(long)]
    watch: bool,
    /// Time between updates, at least 100ms
    #[arg(long, requires = "watch", default_value = "2s", value_name = "DURATION", value_parser = parse_interval)]
    interval: Duration,
    #[command(flatten)]
    limits: LagLimits,
}

#[derive(Debug, Serialize)]
struct GroupLag<'a> {
    at_ms: i64,
    group: &'a str,
    state: GroupStateView,
    members: usize,
    #[serde(flatten)]
    lag: LagView,
    partitions: &'a [GroupPartitionView],
}

struct FetchedGroups {
    groups: Vec<GroupView>,
    /// Errors from coordinators that could not be queried. Their groups are missing from `groups`.
    errors: Vec<ClientError>,
}

pub(super) async fn run(args: LagArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let one = args.group.as_deref();
    if args.watch {
        return watch(one, args.interval, client, format).await;
    }
    let fetched = fetch(one, client).await?;
    match format {
        OutputFormat::Json => {
            let lags = json_of(&fetched.groups);
            match (one, lags.as_slice()) {
                (Some(_), [lag]) => print_json(lag)?,
                (_, lags) => print_json(&lags)?,
            }
        }
        OutputFormat::Table if fetched.groups.is_empty() && !fetched.errors.is_empty() => {}
        OutputFormat::Table if fetched.groups.is_empty() => say_no_groups(""),
        OutputFormat::Table => print_text(&text_of(one, &fetched.groups, &Screen::stdout()))?,
    }
    check_complete(fetched.errors)?;
    args.limits.check(&fetched.groups)
}

async fn fetch(one: Option<&str>, client: &Client) -> Result<FetchedGroups, CliError> {
    if let Some(group) = one {
        return Ok(FetchedGroups {
            groups: vec![describe_with_time_lag(group, client).await?],
            errors: Vec::new(),
        });
    }
    let list = client.admin().list_groups("").await?;
    let mut groups = Vec::with_capacity(list.groups.len());
    for listed in list.groups {
        match describe_with_time_lag(&listed.group, client).await {
            Ok(group) => groups.push(group),
            // The group was deleted after it was listed.
            Err(CliError::Client(error)) if error.code() == Some(ErrorCode::UnknownGroup) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(FetchedGroups { groups, errors: list.errors })
}

async fn watch(
    one: Option<&str>,
    every: Duration,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let in_place = format == OutputFormat::Table && io::stdout().is_terminal();
    loop {
        ticks.tick().await;
        let (text, notices) = match fetch(one, client).await {
            Ok(fetched) => {
                let missing =
                    fetched.errors.iter().map(|error| format!("the list of groups may be incomplete: {error}"));
                (render_update(one, &fetched.groups, format).map_err(io::Error::from)?, missing.collect())
            }
            // The next update may succeed.
            Err(error) if error.is_retriable() => (String::new(), vec![error.to_string()]),
            Err(error) => return Err(error),
        };
        print_update(text, &notices, in_place)?;
    }
}

/// Renders one update of `--watch`.
fn render_update(
    one: Option<&str>,
    groups: &[GroupView],
    format: OutputFormat,
) -> Result<String, serde_json::Error> {
    if format == OutputFormat::Json {
        let mut lines = Vec::new();
        for lag in json_of(groups) {
            highwater_cli::output::write_json(&mut lines, &lag).map_err(serde_json::Error::io)?;
            lines.push(b'\n');
        }
        return Ok(String::from_utf8(lines).expect("JSON is UTF-8"));
    }
    let time = humantime::format_rfc3339_seconds(SystemTime::now());
    Ok(format!("{time}\n{}\n", text_of(one, groups, &Screen::stdout())))
}

/// Prints an update and its notices. If the display is updated in place, the notices become part of the text.
/// Otherwise, the next update would overwrite them.
fn print_update(mut text: String, notices: &[String], in_place: bool) -> Result<(), CliError> {
    if in_place {
        let screen = Screen::stdout();
        text.extend(notices.iter().map(|notice| screen.wrap(notice, 0)));
        return print_text(&screen.in_place(&text));
    }
    notices.iter().for_each(|notice| say(notice));
    print_text(&text)
}

fn text_of(one: Option<&str>, groups: &[GroupView], screen: &Screen) -> String {
    match (one, groups) {
        (Some(_), [group]) => group.render_lag(screen),
        (_, []) => "no groups\n".to_owned(),
        (_, groups) => lag_table(groups).render_on(screen),
    }
}

fn json_of(groups: &[GroupView]) -> Vec<GroupLag<'_>> {
    let at_ms = SystemClock.now().0;
    let lags = groups.iter().map(|group| GroupLag {
        at_ms,
        group: &group.group,
        state: group.state,
        members: group.members.len(),
        lag: group.lag,
        partitions: &group.partitions,
    });
    lags.collect()
}

/// Parses an interval. Rejects short intervals, because frequent updates put load on every leader.
fn parse_interval(text: &str) -> Result<Duration, String> {
    const INTERVAL_MIN: Duration = Duration::from_millis(100);
    let interval = parse_duration(text).map_err(|error| error.to_string())?;
    if interval < INTERVAL_MIN { Err("at least 100ms".to_owned()) } else { Ok(interval) }
}
