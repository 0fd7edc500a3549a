//! Offsets that delimit a partition's log.

use highwater_types::Offset;

/// A partition's log start offset (the first readable offset), high watermark (the first offset not yet
/// committed by Raft) and log end offset (the first unwritten offset).
///
/// Invariant: `log_start ≤ high_watermark ≤ log_end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Watermarks {
    log_start: Offset,
    high_watermark: Offset,
    log_end: Offset,
}

impl Watermarks {
    /// Creates the watermarks.
    ///
    /// # Panics
    /// Panics unless `log_start ≤ high_watermark ≤ log_end`.
    pub fn new(log_start: Offset, high_watermark: Offset, log_end: Offset) -> Self {
        assert!(
            log_start <= high_watermark && high_watermark <= log_end,
            "log start {log_start} ≤ high watermark {high_watermark} ≤ log end {log_end} is broken"
        );
        Self { log_start, high_watermark, log_end }
    }

    /// Returns the first readable offset.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// Returns the first offset not yet committed by Raft. All earlier records are stored on a majority of
    /// the replicas.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns the first unwritten offset.
    pub fn log_end(&self) -> Offset {
        self.log_end
    }
}
