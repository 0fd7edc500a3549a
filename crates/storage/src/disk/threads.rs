//! The threads on which partitions use the disk, so that no async worker waits for it (R22).
//!
//! Each kind of work has a queue of its own, so a replay does not delay appends. Each queue borrows a limited number of threads
//! from tokio. A hung disk therefore cannot use up the pool, however many partitions and clients wait for it.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Disk;
use super::blocking::allowed_to_block;

/// Enough concurrent requests for a cloud's disk, and a small part of tokio's 512 threads.
const THREADS_PER_QUEUE_MAX: usize = 32;
/// An append to the page cache takes microseconds, and one thread does them fastest. After this time, that thread probably
/// waits for the disk, and the other partitions get another one.
const APPEND_PATIENCE: Duration = Duration::from_millis(5);

pub(crate) struct DiskThreads {
    pub(crate) appends: DiskQueue,
    /// Creates segments and allocates their space.
    pub(crate) allocations: DiskQueue,
    pub(crate) reads: DiskQueue,
}

impl DiskThreads {
    pub(crate) fn new(disk: &dyn Disk) -> Self {
        let queue = |patience| DiskQueue { is_inline: disk.is_simulated(), patience, state: Arc::default() };
        Self {
            appends: queue(APPEND_PATIENCE),
            allocations: queue(Duration::ZERO),
            reads: queue(Duration::ZERO),
        }
    }

    /// Returns the longest time for which a queue has had work without finishing any.
    pub(crate) fn stalled_for(&self) -> Duration {
        let queues = [&self.appends, &self.allocations, &self.reads];
        queues.iter().map(|queue| queue.state.lock().stalled_for()).max().unwrap_or_default()
    }
}

pub(crate) struct DiskQueue {
    /// A simulated disk never blocks, and threads would make a simulation irreproducible.
    is_inline: bool,
    /// Time without progress after which new work gets another thread.
    patience: Duration,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Box<dyn FnOnce() + Send>>,
    threads: usize,
    /// When a thread last finished a job, or the first one was started. `None` without threads.
    progressed_at: Option<Instant>,
}

impl State {
    fn stalled_for(&self) -> Duration {
        self.progressed_at.map_or(Duration::ZERO, |at| at.elapsed())
    }
}

impl DiskQueue {
    /// Runs `work`, whose panic propagates to the caller. If the future is dropped, the work still runs.
    pub(crate) async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        if self.is_inline {
            return work();
        }
        let (done, outcome) = oneshot::channel();
        self.push(Box::new(move || drop(done.send(catch_unwind(AssertUnwindSafe(work))))));
        let outcome = outcome.await.expect("a job leaves its queue only by running");
        outcome.unwrap_or_else(|panic| resume_unwind(panic))
    }

    fn push(&self, job: Box<dyn FnOnce() + Send>) {
        let mut state = self.state.lock();
        state.jobs.push_back(job);
        if state.threads == 0 || (state.threads < THREADS_PER_QUEUE_MAX && state.stalled_for() >= self.patience)
        {
            state.threads += 1;
            state.progressed_at.get_or_insert_with(Instant::now);
            drop(state);
            let state = Arc::clone(&self.state);
            tokio::task::spawn_blocking(move || allowed_to_block(|| drain(&state)));
        }
    }
}

fn drain(shared: &Mutex<State>) {
    let mut state = shared.lock();
    while let Some(job) = state.jobs.pop_front() {
        drop(state);
        job();
        state = shared.lock();
        state.progressed_at = Some(Instant::now());
    }
    state.threads -= 1;
    if state.threads == 0 {
        state.progressed_at = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    #[tokio::test]
    async fn a_thousand_hung_reads_delay_no_append_and_are_reported() {
        let threads = Arc::new(DiskThreads::new(&RealDisk::new("unused".into())));
        let gate = Arc::new(tokio::sync::RwLock::new(()));
        let closed = gate.write().await;
        let mut reads = tokio::task::JoinSet::new();
        for _ in 0..1000 {
            let (threads, gate) = (Arc::clone(&threads), Arc::clone(&gate));
            reads.spawn(async move { threads.reads.run(move || drop(gate.blocking_read())).await });
        }
        let scenario = async {
            while threads.stalled_for() < Duration::from_millis(200) {
                tokio::task::yield_now().await;
            }
            threads.appends.run(|| ()).await;
            drop(closed);
            reads.join_all().await
        };
        assert_eq!(tokio::time::timeout(Duration::from_secs(30), scenario).await.unwrap().len(), 1000);
    }
}
