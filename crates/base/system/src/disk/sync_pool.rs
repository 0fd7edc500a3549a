//! Threads that write and sync several files at once.
//!
//! The journal's thread is outside the async runtime and outlives it, so it cannot borrow tokio's threads.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, mpsc};
use std::thread;

use parking_lot::{Condvar, Mutex, MutexGuard};

type Job = Box<dyn FnOnce() + Send>;

/// A thread starts when a job finds none idle, and ends when the pool is dropped.
pub struct SyncPool {
    shared: Arc<Shared>,
    name: &'static str,
    threads_max: usize,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    threads: usize,
    /// Number of threads that run a job.
    busy: usize,
    is_closed: bool,
}

impl SyncPool {
    /// If neither `threads_max` nor the system allows a thread, the caller does the work itself.
    pub fn new(name: &'static str, threads_max: usize) -> Self {
        Self { shared: Arc::default(), name, threads_max }
    }

    /// Starts a job, which runs to its end even if the pool is dropped. A panic ends only the job.
    pub fn spawn(&self, job: impl FnOnce() + Send + 'static) {
        self.start([Box::new(|| drop(catch_unwind(AssertUnwindSafe(job)))) as Job]);
    }

    fn start(&self, jobs: impl IntoIterator<Item = Job>) {
        let mut queue = self.shared.queue.lock();
        queue.jobs.extend(jobs);
        while queue.threads < (queue.busy + queue.jobs.len()).min(self.threads_max) {
            let shared = Arc::clone(&self.shared);
            match thread::Builder::new().name(self.name.to_owned()).spawn(move || shared.work_until_closed()) {
                Ok(_) => queue.threads += 1,
                Err(_) => break,
            }
        }
        let own = if queue.threads == 0 { std::mem::take(&mut queue.jobs) } else { VecDeque::new() };
        drop(queue);
        self.shared.changed.notify_one();
        own.into_iter().for_each(|job| job());
    }

    /// Returns the results in the order of the jobs. A job's panic propagates to the caller.
    pub fn run<T: Send + 'static>(&self, jobs: Vec<impl FnOnce() -> T + Send + 'static>) -> Vec<T> {
        let count = jobs.len();
        if count <= 1 {
            return jobs.into_iter().map(|job| job()).collect();
        }
        let outcomes = Arc::new(Mutex::new(Vec::with_capacity(count)));
        // Nothing is sent. The caller wakes once, when the last job drops its sender.
        let (running, all_done) = mpsc::channel::<()>();
        self.start(jobs.into_iter().enumerate().map(|(place, job)| -> Job {
            let (outcomes, running) = (Arc::clone(&outcomes), running.clone());
            Box::new(move || {
                let outcome = catch_unwind(AssertUnwindSafe(job));
                outcomes.lock().push((place, outcome));
                drop(running);
            })
        }));
        drop(running);
        let _ = all_done.recv();
        let mut outcomes = std::mem::take(&mut *outcomes.lock());
        assert_eq!(outcomes.len(), count, "a job leaves the queue only by running");
        outcomes.sort_by_key(|(place, _)| *place);
        outcomes.into_iter().map(|(_, outcome)| outcome.unwrap_or_else(|panic| resume_unwind(panic))).collect()
    }
}

impl Drop for SyncPool {
    fn drop(&mut self) {
        self.shared.queue.lock().is_closed = true;
        self.shared.changed.notify_all();
    }
}

impl Shared {
    fn work_until_closed(&self) {
        let mut queue = self.queue.lock();
        loop {
            self.changed.wait_while(&mut queue, |queue| queue.jobs.is_empty() && !queue.is_closed);
            let Some(job) = queue.jobs.pop_front() else { return };
            let has_more = !queue.jobs.is_empty();
            queue.busy += 1;
            MutexGuard::unlocked(&mut queue, || {
                // Each thread wakes the next, so that no more of them wake than there are jobs.
                if has_more {
                    self.changed.notify_one();
                }
                job();
            });
            queue.busy -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn jobs_run_at_once_and_always_on_the_same_threads() {
        let (pool, barrier) = (SyncPool::new("test", 4), Arc::new(Barrier::new(4)));
        let mut threads = HashSet::new();
        for _ in 0..50 {
            let jobs = (0..8).map(|number| {
                let barrier = Arc::clone(&barrier);
                move || {
                    barrier.wait();
                    (number, thread::current().id())
                }
            });
            let (numbers, used): (Vec<_>, Vec<_>) = pool.run(jobs.collect()).into_iter().unzip();
            assert_eq!(numbers, Vec::from_iter(0..8));
            threads.extend(used);
        }
        assert_eq!(threads.len(), 4);
    }

    #[test]
    #[should_panic(expected = "job 1 fails")]
    fn a_panic_reaches_the_caller() {
        let jobs = (0..3).map(|number| move || assert!(number != 1, "job {number} fails"));
        SyncPool::new("test", 2).run(jobs.collect());
    }
}
