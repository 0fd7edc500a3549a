//! Tests a node whose disk fills up and later has free space again.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use highwater_checker::RecordId;
use highwater_client::v1::{AlterTopicConfigsRequest, DeleteRecordsPartition, DeleteRecordsRequest};
use highwater_client::{
    Client, ClientError, ConsumerConfig, Producer, ProducerConfig, ProducerRecord, StartPosition,
};
use highwater_harness::Wait;
use highwater_types::{ErrorCode, PartitionIndex, limits};

use super::{bounds, check, check_contains, check_exit, printed};
use crate::TestError;
use crate::command::run;
use crate::loop_disk::LoopDisk;
use crate::node::Node;
use crate::producers::{Ledger, Producers};
use crate::read_back::verify;
use crate::record;
use crate::topics::{self, PARTITIONS, TopicPartition, create};

/// Disk size, enough for an idle node and its disk reserve.
pub const DISK_MIB: u64 = 512;
/// Free space, in addition to the reserve, before the test fills the disk.
const ROOM_BYTES: u64 = 24 << 20;
const FILLER_BYTES: usize = 256 << 10;
const FILLER: &str = "filler";
/// Timeout for a partition to accept records after space is freed.
const HEAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Producer number of the probe records. Higher than all other producer numbers.
const PROBE: u32 = 1000;

/// A file that uses up space on a file system. Deleted on drop.
pub struct Ballast(PathBuf);

impl Ballast {
    /// Creates a file that leaves only `bytes` free on the file system mounted at `disk`.
    ///
    /// # Errors
    /// Returns an error if the file cannot be created.
    pub fn leaving(disk: &Path, bytes: u64) -> Result<Self, TestError> {
        let ballast = Self(disk.join("ballast"));
        // A node under load can use the space between the measurement and the allocation.
        let mut attempts = 10;
        loop {
            let more = free_bytes(disk)?.saturating_sub(bytes);
            match run(Command::new("fallocate").args(["-l", &more.to_string()]).arg(&ballast.0)) {
                Ok(_) => return Ok(ballast),
                Err(error) if attempts == 1 => return Err(error),
                Err(_) => attempts -= 1,
            }
            std::fs::remove_file(&ballast.0).map_err(TestError::io("removing the ballast that did not fit"))?;
        }
    }

    /// Uses up the remaining space, to the last block.
    ///
    /// # Errors
    /// Returns an error if the file cannot be opened. A full disk is not an error.
    pub fn take_all(&self) -> Result<(), TestError> {
        let file = File::options().append(true).open(&self.0);
        let mut file = file.map_err(TestError::io("growing the ballast"))?;
        let block = vec![1; 64 << 10];
        while file.write_all(&block).is_ok() {}
        // Ignore the error, because the disk is full.
        let _ = file.sync_all();
        Ok(())
    }
}

impl Drop for Ballast {
    fn drop(&mut self) {
        // Ignore errors, because the file disappears along with the file system anyway.
        let _ = std::fs::remove_file(&self.0);
    }
}

fn free_bytes(disk: &Path) -> Result<u64, TestError> {
    let printed = run(Command::new("stat").args(["-f", "-c", "%a %S"]).arg(disk))?;
    let numbers: Vec<u64> = printed.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    match numbers[..] {
        [blocks, size] => Ok(blocks * size),
        _ => Err(TestError::Broken(format!("stat -f printed {printed:?}"))),
    }
}

/// Returns the value of a filler record.
fn filler(number: u64) -> Bytes {
    let mut value = number.to_be_bytes().to_vec();
    value.resize(FILLER_BYTES, u8::try_from(number % 251).unwrap_or(0));
    value.into()
}

fn filling_producer(client: &Client) -> Result<Producer, TestError> {
    let config = ProducerConfig { delivery_timeout: Duration::from_secs(2), ..ProducerConfig::default() };
    Ok(client.producer(config)?)
}

/// Produces filler records, numbered from `number`, until the disk is full. Returns the number of
/// acknowledged fillers.
async fn fill(client: &Client, number: u64) -> Result<u64, TestError> {
    let producer = filling_producer(client)?;
    for sent in 0.. {
        let record = ProducerRecord::value(filler(number + sent));
        match producer.send(FILLER, record).await?.wait().await {
            Ok(_) => {}
            Err(error) => {
                let cause = match &error {
                    ClientError::DeliveryTimeout { last_error: Some(cause), .. } => cause,
                    other => other,
                };
                let is_no_space = cause.code() == Some(ErrorCode::NoSpace);
                return check(is_no_space, || format!("a full disk was reported as {error}")).map(|()| sent);
            }
        }
    }
    Ok(0)
}

/// Reads the fillers back and checks that the first `acknowledged` ones match what was sent.
async fn read_fillers(client: &Client, acknowledged: u64) -> Result<(), TestError> {
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = client.consumer(FILLER, &[PartitionIndex(0)], config).await?;
    let mut next = 0;
    while next < acknowledged {
        let batch = tokio::time::timeout(highwater_harness::PATIENCE, consumer.next_batch()).await;
        let batch = batch
            .map_err(|_| TestError::Broken(format!("no more records at filler {next} of {acknowledged}")))??;
        for record in batch.into_iter().flat_map(|batch| batch.records) {
            let is_as_sent = next >= acknowledged || record.value.as_ref() == Some(&filler(next));
            check(is_as_sent, || format!("filler {next} at {} is not what was sent", record.offset))?;
            next += 1;
        }
    }
    Ok(())
}

/// Makes the metadata changes that an operator would make to free space.
async fn change_metadata(client: &Client, round: u32) -> Result<(), TestError> {
    let name = format!("made-when-full-{round}");
    create(client, &name, 2, &[]).await?;
    let set = [("retention.bytes".to_owned(), (1 << 20).to_string())].into_iter().collect();
    let alter = AlterTopicConfigsRequest { topic: name.clone(), set, ..AlterTopicConfigsRequest::default() };
    client.admin().alter_topic_configs(alter).await?;
    topics::delete(client, &name).await
}

/// Fills the disk and frees space again. While the disk is full, the node must reject records with a clear
/// error, but reads, metadata changes, deletes and restarts must still work. Once space is free, producing
/// must resume automatically, and every acknowledged record must still exist.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn full_and_freed(disk: &LoopDisk, log: &Path, seed: u64) -> Result<(), TestError> {
    let mount = disk.mounted_at();
    let mut node = Node::new(mount.join("node"))?;
    node.set_log(log.to_owned());
    let client = node.start().await?;
    topics::create_all(&client).await?;
    create(&client, FILLER, 1, &[("segment.bytes", "4194304"), ("max.message.bytes", "1048576")]).await?;
    create(&client, "doomed", 1, &[("segment.bytes", "1048576")]).await?;
    fill_some(&client, "doomed", 32).await?;
    let producers = Producers::start(&node.address(), &topics::ALL, 0..4, seed)?;
    producers.wait_for(500).await?;

    let ballast = Ballast::leaving(mount, limits::DISK_RESERVE_BYTES + ROOM_BYTES)?;
    let mut acknowledged = fill(&client, 0).await?;
    check(acknowledged > 0, || "the disk was full before the first filler".to_owned())?;
    cli_is_refused(&node)?;
    read_fillers(&client, acknowledged).await?;
    verify(&client, &topics::ALL, || producers.ledger(), seed).await?;
    change_metadata(&client, 0).await?;
    delete_all_records(&client, "doomed").await?;

    // Kill the node while the disk is full. After the restart, reads and metadata changes must work even though
    // the producers keep retrying.
    node.kill()?;
    node.inspect()?;
    let client = node.start().await?;
    read_fillers(&client, acknowledged).await?;
    change_metadata(&client, 1).await?;
    // Stopping writes a checkpoint, which uses space from the reserve.
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    node.inspect()?;
    let client = node.start().await?;

    // Fill the disk to the last block, including the node's reserve, as other programs might.
    ballast.take_all()?;
    acknowledged += fill(&client, acknowledged).await?;
    cli_is_refused(&node)?;
    read_fillers(&client, acknowledged).await?;
    verify(&client, &topics::ALL, || producers.ledger(), seed).await?;

    drop(ballast);
    producers.wait_for(2000).await?;
    let (ledger, sent) = producers.finish().await?;
    let read = verify(&client, &topics::ALL, || ledger.clone(), seed).await?;
    check(read == sent, || format!("{sent} sent, {} acknowledged, {read} read", ledger.acknowledged.len()))?;
    read_fillers(&client, acknowledged).await?;
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    node.inspect().map(drop)
}

async fn fill_some(client: &Client, topic: &str, records: u64) -> Result<(), TestError> {
    let producer = client.producer(ProducerConfig::default())?;
    for number in 0..records {
        producer.send(topic, ProducerRecord::value(filler(number))).await?;
    }
    Ok(producer.flush().await?)
}

/// Checks that `highwater produce` reports the full disk and explains what to do about it.
fn cli_is_refused(node: &Node) -> Result<(), TestError> {
    let line = format!("{}\n", "x".repeat(FILLER_BYTES));
    let output = node.command(&["produce", FILLER, "--delivery-timeout", "2s"], &line)?;
    check_exit(output.status, 1, &printed(&output))?;
    check_contains(&printed(&output), &["no space for", "NO_SPACE", "free disk space", "automatically"])
}

async fn delete_all_records(client: &Client, topic: &str) -> Result<(), TestError> {
    let all = DeleteRecordsPartition { partition: 0, before_offset: -1 };
    let request = DeleteRecordsRequest {
        topic: topic.to_owned(),
        partitions: vec![all],
        ..DeleteRecordsRequest::default()
    };
    client.admin().delete_records(request).await?;
    let wait = Wait::new("deleted records are gone");
    loop {
        let (start, end) = bounds(client, topic).await?;
        if start == end {
            return Ok(());
        }
        wait.pause().await?;
    }
}

/// Repeatedly kills the node while the disk is full to the last block. Each time, the node must either start
/// again, or report why it cannot start. In the latter case, it must start once space is free. Every partition
/// must then accept records without another restart, and no record may be lost.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn killed_on_a_full_disk(
    disk: &LoopDisk,
    log: &Path,
    kills: u32,
    seed: u64,
) -> Result<(), TestError> {
    let mount = disk.mounted_at();
    let mut node = Node::new(mount.join("node"))?;
    node.set_log(log.to_owned());
    let client = node.start().await?;
    topics::create_all(&client).await?;
    let producers = Producers::start(&node.address(), &topics::ALL, 0..4, seed)?;
    let mut probes = Ledger::default();
    for _ in 0..kills {
        producers.wait_for(500).await?;
        let ballast = Ballast::leaving(mount, 1 << 20)?;
        ballast.take_all()?;
        node.kill()?;
        node.inspect()?;
        let started = node.start().await;
        if let Err(error) = &started {
            check_contains(&node.log_tail(), &["space"]).map_err(|_| TestError::Broken(error.to_string()))?;
            check_exit(node.wait_until_ended().await?, 1, &node.log_tail())?;
        }
        drop(ballast);
        let client = match started {
            Ok(client) => client,
            Err(_) => node.start().await?,
        };
        probe_every_partition(&client, &mut probes, seed).await?;
        let ledger = || {
            let mut ledger = producers.ledger();
            ledger.extend(probes.clone());
            ledger
        };
        verify(&client, &topics::ALL, ledger, seed).await?;
    }
    let (mut ledger, sent) = producers.finish().await?;
    let sent = sent + probes.sent.len() as u64;
    ledger.extend(probes);
    let client = Client::connect([node.address()])?;
    let read = verify(&client, &topics::ALL, || ledger.clone(), seed).await?;
    check(read == sent, || format!("{sent} sent, {} acknowledged, {read} read", ledger.acknowledged.len()))?;

    check_exit(node.stop().await?, 0, &node.log_tail())?;
    node.inspect().map(drop)
}

/// Sends one record to every partition and waits until all are acknowledged.
async fn probe_every_partition(client: &Client, probes: &mut Ledger, seed: u64) -> Result<(), TestError> {
    let config = ProducerConfig { delivery_timeout: HEAL_TIMEOUT, ..ProducerConfig::default() };
    let producer = client.producer(config)?;
    let mut in_flight = Vec::new();
    for topic in topics::ALL {
        for partition in 0..PARTITIONS {
            let id = RecordId { producer: PROBE, number: probes.sent.len() as u64 };
            let partition = TopicPartition { topic, partition };
            probes.sent.insert(id, partition);
            let record = ProducerRecord {
                partition: Some(PartitionIndex(partition.partition)),
                ..ProducerRecord::value(record::value(id, seed))
            };
            in_flight.push((id, partition, producer.send(topic, record).await?));
        }
    }
    for (id, partition, delivery) in in_flight {
        let delivered = delivery.wait().await.map_err(|error| {
            TestError::Broken(format!(
                "{partition} accepts no records although the disk has space again: {error}"
            ))
        })?;
        probes.acknowledged.insert(id, delivered.offset);
    }
    Ok(())
}
