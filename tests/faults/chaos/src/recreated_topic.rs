//! A topic that is repeatedly deleted and recreated under the same name throughout the run. One producer, one
//! consumer and the consumer group must notice each recreation on their own and continue with the new topic.
//!
//! The history treats each incarnation as a separate topic, and each record contains its incarnation. The
//! history therefore reports a violation if a record or a committed offset leaks from one incarnation into the
//! next. Every second incarnation is deleted only after all of its records have been read, processed and
//! committed. The others are deleted under load, and their unread records do not count as lost.

mod consumer;
mod producer;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::v1::DeleteTopicRequest;
use highwater_client::{Client, ClientError};
use highwater_crash::TestError;
use highwater_types::{ErrorCode, Offset};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::group::GroupState;
use crate::run_state::RunState;
use crate::test_partition::TestPartition;
use crate::topics::{self, FIRST_INCARNATION, RECREATED};

use consumer::{READER, read_forever};
use producer::RecreatedTopicProducer;
pub(crate) use producer::incarnation_of;

/// Number of records sent in the initial burst. It is often greater than the last committed offset of the
/// previous incarnation. A consumer that wrongly resumes from that offset then skips records, which the test
/// detects. With fewer records, the offset would only be out of range.
const FIRST_RECORDS: std::ops::Range<u32> = 0..300;
/// How long to keep sending at a constant rate after the initial burst, in milliseconds.
const LIFETIME_MS: std::ops::Range<u64> = 300..3_000;
/// Interval between records sent at the constant rate.
const SEND_INTERVAL: Duration = Duration::from_millis(20);
/// Time between the deletion of one incarnation and the creation of the next, in milliseconds.
const GAP_MS: std::ops::Range<u64> = 0..500;
/// Timeout for one attempt to create the topic.
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time limit for each step in the absence of faults.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// One incarnation of the recreated topic, from its creation to its deletion.
#[derive(Debug, Clone)]
pub struct Incarnation {
    /// Topic number, which is different for each incarnation.
    pub topic: usize,
    /// ID of the topic in the cluster.
    pub id: String,
}

impl Incarnation {
    /// Returns all partitions.
    pub fn partitions(&self) -> impl Iterator<Item = TestPartition> + use<> {
        let topic = self.topic;
        (0..RECREATED.partitions).map(move |partition| TestPartition { topic, partition })
    }
}

/// The current step and its start time.
struct Step {
    problem: &'static str,
    since: Instant,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "for {:.1} s, topic {} {}", self.since.elapsed().as_secs_f64(), RECREATED.name, self.problem)
    }
}

/// Tasks that recreate, fill and read the topic. Aborted on drop.
pub struct RecreatedTopic {
    state: Arc<RunState>,
    step: Arc<Mutex<Step>>,
    stopping: Arc<AtomicBool>,
    recreating: JoinHandle<Result<usize, TestError>>,
    reading: JoinHandle<()>,
}

impl RecreatedTopic {
    /// Starts the tasks. `group` is the state of the consumer group, which also reads this topic.
    ///
    /// # Errors
    /// Returns an error if the producer cannot be created.
    pub fn start(client: Client, state: &Arc<RunState>, group: Arc<GroupState>) -> Result<Self, TestError> {
        let step = Arc::new(Mutex::new(Step { problem: "is not created", since: Instant::now() }));
        let stopping = Arc::new(AtomicBool::new(false));
        let reading = tokio::spawn(read_forever(client.clone(), Arc::clone(state)));
        let owner = Owner {
            producer: RecreatedTopicProducer::start(&client, state)?,
            client,
            state: Arc::clone(state),
            group,
            step: Arc::clone(&step),
            stopping: Arc::clone(&stopping),
            random: SmallRng::seed_from_u64(state.seed),
        };
        Ok(Self { state: Arc::clone(state), step, stopping, recreating: tokio::spawn(owner.run()), reading })
    }

    /// Describes the current step if it has exceeded the time limit.
    pub fn overdue_step(&self) -> Option<String> {
        let step = self.step.lock();
        (step.since.elapsed() >= STEP_TIMEOUT).then(|| step.to_string())
    }

    /// Waits until all records of the last incarnation have been read, processed and committed. Returns the
    /// number of incarnations. The last incarnation is not deleted.
    ///
    /// # Errors
    /// Returns an error if the producer failed.
    pub async fn finish(mut self, within: Duration) -> Result<usize, TestError> {
        self.stopping.store(true, Ordering::Relaxed);
        match timeout(within, &mut self.recreating).await {
            Ok(incarnations) => incarnations.map_err(|error| TestError::Broken(error.to_string()))?,
            Err(_) => {
                self.state.add(Violation::NotHealed, format!("at the end of the run: {}", *self.step.lock()));
                Ok(0)
            }
        }
    }
}

impl Drop for RecreatedTopic {
    fn drop(&mut self) {
        self.recreating.abort();
        self.reading.abort();
    }
}

/// Creates, fills and deletes the topic.
struct Owner {
    client: Client,
    producer: RecreatedTopicProducer,
    state: Arc<RunState>,
    group: Arc<GroupState>,
    step: Arc<Mutex<Step>>,
    stopping: Arc<AtomicBool>,
    random: SmallRng,
}

impl Owner {
    /// Runs one incarnation after another until stopped. Returns the number of incarnations.
    async fn run(mut self) -> Result<usize, TestError> {
        let mut current = self.create(FIRST_INCARNATION, "").await;
        loop {
            self.fill(&current).await;
            let is_last = self.stopping.load(Ordering::Relaxed);
            if is_last || (current.topic - FIRST_INCARNATION).is_multiple_of(2) {
                self.wait_until_consumed(&current).await?;
            }
            if is_last {
                return Ok(current.topic - FIRST_INCARNATION + 1);
            }
            self.delete(&current).await;
            sleep(Duration::from_millis(self.random.random_range(GAP_MS))).await;
            current = self.create(current.topic + 1, &current.id).await;
        }
    }

    /// Starts a step. `problem` is the message reported if the step does not finish.
    fn begin(&self, problem: &'static str) {
        *self.step.lock() = Step { problem, since: Instant::now() };
    }

    /// Creates the topic. `previous_id` is the ID of the previous incarnation. Nothing is sent until the new
    /// topic exists, so every record belongs to a known incarnation.
    async fn create(&self, topic: usize, previous_id: &str) -> Incarnation {
        self.begin("is not created");
        while topics::create(&self.client, &RECREATED, CREATE_TIMEOUT).await.is_err() {}
        loop {
            match self.client.admin().describe_topic(RECREATED.name, false).await {
                Ok(described) if described.topic_id != previous_id => {
                    let incarnation = Incarnation { topic, id: described.topic_id };
                    *self.state.incarnation.lock() = Some(incarnation.clone());
                    return incarnation;
                }
                // The node's metadata is still stale.
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Produces for a random time, but at least until every partition has a record.
    async fn fill(&mut self, incarnation: &Incarnation) {
        self.begin("accepts no records");
        for _ in 0..self.random.random_range(FIRST_RECORDS) {
            self.producer.send(incarnation).await;
        }
        let until = Instant::now() + Duration::from_millis(self.random.random_range(LIFETIME_MS));
        let is_over = || Instant::now() >= until || self.stopping.load(Ordering::Relaxed);
        while !is_over() || self.ends(incarnation).iter().any(|(_, end)| *end == Offset::ZERO) {
            sleep(SEND_INTERVAL).await;
            self.producer.send(incarnation).await;
        }
    }

    /// Returns, for each partition, the offset after the last record known to be committed.
    fn ends(&self, incarnation: &Incarnation) -> Vec<(TestPartition, Offset)> {
        let history = self.state.history.lock();
        incarnation.partitions().map(|partition| (partition, history.committed_end(&partition))).collect()
    }

    /// Waits until all acknowledged records have been read and committed, then checks that none are missing.
    async fn wait_until_consumed(&mut self, incarnation: &Incarnation) -> Result<(), TestError> {
        self.begin("is not read, processed and committed to its end");
        self.producer.wait_for_outcomes().await?;
        for (partition, end) in self.ends(incarnation) {
            while !self.is_consumed(partition, end) {
                sleep(POLL_INTERVAL).await;
            }
            self.group.check_processed(partition, &self.state);
        }
        Ok(())
    }

    /// Returns true if the group has committed and the consumer has read everything before `end`. If so, also
    /// checks the records that the consumer has read. The history stays locked for both steps, because the
    /// consumer might otherwise restart from the beginning between them.
    fn is_consumed(&self, partition: TestPartition, end: Offset) -> bool {
        if self.group.committed_offset(partition) < end {
            return false;
        }
        let mut history = self.state.history.lock();
        let is_read = history.position(READER, &partition) >= end;
        if is_read {
            history.check_complete_read(READER, &partition);
        }
        is_read
    }

    /// Deletes the topic under load, and keeps sending until a record fails because the topic is gone.
    async fn delete(&mut self, incarnation: &Incarnation) {
        self.begin("is not deleted");
        *self.state.incarnation.lock() = None;
        let deleting = delete(&self.client, &incarnation.id);
        tokio::pin!(deleting);
        loop {
            tokio::select! {
                () = &mut deleting => break,
                () = sleep(SEND_INTERVAL) => self.producer.send(incarnation).await,
            }
        }
        self.begin("is deleted, but its producer does not learn of it");
        self.producer.send_until_refused(incarnation, SEND_INTERVAL).await;
    }
}

/// Deletes the topic with the given ID, retrying until it is gone.
async fn delete(client: &Client, id: &str) {
    let request = DeleteTopicRequest { topic: RECREATED.name.to_owned(), topic_id: id.to_owned() };
    loop {
        match client.admin().delete_topic(request.clone()).await {
            Ok(_) => return,
            // An earlier attempt succeeded, but its response was lost.
            Err(error) if is_topic_gone(&error) => return,
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Returns whether the error means that the topic was deleted, or that its name now belongs to another topic.
fn is_topic_gone(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId))
}
