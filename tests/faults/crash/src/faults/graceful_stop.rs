//! Tests stopping a node with signals while it is under load.

use std::path::Path;
use std::process::{Command, Stdio};

use highwater_harness::Wait;

use super::{check, check_exit};
use crate::TestError;
use crate::node::Node;
use crate::producers::Producers;
use crate::read_back::verify;
use crate::topics;

/// Exit code of a process terminated by a second Ctrl-C.
const INTERRUPTED: i32 = 130;

/// Repeatedly stops the node, alternating between SIGTERM and Ctrl-C. Each time, the node must exit with code
/// 0 and keep every acknowledged record, and the producers must continue after the restart.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn stopped_under_load(directory: &Path, rounds: u32, seed: u64) -> Result<(), TestError> {
    let mut node = Node::new(directory.join("node"))?;
    let client = node.start().await?;
    topics::create_all(&client).await?;
    let producers = Producers::start(&node.address(), &topics::ALL, 0..4, seed)?;
    for round in 0..rounds {
        producers.wait_for(500).await?;
        producers.run_at_full_speed();
        node.signal(if round % 2 == 0 { "TERM" } else { "INT" })?;
        check_exit(node.wait_until_ended().await?, 0, &node.log_tail())?;
        producers.pause();
        node.inspect()?;
        let client = node.start().await?;
        verify(&client, &topics::ALL, || producers.ledger(), seed).await?;
    }
    let (ledger, sent) = producers.finish().await?;
    let client = highwater_client::Client::connect([node.address()])?;
    let read = verify(&client, &topics::ALL, || ledger.clone(), seed).await?;
    check(read == sent, || format!("{sent} sent, {} acknowledged, {read} read", ledger.acknowledged.len()))?;
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    node.inspect().map(drop)
}

/// Tests a shutdown that hangs because the disk is slow: strace delays each sync by five minutes. A second
/// Ctrl-C must terminate the node immediately, and no acknowledged record may be lost.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn second_interrupt(directory: &Path, seed: u64) -> Result<(), TestError> {
    let mut node = Node::new(directory.join("node"))?;
    let client = node.start().await?;
    topics::create_all(&client).await?;
    let producers = Producers::start(&node.address(), &topics::ALL, 0..4, seed)?;
    producers.wait_for(300).await?;
    let process = node.process_id()?;
    let mut slow = Command::new("strace")
        .args(["-f", "-o", "/dev/null", "-e", "trace=fdatasync,fsync,msync,syncfs"])
        .args(["-e", "inject=fdatasync,fsync,msync,syncfs:delay_enter=300000000", "-p", &process.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .map_err(TestError::io("attaching strace"))?;
    let ended = interrupt_twice(&node, process).await;
    // Kill strace. Otherwise, it would delay the node's exit.
    let _ = slow.kill();
    let _ = slow.wait();
    ended?;
    check_exit(node.wait_until_ended().await?, INTERRUPTED, &node.log_tail())?;
    node.inspect()?;
    let client = node.start().await?;
    let ledger = producers.abort().await;
    verify(&client, &topics::ALL, || ledger.clone(), seed).await?;
    check_exit(node.stop().await?, 0, &node.log_tail())
}

async fn interrupt_twice(node: &Node, process: u32) -> Result<(), TestError> {
    let status = || std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let has = |line: &str, is: fn(&str) -> bool| {
        status().lines().any(|text| text.strip_prefix(line).is_some_and(|value| is(value.trim())))
    };
    let wait = Wait::new("strace is attached");
    while !has("TracerPid:", |process| process != "0") {
        wait.pause().await?;
    }
    node.signal("INT")?;
    let wait = Wait::new("the node says that it stops");
    while !node.log_tail().contains("Ctrl-C again") {
        wait.pause().await?;
    }
    check(!has("State:", |state| state.starts_with('Z')), || "the stop did not hang".to_owned())?;
    // Two signals within 100 ms count as one, so the second signal might have to be repeated.
    let wait = Wait::new("the node ends");
    while !has("State:", |state| state.starts_with('Z')) {
        node.signal("INT")?;
        wait.pause().await?;
    }
    Ok(())
}
