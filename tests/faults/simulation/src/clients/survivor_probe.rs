//! Recovers a tiered partition from a replica that has missed an erasure, which has replaced the partition's objects
//! (B10). The other keys' records must stay readable, also after the sweep has passed the recovery.

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::{Client, ProducerConfig, ProducerRecord, v1};
use tokio::time::{sleep, timeout};

use super::administrator::Failure;
use super::{Shared, backups, operator};
use crate::console::Order;

/// The last two of them lose their disks, and a majority of the metadata is left.
pub(crate) const NODES: u64 = 5;
const TOPIC: &str = "events";
const RECORDS: usize = 100;
const KEYS: usize = 10;
const SURVIVOR: u64 = 3;
const LOST: [u64; 2] = [4, 5];
const AWAY_MS: u64 = 30_000;
/// Long enough for records to leave the nodes, or for several restore points to expire.
const SETTLE: Duration = Duration::from_secs(20);
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn run(shared: Arc<Shared>) {
    if let Err(what) = check(&shared, &shared.client("survivor")).await {
        shared.add(Violation::Lost, format!("a recovered partition: {what}"));
    }
    shared.progress.lock().is_load_over = true;
}

async fn check(shared: &Shared, client: &Client) -> Result<(), String> {
    let admin = client.admin();
    let order = |order| shared.console.orders.lock().push_back(order);
    operator::change_settings(client, &[("balance.enable", "false")]).await;
    step("creating the topic", async || create(client).await).await?;
    step("placing the replicas", async || place(client).await).await?;
    step("writing", async || write(client).await).await?;
    sleep(SETTLE).await;

    order(Order::Stop { index: index_of(SURVIVOR), for_ms: AWAY_MS });
    sleep(Duration::from_secs(1)).await;
    step("erasing", async || Ok(client.keyed_topic(TOPIC).await?.erase("key 0").await.map(drop)?)).await?;
    // The replaced object is deleted before the loss in some seeds, and afterwards in others.
    sleep(Duration::from_millis(shared.chance("survivor").below(AWAY_MS / 2))).await;
    for node in LOST {
        order(Order::LoseDisk { index: index_of(node), for_ms: AWAY_MS });
    }
    sleep(Duration::from_millis(AWAY_MS)).await;
    let recover = async || {
        for node_id in LOST {
            // The cluster refuses once the node has joined.
            let _ = admin.replace_node(v1::ReplaceNodeRequest { node_id, incarnation: String::new() }).await;
        }
        let request = v1::RecoverPartitionRequest { topic: TOPIC.to_owned(), ..Default::default() };
        let accepted_end_offset = Some(admin.recover_partition(request.clone()).await?.end_offset);
        admin.recover_partition(v1::RecoverPartitionRequest { accepted_end_offset, ..request }).await?;
        Ok(())
    };
    step("recovering", recover).await?;
    for _ in 0..2 {
        step("reading", async || read(client).await).await?;
        sleep(SETTLE).await;
    }
    Ok(())
}

fn index_of(node: u64) -> usize {
    usize::try_from(node - 1).expect("a small id")
}

/// Repeats an attempt until it succeeds.
async fn step(what: &str, attempt: impl AsyncFn() -> Result<(), Failure>) -> Result<(), String> {
    let mut reason = "no answer".to_owned();
    let attempts = async {
        while let Err(error) = attempt().await {
            reason = error.to_string();
            sleep(Duration::from_secs(1)).await;
        }
    };
    let outcome = timeout(STEP_TIMEOUT, attempts).await;
    outcome.map_err(|_| format!("{what} took longer than {STEP_TIMEOUT:?}: {reason}"))
}

async fn create(client: &Client) -> Result<(), Failure> {
    let configs = [
        ("keyed", "true"),
        ("remote.storage.enable", "true"),
        ("local.retention.ms", "1000"),
        ("segment.ms", "2000"),
    ];
    let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let request =
        v1::CreateTopicRequest { name: TOPIC.to_owned(), partitions: 1, configs, ..Default::default() };
    client.admin().create_topic(request).await?;
    Ok(())
}

/// Leaves only this topic on the disks that will be lost.
async fn place(client: &Client) -> Result<(), Failure> {
    let admin = client.admin();
    let assign = |topic: &str, partition, replica_node_ids| v1::PartitionAssignment {
        topic: topic.to_owned(),
        partition,
        replica_node_ids,
        ..Default::default()
    };
    let others = (0..NODES as u32)
        .map(|partition| assign(super::progress_probe::TOPIC, partition, vec![1, 2, SURVIVOR]));
    let partitions = others.chain([assign(TOPIC, 0, vec![LOST[0], LOST[1], SURVIVOR])]).collect();
    let goal = v1::plan_reassignment_request::Goal::Assignment(v1::AssignmentGoal { partitions });
    let plan = admin.plan_reassignment(goal).await?.plan;
    admin.apply_reassignment(v1::ApplyReassignmentRequest { plan, validate_only: false }).await?;
    while !admin.list_reassignments().await?.reassignments.is_empty() {
        sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

async fn write(client: &Client) -> Result<(), Failure> {
    let producer = client.producer(ProducerConfig::default())?;
    for number in 0..RECORDS {
        producer
            .send(TOPIC, ProducerRecord::key_value(format!("key {}", number % KEYS), number.to_string()))
            .await?;
    }
    Ok(producer.flush().await?)
}

async fn read(client: &Client) -> Result<(), Failure> {
    let (records, _) = backups::read(client, TOPIC).await?;
    let kept = records.values().filter(|record| record.key.as_deref() != Some(b"key 0")).count();
    if kept == RECORDS - RECORDS / KEYS { Ok(()) } else { Err(format!("{kept} records are readable").into()) }
}
