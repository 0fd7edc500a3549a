//! `highwater debug bundle`: collects what a report of a fault needs into one file. It calls nothing that returns a
//! record, a password or a key.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Subcommand;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::join_all;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Screen, escaped, print_json, print_text, say};
use highwater_client::{Admin, Client, ClientError};
use highwater_types::NodeId;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::views::{ClusterStatus, configs_json, render_status};

/// A bundle is made when something hangs, so no part may hold up the others for long.
const PART_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Subcommand)]
pub enum DebugCommand {
    /// Collect the status, settings, metrics and recent problems of all nodes, without secrets or records
    #[command(after_help = examples!("highwater debug bundle", "highwater debug bundle --out incident.tar.gz"))]
    Bundle {
        /// The new file [default: highwater-debug-TIME.tar.gz]
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
}

#[derive(Default)]
struct Bundle {
    /// Paths with their texts.
    files: Vec<(String, String)>,
    /// The parts that could not be collected, each with the reason.
    missing: Vec<String>,
}

pub async fn run(command: DebugCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let (DebugCommand::Bundle { out }, now) = (command, SystemTime::now());
    let folder = format!(
        "highwater-debug-{}",
        humantime::format_rfc3339_seconds(now).to_string().replace(['-', ':'], "")
    );
    let path = out.unwrap_or_else(|| format!("{folder}.tar.gz").into());
    let bundle = collect(&client.admin()).await?;
    bundle.write(&path, &folder, now).map_err(|cause| CliError::BundleFile { path: path.clone(), cause })?;
    bundle.missing.iter().for_each(|missing| say(&format!("warning: the bundle lacks {}", escaped(missing))));
    match format {
        OutputFormat::Json => {
            print_json(&json!({ "file": path.display().to_string(), "missing": bundle.missing }))
        }
        OutputFormat::Table => print_text(&format!(
            "wrote {}; it has no secrets or records, but names of hosts, topics, groups and users\n",
            path.display()
        )),
    }
}

/// Fails only without the status, which names the nodes.
async fn collect(admin: &Admin) -> Result<Bundle, CliError> {
    let (mut bundle, status) = (Bundle::default(), ClusterStatus::from(admin.cluster_status().await?));
    bundle.add("status.txt", render_status(&status, &Screen::plain()));
    bundle.add_json("status.json", &status);
    let nodes = status.nodes.iter().map(|node| part(admin.node_diagnostics(NodeId(node.node_id))));
    let (settings, topics, nodes) =
        tokio::join!(part(admin.cluster_settings()), part(topics(admin)), join_all(nodes));
    if let Some(settings) = bundle.found("the cluster's settings", settings) {
        bundle.add_json("settings.json", &configs_json(&settings));
    }
    if let Some(topics) = bundle.found("the topics", topics) {
        bundle.add_json("topics.json", &topics);
    }
    for (id, diagnostics) in status.nodes.iter().map(|node| node.node_id).zip(nodes) {
        let Some(node) = bundle.found(&format!("node {id}"), diagnostics) else { continue };
        let settings: std::collections::BTreeMap<_, _> = node.settings.into_iter().collect();
        bundle.add_json(&format!("node-{id}/settings.json"), &settings);
        bundle.add(&format!("node-{id}/metrics.txt"), node.metrics);
        bundle.add(&format!("node-{id}/problems.log"), lines(&node.problems));
    }
    if !bundle.missing.is_empty() {
        bundle.add("missing.txt", lines(&bundle.missing));
    }
    Ok(bundle)
}

async fn part<T>(call: impl Future<Output = Result<T, ClientError>>) -> Result<T, String> {
    let answer = timeout(PART_TIMEOUT, call).await.map_err(|_| "no answer in time".to_owned())?;
    answer.map_err(|error| error.to_string())
}

/// Returns each topic's placement, and the settings that differ from the defaults.
async fn topics(admin: &Admin) -> Result<Vec<Value>, ClientError> {
    let names: Vec<String> = admin.list_topics("", true).await?.into_iter().map(|topic| topic.name).collect();
    let views = admin.describe_topics(&names).await?.into_iter().map(|mut topic| {
        topic.configs.retain(|config| config.source() == highwater_client::v1::ConfigSource::Topic);
        let partitions = topic.partitions.iter().map(|partition| {
            json!({ "leader_node_id": partition.leader_node_id, "replica_node_ids": partition.replica_node_ids })
        });
        json!({ "name": topic.name, "configs": configs_json(&topic.configs), "partitions": partitions.collect::<Vec<_>>() })
    });
    Ok(views.collect())
}

fn lines(lines: &[String]) -> String {
    lines.iter().map(|line| format!("{line}\n")).collect()
}

impl Bundle {
    fn add(&mut self, path: &str, text: String) {
        self.files.push((path.to_owned(), text));
    }

    fn add_json(&mut self, path: &str, value: &impl Serialize) {
        self.add(path, serde_json::to_string_pretty(value).expect("all keys are strings") + "\n");
    }

    fn found<T>(&mut self, what: &str, part: Result<T, String>) -> Option<T> {
        part.map_err(|reason| self.missing.push(format!("{what}: {reason}"))).ok()
    }

    /// Replaces no file, and leaves none behind after an error.
    fn write(&self, path: &Path, folder: &str, now: SystemTime) -> io::Result<()> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        for (name, text) in &self.files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs());
            archive.append_data(&mut header, format!("{folder}/{name}"), text.as_bytes())?;
        }
        let bytes = archive.into_inner()?.finish()?;
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        io::Write::write_all(&mut file, &bytes).inspect_err(|_| _ = fs::remove_file(path))
    }
}
