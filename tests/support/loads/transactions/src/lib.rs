//! Writes transactions that end in every way, reads them, and copies them to a second topic together with a group's offsets.
//! The caller supplies the faults. All randomness comes from the seed, and all time from tokio.

mod copier;
mod ledger;
mod reader;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::v1::TransferLeaderRequest;
use highwater_client::{Client, ClientError, NewTopic, TransactionConfig, TransactionalProducer};
use highwater_types::topic_name::GROUPS_TOPIC;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub use ledger::{Broken, Ledger};

/// Other producers may write here too, if they use the [`Ledger`].
pub const TOPIC: &str = "ledger";
/// The number of partitions of each of the two topics.
pub const PARTITIONS: u32 = 3;
/// The timeout is shorter than many faults, so that some transactions run into it.
pub const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(2);
const COPIES: &str = "ledger-copies";
/// A call that a fault has swallowed is given up after this time.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The running load.
pub struct TransactionLoad {
    client: Client,
    ledger: Arc<Ledger>,
    copiers: JoinSet<()>,
    others: JoinSet<()>,
}

/// Whether the load itself moves the leaders of its partitions, and the coordinators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leaders {
    /// Only the caller's faults move them.
    LeftAlone,
    /// One of the clients keeps transferring them.
    Moved,
}

/// Creates the topics. Tries until they exist.
pub async fn create_topics(client: &Client) {
    for name in [TOPIC, COPIES] {
        // The nodes' clocks may jump.
        let topic = NewTopic::new(name)
            .config("retention.ms", "-1")
            .config("message.timestamp.after.max.ms", i64::MAX.to_string());
        let topic = topic.partitions(PARTITIONS).replication_factor(3).config("segment.bytes", "16384");
        while call(client.admin().create_topic_if_missing(topic.clone())).await.is_err() {
            sleep(RETRY_INTERVAL).await;
        }
    }
}

impl TransactionLoad {
    /// Each client pauses for up to `pause_max` between its steps.
    pub fn start(
        client: Client,
        ledger: Arc<Ledger>,
        seed: u64,
        pause_max: Duration,
        leaders: Leaders,
    ) -> Self {
        let mut seeds = SmallRng::seed_from_u64(seed);
        let mut actor = || Actor {
            client: client.clone(),
            ledger: Arc::clone(&ledger),
            random: SmallRng::seed_from_u64(seeds.random()),
            pause_max,
        };
        let mut copiers = JoinSet::new();
        let mut others = JoinSet::new();
        for _ in 0..2 {
            copiers.spawn(actor().copy());
            others.spawn(actor().write());
        }
        others.spawn(actor().read());
        if leaders == Leaders::Moved {
            others.spawn(actor().move_leaders());
        }
        Self { client, ledger, copiers, others }
    }

    /// Stops the writers wherever they are, lets the copiers catch up, and checks both topics. Returns the number of committed
    /// transactions.
    ///
    /// # Errors
    /// Returns the first broken promise.
    pub async fn finish(self, within: Duration) -> Result<usize, Broken> {
        let Self { client, ledger, copiers, others } = self;
        let deadline = Instant::now() + within;
        drop(others);
        ledger.settle();
        check_topic(&client, &ledger, TOPIC, deadline).await?;
        retry(deadline, || copier::has_caught_up(&client)).await?;
        drop(copiers);
        check_topic(&client, &ledger, COPIES, deadline).await
    }
}

/// One of the clients.
struct Actor {
    client: Client,
    ledger: Arc<Ledger>,
    random: SmallRng,
    pause_max: Duration,
}

impl Actor {
    async fn pause(&mut self, times: u32) {
        sleep((self.pause_max * times).mul_f64(self.random.random())).await;
    }

    /// Different ids have different coordinators.
    fn new_id(&mut self, role: &str) -> String {
        format!("{role}-{:x}", self.random.random::<u64>())
    }

    async fn producer(&self, id: &str) -> Result<TransactionalProducer, ClientError> {
        let mut config = TransactionConfig::new(id);
        config.timeout = TRANSACTION_TIMEOUT;
        config.producer.delivery_timeout = CALL_TIMEOUT;
        self.client.transactional_producer(config).await
    }

    async fn move_leaders(mut self) {
        loop {
            self.pause(20).await;
            let topic = [TOPIC, COPIES, GROUPS_TOPIC, GROUPS_TOPIC][self.random.random_range(0..4)].to_owned();
            let partition = self.random.random_range(0..PARTITIONS);
            let to_node_id = self.random.random_range(1..=3);
            let request = TransferLeaderRequest { topic, partition, to_node_id, ..Default::default() };
            let _ = call(self.client.admin().transfer_leader(request)).await;
        }
    }
}

/// Returns the number of committed transactions in a topic, once none is unfinished.
async fn check_topic(
    client: &Client,
    ledger: &Ledger,
    topic: &str,
    deadline: Instant,
) -> Result<usize, Broken> {
    retry(deadline, || have_all_ended(client)).await?;
    let records = retry(deadline, || reader::read_all(client, topic)).await?;
    ledger.read_all(topic, &records)
}

async fn have_all_ended(client: &Client) -> Result<(), String> {
    let include_finished = false;
    let list = call(client.admin().list_transactions(include_finished)).await?;
    if list.transactions.is_empty() && list.errors.is_empty() {
        Ok(())
    } else {
        Err(format!("a transaction hangs: {list:?}"))
    }
}

async fn retry<T, F: Future<Output = Result<T, String>>>(
    deadline: Instant,
    attempt: impl Fn() -> F,
) -> Result<T, Broken> {
    let mut obstacle = "no time is left to check the transactions".to_owned();
    while Instant::now() < deadline
        && let Ok(result) = timeout_at(deadline, attempt()).await
    {
        match result {
            Ok(value) => return Ok(value),
            Err(error) => obstacle = error,
        }
        sleep(RETRY_INTERVAL).await;
    }
    Err((Violation::NotHealed, obstacle))
}

async fn call<T>(request: impl Future<Output = Result<T, ClientError>>) -> Result<T, String> {
    timeout(CALL_TIMEOUT, request).await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}
