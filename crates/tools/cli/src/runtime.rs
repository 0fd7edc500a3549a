//! Tokio runtimes for commands and nodes.

use std::env;
use std::num::NonZero;
use std::pin::Pin;
use std::thread;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::error::CliError;

/// Number of tasks that a busy worker runs before it polls its sockets and resumes the tasks that have yielded. The
/// journal and the connections to peers collect their writes for this long. Tokio's default of 61 covers only about
/// twenty log entries.
const EVENT_INTERVAL: u32 = 509;
/// Longer than the ten seconds after which tokio ends an idle thread, so that the visits keep none alive.
const HEAP_VISIT_INTERVAL: Duration = Duration::from_secs(15);
/// More than a node with a healthy disk has threads in its pool.
const HEAP_VISITS: usize = 64;

/// Boxed, because tokio's schedulers would otherwise be compiled again for each command.
pub type Command<'a> = Pin<Box<dyn Future<Output = Result<(), CliError>> + 'a>>;

/// Runs a command on a new runtime. Does not wait for pending reads of stdin when the command finishes.
pub fn block_on(command: impl Future<Output = Result<(), CliError>>) -> Result<(), CliError> {
    run(&mut Builder::new_multi_thread(), Box::pin(command))
}

/// Runs a node on a new runtime. `TOKIO_WORKER_THREADS` overrides the number of worker threads.
///
/// The default is one less than the number of CPUs. This leaves one CPU for the threads that write the journal
/// and answer pings. On a machine with two CPUs, there is a single worker, so requests never move between
/// workers. Such a move costs more than processing a small record.
pub fn block_on_node(node: impl Future<Output = Result<(), CliError>>) -> Result<(), CliError> {
    let mut builder = Builder::new_multi_thread();
    builder.event_interval(EVENT_INTERVAL);
    if env::var_os("TOKIO_WORKER_THREADS").is_none() {
        let cpus = thread::available_parallelism().map_or(1, NonZero::get);
        let workers = cpus.saturating_sub(1).max(1);
        builder.worker_threads(workers);
        // Tokio runs a woken task next, to keep it on the same worker. A single worker does better in order: a Raft core
        // then handles several events in one run.
        #[cfg(tokio_unstable)]
        if workers == 1 {
            builder.disable_lifo_slot();
        }
    }
    let node = Box::pin(node);
    let command = async {
        tokio::spawn(release_freed_memory());
        node.await
    };
    run(&mut builder, Box::pin(command))
}

/// Lets the threads of tokio's blocking pool release the memory that other threads have freed for them.
///
/// A worker that blocks in place joins that pool, and takes its heap along. mimalloc tidies a heap only while its thread
/// allocates, so each former worker would keep megabytes. The idle threads take jobs in turn.
async fn release_freed_memory() {
    loop {
        sleep(HEAP_VISIT_INTERVAL).await;
        for _ in 0..HEAP_VISITS {
            drop(spawn_blocking(|| mimalloc::collect(false)).await);
            // Otherwise, the same thread could take the next job before it is idle.
            sleep(Duration::from_millis(1)).await;
        }
    }
}

fn run(builder: &mut Builder, command: Command<'_>) -> Result<(), CliError> {
    let runtime = builder.enable_all().build().map_err(CliError::Start)?;
    let outcome = runtime.block_on(command);
    runtime.shutdown_background();
    outcome
}
