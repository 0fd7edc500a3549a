//! What a node needs of an object store.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;
use tokio::sync::Notify;

/// An object store. Keys are separated into folders by `/`. A request that has failed, or whose future was dropped, may still
/// take effect at any later time. The text form names the bucket, and has no credentials.
#[async_trait]
pub trait Bucket: fmt::Display + Send + Sync + 'static {
    /// Stores the concatenated parts. Readers see all of the object or nothing, and it is durable on return.
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), BucketError>;

    /// Reads an object or a part of it. Returns fewer bytes if the object ends early.
    async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        self.download(key, range, Arc::default()).await
    }

    /// Like [`Bucket::get`], and notifies `progress` whenever bytes arrive.
    async fn download(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        progress: Arc<Notify>,
    ) -> Result<Bytes, BucketError>;

    /// Copies an object within the store.
    async fn copy(&self, from: &str, to: &str) -> Result<(), BucketError>;

    /// Succeeds also for keys that do not exist.
    async fn delete(&self, keys: Vec<String>) -> Result<(), BucketError>;

    /// Returns the keys below a folder with the sizes of their objects, at any depth and in any order.
    fn list_sizes<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<(String, u64), BucketError>>;

    /// Like [`Bucket::list_sizes`], but returns only the keys.
    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, BucketError>> {
        Box::pin(self.list_sizes(folder).map_ok(|(key, _)| key))
    }

    /// Returns the names of the top folders.
    async fn folders(&self) -> Result<Vec<String>, BucketError>;
}

impl fmt::Debug for dyn Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Why a request has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// The store works, and has no such key.
    #[error("there is no such object")]
    NotFound,
    /// The store is not reachable, or has refused the request.
    #[error("{reason}")]
    Failed {
        /// The reason contains no credentials, because clients and logs show it.
        reason: String,
    },
}
