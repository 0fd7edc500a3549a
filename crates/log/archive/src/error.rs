//! Why work with the bucket has failed.

use highwater_types::ErrorCode;

use crate::FormatError;

/// A failure of the bucket, or of one object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// The node lacks the setting.
    #[error(
        "this node has no bucket: give all nodes the same storage.url, and restart them, or start `highwater dev` \
         with --bucket DIR"
    )]
    NoBucket,
    /// A later attempt may succeed.
    #[error("cannot {action} {bucket}: {reason}")]
    Unavailable {
        /// What the node has tried, such as `read from`.
        action: &'static str,
        /// The bucket's address.
        bucket: String,
        /// What the store or the network has said.
        reason: String,
    },
    /// Somebody else has deleted an object, or this is the wrong bucket.
    #[error("the object {key} is missing from the bucket")]
    Missing {
        /// The object's key, relative to `storage.url`.
        key: String,
    },
    /// An object has other bytes than were uploaded.
    #[error("the object {key} in the bucket cannot be used: {reason}")]
    Damaged {
        /// The object's key, relative to `storage.url`.
        key: String,
        /// What is wrong with it.
        reason: FormatError,
    },
}

impl ArchiveError {
    /// Returns the object that is missing or damaged. Repeating the request does not help then.
    pub fn lost_object(&self) -> Option<&str> {
        match self {
            Self::Missing { key } | Self::Damaged { key, .. } => Some(key),
            Self::NoBucket | Self::Unavailable { .. } => None,
        }
    }

    /// Returns the code for clients.
    pub fn code(&self) -> ErrorCode {
        if self.lost_object().is_some() { ErrorCode::Quarantined } else { ErrorCode::Unavailable }
    }
}
