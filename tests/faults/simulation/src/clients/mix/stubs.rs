//! Clients that have nothing but generated stubs, next to the mix's actions.
//!
//! They run concurrently and do not always know an outcome, so they use their own topics instead of the model's. Each
//! load ends with a write after the faults, which must reach its readers.

mod connection;
mod copier;
mod keys;
mod members;
mod reader;
mod registrars;
mod stub;
mod workers;
mod writers;

use std::sync::Arc;
use std::time::Duration;

use highwater_client::NewQueue;
use highwater_types::PartitionIndex;

use self::stub::Stub;
use super::model::{Kind, Log};
use super::{Calls, Problem, create};
use crate::clients::{Shared, queue_load};

const INPUT: &str = "stub-input";
/// At the start. The topic grows under load.
const INPUT_PARTITIONS: u32 = 2;
const OUTPUT: &str = "stub-output";
const EVENTS: &str = "stub-events";
const QUEUE: &str = "stub-jobs";
/// Time for which a node holds a call that has nothing to return. Below the usual deadlines.
const WAIT_MS: u32 = 700;
/// A client that outstays its lease does so by this much, which exceeds the coordinator's second of slack.
const OVERSTAY: Duration = Duration::from_millis(1800);

/// What the stubs do. A seed has only one of these loads, which keeps it short.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum StubLoad {
    /// Nothing.
    Off,
    /// Writers, a cursor and the members of a group, on a topic that gains partitions.
    Group,
    /// The same writers and cursor, and a group that copies the records in transactions.
    Copy,
    /// Writers that compete for an expected offset.
    Race,
    /// Workers that lease the messages of a queue.
    Work,
    /// Producers that register and delete schemas, and write to a topic that validates them.
    Schemas,
    /// Clients that read, watch and write single keys of a keyed topic.
    Keys,
}

impl StubLoad {
    /// Any 20 seeds in a row have each load. The periods differ from those of the mix's features, so that all meet.
    pub(crate) fn of_seed(seed: u64) -> Self {
        if seed % 7 == 3 {
            return Self::Keys;
        }
        [Self::Group, Self::Copy, Self::Race, Self::Work, Self::Schemas][(seed / 4 % 5) as usize]
    }
}

pub(super) async fn prepare(calls: &Calls<'_>) {
    let topics: &[(&str, u32)] = match calls.shared.load.stubs {
        StubLoad::Off => &[],
        StubLoad::Group => &[(INPUT, INPUT_PARTITIONS)],
        StubLoad::Copy => &[(INPUT, INPUT_PARTITIONS), (OUTPUT, 1)],
        StubLoad::Race => &[(EVENTS, 1)],
        StubLoad::Schemas => return registrars::prepare(calls).await,
        StubLoad::Keys => return keys::prepare(calls).await,
        StubLoad::Work => {
            let admin = calls.client.admin();
            calls.until_ok(|| admin.create_queue(NewQueue::new(QUEUE))).await;
            return;
        }
    };
    let chance = calls.shared.chance("stub settings");
    for &(topic, partitions) in topics {
        let log = Log::new(topic.to_owned(), PartitionIndex(0), Kind::Plain);
        create(calls, &chance, &log, partitions as usize).await;
    }
}

pub(crate) async fn run(shared: Arc<Shared>) {
    // Leases must outlast their coordinator. It does not move in all seeds, because each move renews them. With the
    // other queue, it moves anyway.
    if !matches!(shared.load.stubs, StubLoad::Race | StubLoad::Schemas)
        && shared.load.workers == 0
        && shared.seed % 4 == 1
    {
        tokio::spawn(queue_load::move_coordinator(Arc::clone(&shared)));
    }
    let calls = Calls::new(&shared, "stub load");
    let stub = Stub::new(&calls);
    let load = async {
        let outcome = match shared.load.stubs {
            StubLoad::Off => Ok(()),
            StubLoad::Group => members::run(&stub).await,
            StubLoad::Copy => copier::run(&stub).await,
            StubLoad::Race => writers::race(&stub).await,
            StubLoad::Work => workers::run(&stub).await,
            StubLoad::Schemas => registrars::run(&stub).await,
            StubLoad::Keys => keys::run(&stub).await,
        };
        if let Err(Problem(violation, what)) = outcome {
            shared.add(violation, what);
        }
    };
    calls.finish_in_time(Box::pin(load)).await;
}

/// Runs `count` clients until `load` ends. Each client that returns is replaced by one with a new name.
async fn with_clients<F: Future<Output = Result<(), Problem>>>(
    load: impl Future<Output = Result<(), Problem>>,
    count: u32,
    client: impl Fn(String) -> F,
) -> Result<(), Problem> {
    let client = &client;
    let successors = (0..count).map(|number| async move {
        for life in 0..u32::MAX {
            client(format!("client {number}.{life}")).await?;
        }
        Ok::<(), Problem>(())
    });
    tokio::select! {
        biased;
        outcome = futures_util::future::try_join_all(successors) => outcome.map(drop),
        outcome = load => outcome,
    }
}
