//! Fills disks of unequal size with the cluster's own records, and then does what the status advises (R29). Every disk must
//! be freed within a minute, and writes must resume.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::v1::{
    AlterTopicConfigsRequest, CreateTopicRequest, DeleteRecordsPartition, DeleteRecordsRequest,
    DeleteTopicRequest,
};
use highwater_client::{Client, NewQueue, Producer, ProducerConfig, ProducerRecord};
use highwater_diagnosis::{ClusterStatus, FindingKind};
use highwater_storage::disk::{Disk as _, SimDisk};
use highwater_types::limits::DISK_RESERVE_BYTES;
use tokio::time::{Instant, sleep, timeout};

use super::administrator::Failure;
use super::{REPLICAS, Shared};
use crate::console::Order;
use crate::seeded_random::SeededRandom;

/// The name of a topic or of a queue.
const BULK: &str = "bulk";
const PARTITIONS: u32 = 2;
const SEGMENT_BYTES: u64 = 32 << 10;
const VALUE_BYTES: usize = 8 << 10;
/// The room for records on each disk.
const ROOM_BYTES: std::ops::Range<u64> = 1_200_000..2_400_000;
/// The segments that a retention by size keeps, and the newest ones.
const LEFT_BYTES_MAX: u64 = 3 * SEGMENT_BYTES * PARTITIONS as u64;
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A way to free space. Each is promised to work on full disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remedy {
    Retention,
    DeleteRecords,
    DeleteTopic,
    PurgeQueue,
}

pub(super) async fn run(shared: Arc<Shared>) {
    let remedies = [Remedy::Retention, Remedy::DeleteRecords, Remedy::DeleteTopic, Remedy::PurgeQueue];
    let (client, remedy) = (shared.client("full disks"), remedies[(shared.seed % 4) as usize]);
    let config = ProducerConfig { delivery_timeout: WRITE_TIMEOUT, ..ProducerConfig::default() };
    let producer = client.producer(config).expect("the settings are valid");
    let probe = Probe { shared: &shared, client, producer, remedy, chance: shared.chance("full disks") };
    if let Err(what) = probe.check().await {
        shared.add(Violation::NotHealed, format!("full disks, {remedy:?}: {what}"));
    }
    shared.progress.lock().is_load_over = true;
}

struct Probe<'a> {
    shared: &'a Shared,
    client: Client,
    producer: Producer,
    remedy: Remedy,
    chance: SeededRandom,
}

impl Probe<'_> {
    async fn check(&self) -> Result<(), String> {
        self.step("creating the topic", async || self.create().await).await?;
        self.step("the start", async || self.check_health().await).await?;
        let described = self.client.admin().describe_topic(BULK, false).await;
        let topic_id = described.map_err(|error| error.to_string())?.topic_id;
        self.fill().await;
        self.step("the status's advice", async || self.check_advice().await).await?;
        if self.chance.one_in(2) {
            let (index, for_ms) =
                (self.chance.below(self.shared.load.nodes) as usize, self.chance.within(10..5000));
            self.shared.console.orders.lock().push_back(Order::Stop { index, for_ms });
            sleep(Duration::from_millis(self.chance.below(8000))).await;
        }
        let free = async || {
            let applied = self.apply_remedy().await;
            self.check_freed(&topic_id).map_err(|left| applied.err().unwrap_or(left))
        };
        self.step("freeing all disks", free).await?;
        self.step("creating the topic again", async || self.create().await).await?;
        self.step("a write", async || self.write().await).await?;
        self.step("getting healthy", async || self.check_health().await).await
    }

    /// Repeats an attempt until it succeeds.
    async fn step(&self, what: &str, attempt: impl AsyncFn() -> Result<(), Failure>) -> Result<(), String> {
        let (began, mut reason) = (Instant::now(), "no answer".to_owned());
        let attempts = async {
            while let Err(error) = attempt().await {
                reason = error.to_string();
                sleep(RETRY_INTERVAL).await;
            }
        };
        let outcome = timeout(STEP_TIMEOUT, attempts).await;
        self.shared.trace.note(format_args!("full disks: {what} took {:?}", began.elapsed()));
        outcome.map_err(|_| format!("{what} took longer than {STEP_TIMEOUT:?}: {reason}"))
    }

    fn disks(&self) -> Vec<SimDisk> {
        self.shared.console.machines.lock().iter().map(|machine| machine.disk.clone()).collect()
    }

    /// Writes until the cluster refuses.
    async fn fill(&self) {
        for disk in self.disks() {
            disk.set_capacity(Some(disk.owned_bytes() + DISK_RESERVE_BYTES + self.chance.within(ROOM_BYTES)));
        }
        let refusal = loop {
            let writes = (0..self.chance.within(1..12)).map(|_| self.write());
            if let Some(error) = futures_util::future::join_all(writes).await.into_iter().find_map(Result::err)
            {
                break error;
            }
        };
        self.shared.trace.note(format_args!("full disks: a write has failed: {refusal}"));
    }

    async fn create(&self) -> Result<(), Failure> {
        let admin = self.client.admin();
        if self.remedy == Remedy::PurgeQueue {
            admin.create_queue(NewQueue::new(BULK)).await?;
        } else if admin.describe_topic(BULK, false).await.is_err() {
            let configs = [("segment.bytes".to_owned(), SEGMENT_BYTES.to_string())].into();
            let (name, partitions, replication_factor) = (BULK.to_owned(), PARTITIONS, REPLICAS);
            admin
                .create_topic(CreateTopicRequest {
                    name,
                    partitions,
                    replication_factor,
                    configs,
                    validate_only: false,
                })
                .await?;
        }
        Ok(())
    }

    async fn write(&self) -> Result<(), Failure> {
        let value = vec![b'.'; VALUE_BYTES];
        if self.remedy == Remedy::PurgeQueue {
            return Ok(timeout(WRITE_TIMEOUT, self.client.queue(BULK).put(value)).await??);
        }
        self.producer.send(BULK, ProducerRecord::value(value)).await?.wait().await?;
        Ok(())
    }

    async fn status(&self) -> Result<ClusterStatus, Failure> {
        Ok(ClusterStatus::from(self.client.admin().cluster_status().await?).with_findings())
    }

    async fn check_advice(&self) -> Result<(), Failure> {
        let problems = self.status().await?.problems;
        let advised = problems.iter().filter(|problem| problem.kind == FindingKind::DiskFull);
        let names_remedy = |advice: &str| match self.remedy {
            Remedy::Retention => advice.contains("shorten a topic's retention"),
            Remedy::DeleteRecords => advice.contains("delete records"),
            Remedy::DeleteTopic => advice.contains("delete records or a topic"),
            Remedy::PurgeQueue => advice.contains("empty a queue"),
        };
        match advised.into_iter().any(|problem| names_remedy(&problem.next)) {
            true => Ok(()),
            false => Err(format!("{problems:?}").into()),
        }
    }

    async fn check_health(&self) -> Result<(), Failure> {
        let status = self.status().await?;
        if status.is_healthy { Ok(()) } else { Err(format!("{:?}", status.problems).into()) }
    }

    /// Safe to repeat. Writes that have timed out can arrive after the first time.
    async fn apply_remedy(&self) -> Result<(), Failure> {
        let (admin, topic) = (self.client.admin(), BULK.to_owned());
        match self.remedy {
            Remedy::Retention => {
                let set = [("retention.bytes".to_owned(), SEGMENT_BYTES.to_string())].into();
                admin
                    .alter_topic_configs(AlterTopicConfigsRequest { topic, set, ..Default::default() })
                    .await?;
            }
            Remedy::DeleteRecords => {
                let all = |partition| DeleteRecordsPartition { partition, before_offset: -1 };
                let partitions = (0..PARTITIONS).map(all).collect();
                admin.delete_records(DeleteRecordsRequest { topic, partitions, ..Default::default() }).await?;
            }
            Remedy::DeleteTopic => {
                admin.delete_topic(DeleteTopicRequest { topic, ..Default::default() }).await.map(drop)?
            }
            Remedy::PurgeQueue => admin.purge_queue(BULK).await.map(drop)?,
        }
        Ok(())
    }

    fn check_freed(&self, topic_id: &str) -> Result<(), Failure> {
        let size = |disk: SimDisk| -> u64 {
            let segments =
                disk.files().into_iter().filter(|file| file.contains(topic_id) && file.ends_with(".log"));
            segments.filter_map(|file| disk.open(Path::new(&file)).and_then(|file| file.len()).ok()).sum()
        };
        let sizes: Vec<u64> = self.disks().into_iter().map(size).collect();
        match sizes.iter().all(|size| *size <= LEFT_BYTES_MAX) {
            true => Ok(()),
            false => Err(format!("the disks still have {sizes:?} bytes of its records").into()),
        }
    }
}
