//! Reads the ends of a log from the answer to a query for `OFFSET_PLACE_LATEST`.

use highwater_types::{HighWatermark, LastStableOffset, LogEnds, Offset};

use crate::v1::FoundOffset;

impl FoundOffset {
    /// Returns the ends of the log. The query must have been for `OFFSET_PLACE_LATEST`.
    pub fn log_ends(&self) -> LogEnds {
        // Nodes up to version 0.3 do not send the high watermark. It is at least as high as their other ends.
        let high_watermark = self.high_watermark.unwrap_or(self.offset().max(self.records_end()));
        LogEnds::new(
            LastStableOffset(Offset(self.offset())),
            HighWatermark(Offset(high_watermark)),
            self.records_end.map(Offset),
        )
    }
}
