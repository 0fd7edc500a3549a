//! `highwater backup copy`: keeps restore points in the bucket of a second site. `docs/internals/backup.md` has the rules S1
//! to S4.
//!
//! It only reads the first bucket, and has no state but the second one.

mod bucket_copy;
mod error;
mod kept_points;

pub(crate) use bucket_copy::{BucketCopy, Round};
pub(crate) use error::CopyError;
