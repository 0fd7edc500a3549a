//! Tests a node on a disk whose syncs fail.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use highwater_harness::Wait;
use highwater_types::exit_code;

use super::{check, check_contains, check_exit};
use crate::TestError;
use crate::loop_disk::LoopDisk;
use crate::node::Node;
use crate::producers::Producers;
use crate::read_back::verify;
use crate::topics::{self, DURABLE};

/// System calls that make data durable.
const SYNCS: &str = "fdatasync,fsync,msync,sync_file_range,syncfs";

/// An strace process that makes a node's syncs return EIO without syncing anything.
pub struct FailingSyncs(Child);

impl FailingSyncs {
    /// Attaches strace to the node and makes its syncs fail, starting with sync number `from` (counted from
    /// 1).
    ///
    /// # Errors
    /// Returns an error if the node is not running or strace cannot be started.
    pub fn attach(node: &Node, from: u32) -> Result<Self, TestError> {
        let process = node.process_id()?;
        let child = Command::new("strace")
            .args(["-f", "-o", "/dev/null", "-e", &format!("trace={SYNCS}")])
            .args(["-e", &format!("inject={SYNCS}:error=EIO:when={from}+"), "-p", &process.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(TestError::io("attaching strace"))?;
        Ok(Self(child))
    }

    /// Waits until strace is attached, or until the node has exited because of a failed sync.
    async fn wait_until_attached(&self, node: &Node) -> Result<(), TestError> {
        let status = format!("/proc/{}/status", node.process_id()?);
        let wait = Wait::new("strace is attached");
        loop {
            let text = std::fs::read_to_string(&status).unwrap_or_default();
            let has = |line: &str| text.lines().any(|text| text.starts_with(line));
            if !has("TracerPid:\t0") || has("State:\tZ") {
                return Ok(());
            }
            wait.pause().await?;
        }
    }
}

impl Drop for FailingSyncs {
    fn drop(&mut self) {
        // Ignore errors: unless the test failed, strace has already exited along with the node.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Makes a sync fail under load. The node must exit with the exit code and the message for a failed disk. A
/// power cut then discards the unsynced data, and every acknowledged record must still exist after the
/// restart.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn sync_fails_under_load(
    disk: &LoopDisk,
    log: &Path,
    rounds: u32,
    seed: u64,
) -> Result<(), TestError> {
    let mut node = Node::new(disk.mounted_at().join("node"))?;
    node.set_log(log.to_owned());
    let client = node.start().await?;
    topics::create_all(&client).await?;
    let producers = Producers::start(&node.address(), &DURABLE, 0..4, seed)?;
    for round in 0..rounds {
        producers.wait_for(300).await?;
        producers.run_at_full_speed();
        let failing = FailingSyncs::attach(&node, 1 + 3 * round)?;
        check_exit(node.wait_until_ended().await?, exit_code::DISK_FAILED, &node.log_tail())?;
        drop(failing);
        producers.pause();
        let message = [
            "the disk failed",
            "Input/output error",
            "Nothing that was acknowledged is lost",
            "check the disk",
        ];
        check_contains(&node.log_tail(), &message)?;
        disk.cut_power()?;
        disk.power_on()?;
        node.inspect()?;
        let client = node.start().await?;
        verify(&client, &DURABLE, || producers.ledger(), seed).await?;
    }
    let (ledger, sent) = producers.finish().await?;
    let client = highwater_client::Client::connect([node.address()])?;
    let read = verify(&client, &DURABLE, || ledger.clone(), seed).await?;
    check(read == sent, || format!("{sent} sent, {} acknowledged, {read} read", ledger.acknowledged.len()))?;

    // Stopping the node writes a checkpoint, which also requires syncs.
    let failing = FailingSyncs::attach(&node, 1)?;
    failing.wait_until_attached(&node).await?;
    check_exit(node.stop().await?, exit_code::DISK_FAILED, &node.log_tail())?;
    drop(failing);
    node.inspect()?;
    let client = node.start().await?;
    // The page cache may contain data that never reached the disk, so the node must not trust it.
    check_contains(&node.log_tail(), &["the disk failed under it"])?;
    verify(&client, &DURABLE, || ledger.clone(), seed).await?;

    check_exit(node.stop().await?, 0, &node.log_tail())
}
