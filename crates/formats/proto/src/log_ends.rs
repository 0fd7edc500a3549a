//! Reads the ends of a log from the answer to a query for `OFFSET_PLACE_LATEST`, and the offsets of fetched records.

use highwater_types::{FetchedOffsets, HighWatermark, LastStableOffset, LogEnds, Offset};

use crate::v1::{FoundOffset, RecordData};

impl FoundOffset {
    /// Returns the ends of the log. The query must have been for `OFFSET_PLACE_LATEST`.
    pub fn log_ends(&self) -> LogEnds {
        // An answer without it must not break the order of the ends.
        let high_watermark = self.high_watermark.unwrap_or(self.offset().max(self.records_end()));
        LogEnds::new(
            LastStableOffset(Offset(self.offset())),
            HighWatermark(Offset(high_watermark)),
            self.records_end.map(Offset),
        )
    }
}

impl RecordData {
    /// Returns the offsets of the records. The fetch must have been for `RECORD_FORMAT_RECORDS`.
    pub fn offsets(&self) -> FetchedOffsets {
        let records = self.records.iter().map(|record| Offset(record.offset())).collect();
        FetchedOffsets { records, next: Offset(self.next_offset) }
    }
}
