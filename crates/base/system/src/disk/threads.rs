//! The threads on which partitions use the disk, so that no async worker waits for it (R22).
//!
//! Each kind of work has a queue of its own, so a replay does not delay appends. Each queue borrows a limited number of
//! threads from tokio. A hung disk therefore cannot use up the pool, however many partitions and clients wait for it.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_types::parallelism;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Disk;
use super::blocking::allowed_to_block;

/// Enough concurrent requests for a cloud's disk, and a small part of tokio's 512 threads.
const THREADS_PER_QUEUE_MAX: usize = 32;
/// An append to the page cache takes microseconds, and one thread does them fastest. After this time, that thread
/// probably waits for the disk, and the other partitions get another one.
const APPEND_PATIENCE: Duration = Duration::from_millis(5);
/// On a large machine, the workers can outpace that thread. This many waiting appends are worth waking another one.
const WAITING_APPENDS_PER_THREAD: usize = 16;

/// A healthy disk may need this long for a read: one of many during a replay, or one that has to rebuild an index.
const READ_TIME_MAX: Duration = Duration::from_secs(15);

/// The queues of one store.
pub struct DiskThreads {
    /// Writes committed batches to their segments.
    pub appends: DiskQueue,
    /// Creates segments and allocates their space.
    pub allocations: DiskQueue,
    /// Reads what is not in memory.
    pub reads: DiskQueue,
}

impl DiskThreads {
    /// Starts no thread until there is work.
    pub fn new(disk: &dyn Disk) -> Self {
        let queue = |patience| DiskQueue {
            is_inline: disk.is_simulated(),
            only_reads: false,
            patience,
            state: Arc::default(),
        };
        Self {
            appends: queue(APPEND_PATIENCE),
            allocations: queue(Duration::ZERO),
            reads: DiskQueue { only_reads: true, ..queue(Duration::ZERO) },
        }
    }

    /// Returns for how long the oldest job has been running. A single file can hang while the others work.
    pub fn stalled_for(&self) -> Duration {
        let oldest =
            |queue: &DiskQueue| queue.state.lock().running.first().map_or(Duration::ZERO, Instant::elapsed);
        oldest(&self.appends)
            .max(oldest(&self.allocations))
            .max(oldest(&self.reads).saturating_sub(READ_TIME_MAX))
    }
}

/// Jobs of one kind, and the threads that run them.
pub struct DiskQueue {
    /// A simulated disk never blocks, and threads would make a simulation irreproducible.
    is_inline: bool,
    /// Whether a job is pointless without its caller. Clients that repeat a slow read must not make the disk slower.
    only_reads: bool,
    /// Time without progress after which new work gets another thread.
    patience: Duration,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Box<dyn FnOnce() + Send>>,
    threads: usize,
    /// When each running job began, oldest first.
    running: Vec<Instant>,
}

impl State {
    /// Returns whether another thread would help. Only `computing_max` threads may compete for the cores.
    fn needs_thread(&self, patience: Duration, computing_max: usize) -> bool {
        let are_all_waiting = self.running.len() == self.threads
            && self.running.last().is_none_or(|newest| newest.elapsed() >= patience);
        let is_behind =
            self.threads < computing_max && self.jobs.len() > self.threads * WAITING_APPENDS_PER_THREAD;
        self.threads < THREADS_PER_QUEUE_MAX && (patience.is_zero() || are_all_waiting || is_behind)
    }
}

impl DiskQueue {
    /// Runs `work`, whose panic propagates to the caller. If the future is dropped, the work still runs, unless it
    /// is a read that has not begun.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        if self.is_inline {
            return work();
        }
        let (done, outcome) = oneshot::channel();
        let only_reads = self.only_reads;
        self.push(Box::new(move || {
            if !(only_reads && done.is_closed()) {
                drop(done.send(catch_unwind(AssertUnwindSafe(work))));
            }
        }));
        let outcome = outcome.await.expect("a job runs while its caller waits");
        outcome.unwrap_or_else(|panic| resume_unwind(panic))
    }

    fn push(&self, job: Box<dyn FnOnce() + Send>) {
        let mut state = self.state.lock();
        state.jobs.push_back(job);
        if state.needs_thread(self.patience, parallelism::scaled(1)) {
            state.threads += 1;
            drop(state);
            let state = Arc::clone(&self.state);
            let start = || drop(tokio::task::spawn_blocking(move || allowed_to_block(|| drain(&state))));
            if self.patience.is_zero() {
                return start();
            }
            // One sync commits entries of many partitions. Their appends share one wake-up if they can queue first.
            tokio::spawn(async {
                tokio::task::yield_now().await;
                start();
            });
        }
    }
}

fn drain(shared: &Mutex<State>) {
    let mut state = shared.lock();
    while let Some(job) = state.jobs.pop_front() {
        let began = Instant::now();
        state.running.push(began);
        drop(state);
        job();
        state = shared.lock();
        let place = state.running.partition_point(|other| *other < began);
        state.running.remove(place);
    }
    state.threads -= 1;
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::disk::RealDisk;

    #[test]
    fn a_backlog_of_appends_gets_more_threads_only_on_a_large_machine() {
        let threads_for = |(appends, computing_max)| {
            let mut state = State::default();
            for _ in 0..appends {
                state.jobs.push_back(Box::new(|| ()));
                state.threads += usize::from(state.needs_thread(APPEND_PATIENCE, computing_max));
            }
            state.threads
        };
        assert_eq!([(1000, 1), (16, 4), (40, 4), (1000, 4)].map(threads_for), [1, 1, 3, 4]);
    }

    #[tokio::test]
    async fn a_slow_disk_is_spared_the_reads_whose_callers_have_gone() {
        let threads = Arc::new(DiskThreads::new(&RealDisk::new("unused".into())));
        let (gate, begun) = (Arc::new(tokio::sync::RwLock::new(())), Arc::new(AtomicUsize::new(0)));
        let closed = gate.write().await;
        let mut callers = tokio::task::JoinSet::new();
        for _ in 0..1000 {
            let (threads, gate, begun) = (Arc::clone(&threads), Arc::clone(&gate), Arc::clone(&begun));
            let read = move || {
                begun.fetch_add(1, Ordering::Relaxed);
                drop(gate.blocking_read());
            };
            callers.spawn(async move { threads.reads.run(read).await });
        }
        let queued = || {
            let state = threads.reads.state.lock();
            state.jobs.len() + state.running.len()
        };
        while queued() < 1000 {
            tokio::task::yield_now().await;
        }
        callers.shutdown().await;
        drop(closed);
        threads.reads.run(|| ()).await;
        assert!(begun.load(Ordering::Relaxed) <= THREADS_PER_QUEUE_MAX);
    }

    #[tokio::test]
    async fn a_thousand_hung_allocations_delay_no_append_and_are_reported() {
        let threads = Arc::new(DiskThreads::new(&RealDisk::new("unused".into())));
        let gate = Arc::new(tokio::sync::RwLock::new(()));
        let closed = gate.write().await;
        let mut hung = tokio::task::JoinSet::new();
        for _ in 0..1000 {
            let (threads, gate) = (Arc::clone(&threads), Arc::clone(&gate));
            hung.spawn(async move { threads.allocations.run(move || drop(gate.blocking_read())).await });
        }
        let scenario = async {
            while threads.stalled_for() < Duration::from_millis(200) {
                tokio::task::yield_now().await;
            }
            threads.appends.run(|| ()).await;
            drop(closed);
            hung.join_all().await
        };
        assert_eq!(tokio::time::timeout(Duration::from_secs(30), scenario).await.unwrap().len(), 1000);
    }
}
