//! The program run by a member process. It runs group members one at a time. Each member joins the group,
//! processes records, commits offsets, and leaves after a while. It occasionally processes records slowly,
//! sometimes for longer than its rebalance timeout. Everything that a member does is reported as events.
//!
//! The process also runs two [workers](crate::queue) of the queue.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::{
    Client, ClientError, CommitMode, GroupBatch, GroupConsumer, GroupConsumerConfig, OutOfRange,
};
use highwater_crash::TestError;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::runtime::Builder;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing_subscriber::EnvFilter;

use super::GROUP;
use super::events::{Event, EventPipe};
use super::member_state::MemberState;
use crate::clients::Clients;
use crate::queue::worker;
use crate::topics::{RECREATED, TOPICS};

/// Environment variable with the process name, set only in member processes.
pub(super) const NAME: &str = "HIGHWATER_CHAOS_MEMBER";
/// Environment variable with the random seed of the process.
pub(super) const SEED: &str = "HIGHWATER_CHAOS_SEED";
/// Environment variable with the path of the member's login profile. Not set in a run without TLS.
pub(super) const PROFILE: &str = "HIGHWATER_CHAOS_PROFILE";
/// Time a member stays in the group, in milliseconds.
const MEMBERSHIP_MS: std::ops::Range<u64> = 4_000..30_000;
/// Rebalance timeout of a member, in milliseconds. This is the time limit for releasing partitions.
const REBALANCE_TIMEOUT_MS: std::ops::Range<u64> = 500..4_000;
/// Interval between commits, in milliseconds.
const COMMIT_INTERVAL_MS: std::ops::Range<u64> = 50..1_500;
/// One in this many batches is processed slowly.
const SLOW_ONE_IN: f64 = 2_000.0;
/// Processing time of a slow batch, in milliseconds.
const SLOW_MS: std::ops::Range<u64> = 100..3_000;
/// Maximum time to wait for records before checking whether a commit is due.
const POLL_TIMEOUT: Duration = Duration::from_millis(200);

/// Returns whether this is a member process.
pub fn is_member() -> bool {
    std::env::var_os(NAME).is_some()
}

/// Runs members and workers until standard input is closed. Exits the process if the event pipe is closed.
///
/// # Errors
/// Returns an error if the process cannot be set up.
pub fn run() -> Result<(), TestError> {
    let variable = |name| std::env::var(name).map_err(|error| TestError::Broken(format!("{name}: {error}")));
    let (name, seed) = (variable(NAME)?, variable(SEED)?);
    let seed: u64 = seed.parse().map_err(|error| TestError::Broken(format!("{SEED}: {error}")))?;
    let filter = EnvFilter::new("highwater_client=debug");
    tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(std::io::stderr).init();
    let (end, ending) = watch::channel(false);
    let wait = move || {
        // No input is expected. A read error counts as the end of the input.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        end.send_replace(true);
    };
    std::thread::Builder::new()
        .name("input".to_owned())
        .spawn(wait)
        .map_err(TestError::io("starting a thread"))?;
    // With a single thread, the member always reports received records before it can learn that it has lost
    // their partition.
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(TestError::io("starting a runtime"))?.block_on(run_all(&name, seed, ending))
}

/// Runs the members and two workers, each with its own client.
async fn run_all(process: &str, seed: u64, ending: watch::Receiver<bool>) -> Result<(), TestError> {
    let pipe = Arc::new(EventPipe::from_stdout()?);
    let clients = match std::env::var_os(PROFILE) {
        Some(profile) => Clients::with_profile(profile.as_ref())?,
        None => Clients::without_tls(),
    };
    let (client, first, second) = (clients.of_all()?, clients.of_all()?, clients.of_all()?);
    let (first_name, second_name) = (format!("{process}.worker-1"), format!("{process}.worker-2"));
    tokio::join!(
        run_members(process, seed, &client, &pipe, &ending),
        worker::run(&first_name, !seed, &first, &pipe, &ending),
        worker::run(&second_name, !seed ^ 1, &second, &pipe, &ending),
    );
    Ok(())
}

/// Runs members one after another.
async fn run_members(
    process: &str,
    seed: u64,
    client: &Client,
    pipe: &Arc<EventPipe>,
    ending: &watch::Receiver<bool>,
) {
    let mut random = SmallRng::seed_from_u64(seed);
    for number in 0.. {
        let state = MemberState::new(format!("{process}.{number}"), Arc::clone(pipe));
        let member = Member { state: state.clone(), random: &mut random, ending };
        match member.run(client, process).await {
            Ok(()) => {}
            Err(error) => state.report(Event::failed(&error)),
        }
        state.report(Event::Ended);
        if *ending.borrow() {
            break;
        }
        sleep(Duration::from_millis(random.random_range(0..500))).await;
    }
}

struct Member<'a> {
    state: MemberState,
    random: &'a mut SmallRng,
    ending: &'a watch::Receiver<bool>,
}

impl Member<'_> {
    /// Joins the group, processes records for a while, and leaves.
    async fn run(mut self, client: &Client, process: &str) -> Result<(), ClientError> {
        let interval = self.random_duration(COMMIT_INTERVAL_MS);
        let commits_by_hand = self.random.random_bool(0.5);
        // Processes with the same member number share an instance ID, so a new process replaces the previous
        // one.
        let instance = process.split('.').next().filter(|_| self.random.random_bool(0.3));
        let config = GroupConsumerConfig {
            instance_id: instance.map(|number| format!("member-{number}")),
            client_id: self.state.member().to_owned(),
            rebalance_timeout: self.random_duration(REBALANCE_TIMEOUT_MS),
            commit: if commits_by_hand { CommitMode::ByHand } else { CommitMode::OnNext { interval } },
            // During a fault, retention can overtake the group.
            out_of_range: OutOfRange::Earliest,
            ..GroupConsumerConfig::new(GROUP, TOPICS.iter().chain([&RECREATED]).map(|topic| topic.name))
        };
        let until = Instant::now() + self.random_duration(MEMBERSHIP_MS);
        let mut consumer = client.group_consumer(config, self.state.clone())?;
        let mut committed_at = Instant::now();
        while Instant::now() < until && !*self.ending.borrow() {
            if let Ok(batch) = timeout(POLL_TIMEOUT, consumer.next_batch()).await {
                self.process(&batch?, commits_by_hand).await;
            }
            if commits_by_hand && committed_at.elapsed() >= interval {
                self.state.commit(&consumer.committer()).await;
                committed_at = Instant::now();
            }
        }
        self.leave(consumer, instance.is_some()).await;
        Ok(())
    }

    async fn process(&mut self, batch: &GroupBatch, commits_by_hand: bool) {
        let (Some(partition), Some(first)) = (self.state.partition_of(batch), batch.records.first()) else {
            return self.state.report(Event::Failed(format!("{}: a batch without known records", batch.topic)));
        };
        self.state.report(Event::Received(partition, first.offset.0));
        if self.random.random_bool(1.0 / SLOW_ONE_IN) {
            sleep(self.random_duration(SLOW_MS)).await;
        }
        self.state.report(Event::Processed(partition, first.offset.0, batch.next_offset.0));
        if commits_by_hand {
            self.state.processed(partition, batch.next_offset);
        }
    }

    /// Leaves the group. If the final commit fails, the next owners of the partitions process the uncommitted
    /// records again.
    async fn leave(&mut self, consumer: GroupConsumer, has_instance: bool) {
        self.state.commit(&consumer.committer()).await;
        let returns_soon = has_instance && !*self.ending.borrow() && self.random.random_bool(0.5);
        let _ = if returns_soon { consumer.close_for_a_while().await } else { consumer.close().await };
    }

    fn random_duration(&mut self, range_ms: std::ops::Range<u64>) -> Duration {
        Duration::from_millis(self.random.random_range(range_ms))
    }
}
