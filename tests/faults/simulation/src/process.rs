//! A node's process that can be paused, as by `SIGSTOP`, swapping or a frozen virtual machine.
//!
//! turmoil cannot pause a host. Such a process therefore has a runtime of its own, which the simulator advances between
//! turmoil's steps, and the host runs only the machine's [kernel](crate::kernel).

use std::cell::Cell;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;
use tokio::time::{Instant, advance, sleep};

thread_local! {
    /// While a process runs: the simulated time and the time of its runtime at the start of the step.
    static STEP_START: Cell<Option<(Duration, Instant)>> = const { Cell::new(None) };
}

/// Dropping it kills the process.
pub(crate) struct Process {
    runtime: Runtime,
    tasks: LocalSet,
    /// The simulated time up to which the process has run.
    ran_until: Duration,
    /// The process takes no step before this simulated time.
    pub(crate) paused_until: Duration,
}

impl Process {
    pub(crate) fn start(now: Duration, program: impl Future<Output = ()> + 'static) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let tasks = LocalSet::new();
        tasks.spawn_local(program);
        Self { runtime: runtime.expect("a runtime without IO"), tasks, ran_until: now, paused_until: now }
    }

    /// After a pause, the clocks jump. No timer has fired meanwhile, so the process still believes what it did before.
    pub(crate) fn step(&mut self, now: Duration, tick: Duration) {
        if now < self.paused_until {
            return;
        }
        let missed = now - self.ran_until;
        self.tasks.block_on(&self.runtime, async {
            STEP_START.set(Some((now, Instant::now() + missed)));
            if !missed.is_zero() {
                advance(missed).await;
            }
            sleep(tick).await;
        });
        STEP_START.set(None);
        self.ran_until = now + tick;
    }
}

/// Returns the simulated time since the start of the run, unless the caller is neither a host nor a process.
pub(crate) fn simulated_time() -> Option<Duration> {
    match STEP_START.get() {
        Some((simulated, own)) => Some(simulated + own.elapsed()),
        None => turmoil::in_simulation().then(|| turmoil::sim_elapsed().unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use super::*;

    #[test]
    fn timers_that_expire_during_a_pause_fire_after_it() {
        let (ms, woken_at) = (Duration::from_millis, Rc::new(RefCell::new(Vec::new())));
        let notes = Rc::clone(&woken_at);
        let mut process = Process::start(ms(0), async move {
            loop {
                sleep(ms(9)).await;
                notes.borrow_mut().extend(simulated_time());
            }
        });
        for now in (0..116).step_by(2).map(ms) {
            if now == ms(20) {
                process.paused_until = ms(100);
            }
            process.step(now, ms(2));
        }
        assert_eq!(*woken_at.borrow(), [9, 18, 100, 109].map(ms));
    }
}
