//! A hook that lets a test run code between two steps of the code under test.

use std::fmt;

/// Callback that runs once, right before the next file write. It can use the disk, which is not locked at that
/// point.
#[derive(Default)]
pub(super) struct WriteHook(pub(super) Option<Box<dyn FnOnce() + Send>>);

impl WriteHook {
    /// Removes the hook and returns it, so that the caller can run it.
    pub(super) fn take(&mut self) -> Option<Box<dyn FnOnce() + Send>> {
        self.0.take()
    }
}

impl fmt::Debug for WriteHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "WriteHook(ordered)" } else { "WriteHook(none)" })
    }
}
