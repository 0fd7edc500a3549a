//! Decides when a checkpoint is due.
//!
//! A long journal slows down recovery. A checkpoint is therefore due after a certain number of new frames, or
//! once the live files have reached a certain size. A checkpoint is also due when the disk is full, because it
//! can free the space held by old files and segments.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use highwater_types::limits;
use tokio::sync::Notify;

use super::options::JournalOptions;
use super::write::Writer;

#[derive(Default)]
pub(super) struct CheckpointTrigger {
    due: Notify,
    /// Value of `Writer::frames_written` when the number of frames last triggered a checkpoint.
    frames_at_checkpoint: AtomicU64,
    /// Generation of the current file when the size of the live files last triggered a checkpoint.
    generation_at_checkpoint: AtomicU64,
}

impl CheckpointTrigger {
    /// Waits until a checkpoint is due. Cancel-safe.
    pub(super) async fn due(&self) {
        self.due.notified().await;
    }

    pub(super) fn request(&self) {
        self.due.notify_one();
    }

    /// Requests a checkpoint if the journal has grown enough. `live_bytes` is the total size of its live
    /// files.
    pub(super) fn request_if_due(&self, writer: &Writer, live_bytes: u64, options: &JournalOptions) {
        let frames = writer.frames_written();
        if frames >= self.frames_at_checkpoint.load(Relaxed) + limits::JOURNAL_CHECKPOINT_FRAMES {
            self.frames_at_checkpoint.store(frames, Relaxed);
            self.request();
        }
        // A checkpoint syncs every busy partition, so request one per file, when the file is a quarter full. By then,
        // the previous file's entries are usually applied, and it can be recycled before a spare file is needed.
        let generation = writer.progress().next.generation;
        if live_bytes >= options.checkpoint_bytes
            && writer.room_in_file() <= writer.capacity() / 4 * 3
            && self.generation_at_checkpoint.swap(generation, Relaxed) != generation
        {
            self.request();
        }
    }
}
