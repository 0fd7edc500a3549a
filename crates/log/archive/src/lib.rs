//! What a cluster keeps in a bucket: the formats of objects and restore points, how records are read from there, and which
//! objects may be deleted. It also defines the calls that nodes make to each other about the bucket.
//! `docs/internals/backup.md` has the rules B1 to B9.
//!
//! This crate never decides when to upload, and knows neither Raft nor S3.

mod archive;
mod bookmarks;
mod bucket;
mod cache;
mod calls;
mod claim_key;
mod error;
mod exact_read;
mod garbage;
mod losses;
mod manifest;
mod object;
mod object_key;
mod pace;
mod pack;
mod partition_entry;
mod parts;
mod read;
mod replacements;
mod restore_point;
mod sim_bucket;
mod stock;
mod trailer;
mod uplink;
mod wire;

pub use archive::{Archive, Listing, Transfers};
pub use bucket::{Bucket, BucketError};
pub use cache::Download;
pub use calls::{
    Answer, BucketReport, Call, PointKind, PointRequest, ReturnCall, ReturnedPartition, Step, StepAnswer,
    StepCall,
};
pub use claim_key::ClaimKey;
pub use error::ArchiveError;
pub use garbage::Roots;
pub use manifest::{Bounds, Generation, Manifest, ManifestChange, ManifestVersion};
pub use object::{Object, ObjectRecord, ObjectWriter, total_bytes};
pub use object_key::{ObjectKey, Owner};
pub use pack::{Pack, PackKey};
pub use partition_entry::PartitionEntry;
pub use read::Read;
pub use replacements::MissingObject;
pub use restore_point::{RestorePoint, SavedDraft};
pub use sim_bucket::{BucketFaults, SimBucket};
pub use stock::Stock;
pub use trailer::FormatError;
pub use uplink::Uplink;
