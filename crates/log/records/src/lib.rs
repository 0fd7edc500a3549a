//! Kafka's RecordBatch v2 ("magic 2"). Batches have the same format on the wire, in Raft entries, in segments
//! and in consumers' memory.
//!
//! This crate parses, builds, verifies, compresses and stamps batches. It does no I/O and reads no clock. All
//! input is untrusted and never causes a panic: every length and count is checked against the remaining bytes
//! before memory is allocated for it.
//!
//! There are three levels of verification:
//! - [`Batch::parse`] checks the frame: length, magic and the ranges of the header fields. O(1).
//! - [`Batch::verify`] checks the CRC32C and the consistency of the header fields. O(bytes).
//! - [`Batch::verify_records`] decompresses and checks every record. O(records).

mod attributes;
mod batch;
mod borrowed_records;
mod builder;
mod compression;
mod decode_record;
mod eraser;
mod error;
mod header;
mod indexed_records;
mod inspect;
mod key_hash;
mod marker;
mod record;
mod record_input;
mod split_batches;
mod stamped_batch;
mod stand_in;
mod transaction_scan;
mod unpacked_batch;
mod varint;
mod verify;

pub use attributes::{Attributes, Compression};
pub use batch::Batch;
pub use borrowed_records::{BorrowedRecord, BorrowedRecords};
pub use builder::BatchBuilder;
pub use compression::{gzip_member, gzip_reader};
pub use eraser::ERASED_HEADER;
pub use error::RecordsError;
pub use header::{BatchHeader, field};
pub use indexed_records::IndexedRecords;
pub use inspect::{Inspector, RecordView};
pub use key_hash::{murmur2, partition_for_hash, partition_for_key};
pub use record::{Header, Record, Records};
pub use split_batches::{Batches, split_batches, split_compacted_batches};
pub use stamped_batch::StampedBatch;
pub use transaction_scan::{AbortedTransactions, TransactionScan};
pub use unpacked_batch::{EncodedRecord, UnpackedBatch};
