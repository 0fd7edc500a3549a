//! A mutex whose holder may wait for the disk. An async worker that finds it locked first gives its tasks to another
//! thread.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::blocking_in_place;

/// A write to the page cache ends within this time, so that is not worth another thread.
const PATIENCE: Duration = Duration::from_micros(500);
/// A few of the scheduler's time slices.
const LONG_PATIENCE: Duration = Duration::from_millis(20);

/// Guards state whose owner does I/O.
pub struct DiskMutex<T>(Mutex<T>);

impl<T> DiskMutex<T> {
    /// Creates an unlocked mutex.
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    /// Waits for as long as the disk takes.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.try_lock_for(PATIENCE).unwrap_or_else(|| blocking_in_place(|| self.0.lock()))
    }

    /// Waits for a holder that writes to the page cache or has lost its core, but not for one that reads the disk. Not
    /// for async workers.
    pub fn try_lock_patiently(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock_for(LONG_PATIENCE)
    }

    /// Never waits.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock()
    }
}
