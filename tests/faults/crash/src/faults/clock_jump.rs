//! Tests a node whose wall clock jumps by years under load.
//!
//! libfaketime changes the node's wall clock but not its monotonic clock. The producers and this program use
//! the real time.

use std::fs;
use std::path::{Path, PathBuf};

use highwater_client::{
    Client, ClientError, ConsumerConfig, ProducerConfig, ProducerRecord, Record, StartPosition,
};
use highwater_harness::Wait;
use highwater_types::{Clock as _, ErrorCode, PartitionIndex, SystemClock};

use super::{bounds, check, check_contains, check_exit, printed};
use crate::TestError;
use crate::node::Node;
use crate::producers::Producers;
use crate::read_back::verify;
use crate::topics::{PARTITIONS, create};

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
const YEAR_MS: i64 = 365 * DAY_MS;
const SMALL_SEGMENTS: (&str, &str) = ("segment.bytes", "4096");
const APPEND_TIME: (&str, &str) = ("message.timestamp.type", "LogAppendTime");
/// Number of records that fill several small segments.
const SEVERAL_SEGMENTS: u32 = 30;
const KEPT: &str = "kept";

/// File that sets the node's time through libfaketime.
pub struct FakeClock(PathBuf);

impl FakeClock {
    /// Makes the node read its time from `file` after its next start. Initially, the file specifies the real
    /// time.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn install(node: &mut Node, library: &str, file: PathBuf) -> Result<Self, TestError> {
        node.set_environment("LD_PRELOAD", library);
        node.set_environment("FAKETIME_TIMESTAMP_FILE", &file);
        for switch in
            ["FAKETIME_NO_CACHE", "FAKETIME_DONT_FAKE_MONOTONIC", "DONT_FAKE_MONOTONIC", "NO_FAKE_STAT"]
        {
            node.set_environment(switch, "1");
        }
        let clock = Self(file);
        clock.set("+0d")?;
        Ok(clock)
    }

    /// Sets the difference from the real time, such as `+10y` or `-1h`.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn set(&self, difference: &str) -> Result<(), TestError> {
        let next = self.0.with_extension("next");
        fs::write(&next, format!("{difference}\n")).map_err(TestError::io("setting the clock"))?;
        fs::rename(&next, &self.0).map_err(TestError::io("setting the clock"))
    }
}

async fn write(client: &Client, topic: &str, records: u32) -> Result<(), ClientError> {
    let producer = client.producer(ProducerConfig::default())?;
    for _ in 0..records {
        producer.send(topic, ProducerRecord::value(vec![b'x'; 1000])).await?;
        // Flush after every record, so that each record gets its own batch. A single large batch would not be
        // spread across several segments.
        producer.flush().await?;
    }
    Ok(())
}

/// Writes one record and checks the timestamp assigned by the node. The node's clock is ahead by `years` years.
async fn stamp(client: &Client, topic: &str, years: i64) -> Result<(), TestError> {
    write(client, topic, 1).await?;
    let last = read(client, topic).await?.pop();
    let expected = SystemClock.now().0 + years * YEAR_MS;
    let found = last.map(|record| record.timestamp.0);
    // `YEAR_MS` is 365 days, so allow for leap days.
    let close = found.is_some_and(|found| (found - expected).abs() < 5 * DAY_MS);
    check(close, || format!("{topic}: stamped with {found:?} where the clock shows about {expected}"))
}

async fn read(client: &Client, topic: &str) -> Result<Vec<Record>, TestError> {
    let (start, end) = bounds(client, topic).await?;
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = client.consumer(topic, &[PartitionIndex(0)], config).await?;
    let mut records = Vec::new();
    while (records.len() as i64) < end - start {
        let batch = tokio::time::timeout(highwater_harness::PATIENCE, consumer.next_batch()).await;
        let batch = batch.map_err(|_| TestError::Broken(format!("{topic}: reading stopped")))??;
        records.extend(batch.into_iter().flat_map(|batch| batch.records));
    }
    Ok(records)
}

/// Waits until retention has run the given number of times. To detect a run, writes records and waits until
/// retention deletes some. The first run may have started before this call, so only a second run guarantees
/// that retention has checked every partition since the call.
async fn wait_for_retention(client: &Client, times: u32) -> Result<(), TestError> {
    for _ in 0..times {
        let (before, _) = bounds(client, "passing").await?;
        write(client, "passing", SEVERAL_SEGMENTS).await?;
        let wait = Wait::new("retention deletes what is beyond its bytes");
        while bounds(client, "passing").await?.0 <= before {
            wait.pause().await?;
        }
    }
    Ok(())
}

/// Sets the clock one year behind the real time, then ten years ahead of it, and finally back to the real
/// time. The node is killed right after the last change. No acknowledged record may be lost, retention may
/// only delete expired records, and lookups by time must return the right offset. Records with an
/// out-of-range timestamp must be rejected with a clear error.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn clock_jumps_under_load(directory: &Path, library: &str, seed: u64) -> Result<(), TestError> {
    let mut node = Node::new(directory.join("node"))?;
    let clock = FakeClock::install(&mut node, library, directory.join("time"))?;
    let client = node.start().await?;
    let any_time = ("message.timestamp.after.max.ms", "9223372036854775807");
    let forever = ("retention.ms", "-1");
    create(&client, KEPT, PARTITIONS, &[SMALL_SEGMENTS, any_time, forever]).await?;
    create(&client, "week", 1, &[SMALL_SEGMENTS]).await?;
    create(&client, "stamped", 1, &[APPEND_TIME, forever]).await?;
    create(&client, "passing", 1, &[SMALL_SEGMENTS, APPEND_TIME, ("retention.bytes", "1")]).await?;
    write(&client, "week", SEVERAL_SEGMENTS).await?;
    let producers = Producers::start(&node.address(), &[KEPT], 0..4, seed)?;
    producers.wait_for(300).await?;

    clock.set("-1y")?;
    producers.wait_for(300).await?;
    stamp(&client, "stamped", 0).await?;
    check_status(&node, "behind its time before a jump").await?;
    wait_for_retention(&client, 1).await?;
    check(bounds(&client, "week").await? == (0, SEVERAL_SEGMENTS.into()), || {
        "retention deleted records when the clock went back".to_owned()
    })?;

    clock.set("+10y")?;
    producers.wait_for(300).await?;
    check_status(&node, "ahead of its time before a jump").await?;
    stamp(&client, "stamped", 10).await?;
    wait_for_retention(&client, 2).await?;
    check(bounds(&client, "week").await? == (0, SEVERAL_SEGMENTS.into()), || {
        "retention deleted records when the clock jumped ahead".to_owned()
    })?;
    create(&client, "later", 1, &[SMALL_SEGMENTS, APPEND_TIME]).await?;
    write(&client, "later", SEVERAL_SEGMENTS).await?;

    clock.set("+0d")?;
    node.kill()?;
    node.inspect()?;
    let client = node.start().await?;
    producers.wait_for(300).await?;
    stamp(&client, "stamped", 0).await?;
    write(&client, "week", 1).await?;
    // `--from -1h` starts at the first record that is not older than an hour. The record with a timestamp ten
    // years in the future must not hide the others.
    let recent = node.command(&["consume", "stamped", "--from", "-1h", "--until-end"], "")?;
    check_exit(recent.status, 0, &printed(&recent))?;
    let lines = String::from_utf8_lossy(&recent.stdout).lines().count();
    check(lines == 3, || format!("{lines} records of the last hour or later, 3 were written"))?;
    wait_for_retention(&client, 2).await?;
    check(bounds(&client, "later").await? == (0, SEVERAL_SEGMENTS.into()), || {
        "retention deleted records that are younger than a week".to_owned()
    })?;

    let (ledger, sent) = producers.finish().await?;
    let read = verify(&client, &[KEPT], || ledger.clone(), seed).await?;
    check(read == sent, || format!("{sent} sent, {} acknowledged, {read} read", ledger.acknowledged.len()))?;
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    node.inspect()?;

    // A single node has to believe the clock that it starts with.
    clock.set("-1y")?;
    let client = node.start().await?;
    too_new(&node, &client).await
}

async fn check_status(node: &Node, words: &str) -> Result<(), TestError> {
    let wait = Wait::new("the status names the clock");
    while !printed(&node.command(&["cluster", "status"], "")?).contains(words) {
        wait.pause().await?;
    }
    Ok(())
}

/// Checks that the node rejects records from the future with a clear error. The node's clock is a year behind,
/// so all new records appear to be from the future.
async fn too_new(node: &Node, client: &Client) -> Result<(), TestError> {
    let refused = write(client, "week", 1).await;
    let has_code = refused.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::InvalidTimestamp));
    check(has_code, || format!("a timestamp a year ahead: {refused:?}"))?;
    let output = node.command(&["produce", "week"], "too new\n")?;
    check_exit(output.status, 1, &printed(&output))?;
    check_contains(&printed(&output), &["timestamp", "message.timestamp.after.max.ms", "INVALID_TIMESTAMP"])
}
