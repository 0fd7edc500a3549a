//! Repeatedly kills a node under load, or cuts its power.

use std::path::Path;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::TestError;
use crate::loop_disk::LoopDisk;
use crate::node::Node;
use crate::producers::{Ledger, Producers};
use crate::read_back::verify;
use crate::topics::{self, DURABLE, RELAXED};

const PRODUCERS: u32 = 4;
/// Maximum number of records sent to `durability=memory` topics per acknowledged record in the other topics.
/// Producers for `durability=memory` topics do not wait for syncs, and would fill the disk without this limit.
const RELAXED_PER_DURABLE: u64 = 4;

/// Results of a run.
#[derive(Debug, Default, Clone, Copy)]
pub struct Summary {
    /// Number of kills or power cuts.
    pub crashes: u32,
    /// Number of acknowledged records.
    pub acknowledged: u64,
    /// Number of records read back at the end.
    pub read: u64,
}

/// Kills the node with `kill -9` at random points under load. After each restart, every topic must contain
/// each acknowledged record exactly once, in order and unchanged. `highwater inspect` must find no problems
/// in the data of the killed node.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn killed_under_load(directory: &Path, kills: u32, seed: u64) -> Result<Summary, TestError> {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut node = Node::new(directory.join("node"))?;
    let mut client = node.start().await?;
    topics::create_all(&client).await?;
    let producers = Producers::start(&node.address(), &topics::ALL, 0..PRODUCERS, seed)?;
    for _ in 0..kills {
        producers.wait_for(random.random_range(1..400)).await?;
        node.kill()?;
        node.inspect()?;
        client = node.start().await?;
        verify(&client, &topics::ALL, || producers.ledger(), seed).await?;
    }
    let (ledger, sent) = producers.finish().await?;
    let acknowledged = ledger.acknowledged.len() as u64;
    let read = verify(&client, &topics::ALL, || ledger.clone(), seed).await?;
    if sent != acknowledged || read != sent {
        return Err(TestError::Broken(format!("{sent} sent, {acknowledged} acknowledged, {read} read")));
    }
    let status = node.stop().await?;
    if !status.success() {
        return Err(TestError::Broken(format!("the node ended with {status}:\n{}", node.log_tail())));
    }
    node.inspect()?;
    Ok(Summary { crashes: kills, acknowledged, read })
}

/// Cuts power to the node's file system under load. Afterwards, topics with `durability=fsync` must still
/// contain every acknowledged record. Topics with `durability=memory` may lose their newest records, but
/// nothing else.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn power_cut_under_load(
    disk: &LoopDisk,
    log: &Path,
    cuts: u32,
    seed: u64,
) -> Result<Summary, TestError> {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut summary = Summary { crashes: cuts, ..Summary::default() };
    let mut node = Node::new(disk.mounted_at().join("node"))?;
    node.set_log(log.to_owned());
    let client = node.start().await?;
    topics::create_all(&client).await?;
    let mut ledger = Ledger::default();
    for cut in 0..cuts {
        // Start new producers for each power cut. If a topic with `durability=memory` loses records, its
        // previous producers cannot continue their sequence numbers.
        let first = 2 * cut * PRODUCERS;
        let durable = Producers::start(&node.address(), &DURABLE, first..first + PRODUCERS, seed)?;
        let relaxed =
            Producers::start(&node.address(), &RELAXED, first + PRODUCERS..first + 2 * PRODUCERS, seed)?;
        let more = random.random_range(1..2000);
        tokio::select! {
            waited = durable.wait_for(more) => waited?,
            never = relaxed.follow(&durable, RELAXED_PER_DURABLE) => match never {},
        }
        disk.cut_power()?;
        node.kill()?;
        summary.acknowledged += durable.acknowledged();
        ledger.extend(durable.abort().await);
        // A power cut can destroy records of these producers, even acknowledged ones. The ledger therefore
        // lists them as sent, but not as acknowledged.
        ledger.sent.extend(relaxed.abort().await.sent);
        disk.power_on()?;
        node.inspect()?;
        let client = node.start().await?;
        summary.read = verify(&client, &topics::ALL, || ledger.clone(), seed).await?;
    }
    node.kill()?;
    Ok(summary)
}
