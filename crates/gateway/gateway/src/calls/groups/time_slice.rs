//! Lets other tasks run during a visit of all groups. A small node has only one worker.

/// About a millisecond of work.
const ITEMS_PER_SLICE: usize = 4096;

/// Counts the groups and partitions that a task has visited since it last yielded.
#[derive(Default)]
pub(super) struct TimeSlice(usize);

impl TimeSlice {
    /// Counts a group with this many partitions.
    pub(super) async fn spend(&mut self, partitions: usize) {
        self.0 += 1 + partitions;
        if self.0 >= ITEMS_PER_SLICE {
            self.0 = 0;
            tokio::task::yield_now().await;
        }
    }
}
