//! Handles client requests to delete all records before a given offset.

use highwater_types::Offset;
use tokio::time::Instant;

use crate::command::LogStartReason;
use crate::error::PartitionError;
use crate::partition::Partition;
use crate::replica::Replica;

/// Which records to delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeleteBefore {
    /// All records before this offset.
    Offset(Offset),
    /// All committed records.
    HighWatermark,
}

impl<R: Replica> Partition<R> {
    /// Deletes records and returns the new log start. Succeeds even if the records have already been deleted.
    /// If the future is dropped, the records might still be deleted.
    ///
    /// # Errors
    /// Returns [`PartitionError::OffsetOutOfRange`] if the offset is negative or above the high watermark.
    /// Other errors are the same as for [`Partition::append`].
    pub async fn delete_records(
        &self,
        before: DeleteBefore,
        deadline: Instant,
    ) -> Result<Offset, PartitionError> {
        self.inner.serving_status()?;
        let watermarks = self.inner.watermarks();
        let (log_start, high_watermark) = (watermarks.log_start(), watermarks.high_watermark());
        let offset = match before {
            DeleteBefore::Offset(offset) => offset,
            DeleteBefore::HighWatermark => high_watermark,
        };
        if offset > high_watermark || offset < Offset::ZERO {
            return Err(PartitionError::OffsetOutOfRange { offset, log_start, high_watermark });
        }
        if offset > log_start {
            self.move_log_start(offset, LogStartReason::DeleteRecords, deadline).await?;
        }
        Ok(self.inner.watermarks().log_start())
    }
}
