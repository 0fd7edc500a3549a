//! `highwater tour`: demonstrates the cluster's guarantees. The tour runs three nodes in a temporary directory,
//! kills a leader while producing records, then reads everything back and compares it with the acknowledged
//! records.
//!
//! The tour never leaves processes behind. It leaves its directory behind only if it is killed.

mod producers;
mod read_back;
mod record;
mod summary;

use std::time::Duration;

use highwater_checker::History;
use highwater_cli::error::CliError;
use highwater_cli::output::print_text;
use highwater_client::{Client, ClientConfig, v1};
use highwater_system::os::ProcessSignal;
use tokio::time::{Instant, sleep, timeout};

use super::dev::{Layout, LocalCluster, send_signal};
use super::run_node::{StopOn, StopSignals};
use producers::Producers;
use summary::Summary;

/// Number of nodes, and also the replication factor.
const NODES: u8 = 3;
const TOPIC: &str = "tour";
const PARTITIONS: u32 = 3;
/// How long to produce before the leader is killed.
const BEFORE_KILL: Duration = Duration::from_secs(3);
/// How long to keep producing once every partition accepts records again.
const AFTER_KILL: Duration = Duration::from_secs(3);
/// Timeout for each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// Poll interval while waiting for all nodes to join the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs the tour. Returns an error if the cluster broke one of its guarantees.
pub(crate) async fn run() -> Result<(), CliError> {
    let mut signals = StopSignals::new(StopOn::Signal).map_err(CliError::Start)?;
    let folder =
        tempfile::Builder::new().prefix("highwater-tour-").tempdir().map_err(CliError::NoTemporaryDirectory)?;
    let mut cluster = LocalCluster::lock(Layout::open(folder.path().to_path_buf(), NODES, Some(0))?)?;
    let outcome = tokio::select! {
        outcome = tour(&mut cluster) => outcome,
        () = signals.received() => Err(CliError::TourStopped),
    };
    cluster.kill();
    outcome
}

async fn tour(cluster: &mut LocalCluster) -> Result<(), CliError> {
    let started = Instant::now();
    within("starting the nodes", cluster.start_all()).await?;
    let layout = cluster.layout().clone();
    let client = client(&layout)?;
    within("creating a topic", create_topic(&client)).await?;
    print_text(&format!(
        "{NODES} nodes are running, each in its own process; topic {TOPIC:?} has {PARTITIONS} partitions of \
         {NODES} replicas ({:.1} s)\nproducing\n",
        started.elapsed().as_secs_f64()
    ))?;

    let mut producers = Producers::start(&client, TOPIC, PARTITIONS)?;
    within("the first acknowledgements", producers.acknowledged_since(Instant::now())).await?;
    sleep(BEFORE_KILL).await;
    let leaders = within("finding the leaders", leaders(&client)).await?;
    let victim = leaders.first().copied().flatten().unwrap_or(1);
    let led = (0..PARTITIONS).zip(&leaders).filter(|(_, leader)| **leader == Some(victim));
    let led: Vec<u32> = led.map(|(partition, _)| partition).collect();
    let pid = send_signal(&layout, victim, ProcessSignal::Kill)?;
    let killed = Instant::now();
    print_text(&format!(
        "kill -9 of node {victim} (process {pid}), which led {} of {PARTITIONS} partitions; producing \
         continues\n",
        led.len()
    ))?;
    within("the first acknowledgement after the kill", producers.acknowledged_since(killed)).await?;
    sleep(AFTER_KILL).await;
    let produced = within("the last acknowledgements", producers.stop()).await?;

    print_text("reading everything back\n")?;
    let mut history = History::default();
    produced.iter().for_each(|partition| partition.report_to(&mut history));
    let read = within("reading back", read_back::read_back(&client, TOPIC, PARTITIONS, &mut history)).await?;
    history.finish();
    let summary = Summary::new(&produced, read, history.report().clone(), killed, &led);
    print_text(&summary.text(started.elapsed()))?;
    if summary.is_promise_kept() { Ok(()) } else { Err(CliError::PromiseBroken) }
}

/// Returns a client configured with the addresses of all nodes.
fn client(layout: &Layout) -> Result<Client, CliError> {
    let mut config = ClientConfig::new(layout.servers());
    config.request_timeout = STEP_TIMEOUT;
    Ok(Client::with_config(config)?)
}

/// Returns the leader of each partition.
async fn leaders(client: &Client) -> Result<Vec<Option<u8>>, CliError> {
    let described = client.admin().describe_topic(TOPIC, false).await?;
    let leader = |partition: &v1::PartitionDescription| u8::try_from(partition.leader_node_id?).ok();
    Ok(described.partitions.iter().map(leader).collect())
}

/// Waits until all nodes have joined the cluster, then creates the topic.
async fn create_topic(client: &Client) -> Result<(), CliError> {
    let admin = client.admin();
    while admin.describe_cluster().await?.nodes.len() < usize::from(NODES) {
        sleep(POLL_INTERVAL).await;
    }
    let request = v1::CreateTopicRequest {
        name: TOPIC.to_owned(),
        partitions: PARTITIONS,
        replication_factor: u32::from(NODES),
        ..v1::CreateTopicRequest::default()
    };
    admin.create_topic(request).await?;
    Ok(())
}

/// Runs one step of the tour. Returns an error if the step times out.
async fn within<T>(
    doing: &'static str,
    step: impl Future<Output = Result<T, CliError>>,
) -> Result<T, CliError> {
    let stuck = CliError::TourStuck { doing, seconds: STEP_TIMEOUT.as_secs() };
    timeout(STEP_TIMEOUT, step).await.unwrap_or(Err(stuck))
}
