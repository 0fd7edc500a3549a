//! Bounds the threads that a `file://` bucket occupies.
//!
//! A call to a hung file system cannot be cancelled, and the node's own disk needs the same pool of threads. So each
//! operation runs in a task that outlives its caller, and counts until it has really ended.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use highwater_archive::{Bucket, BucketError};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::JoinHandle;

use crate::failure::stopped;
use crate::store::Store;

/// An eighth of tokio's blocking pool, so that the rest stays free for the node's own disk.
const THREADS_MAX: usize = 64;
/// `object_store` deletes this many files at a time.
const DELETE_THREADS: u32 = 10;
/// `object_store` reads this many names at a time.
const LISTED_AHEAD_MAX: usize = 1024;

pub(crate) struct Directory {
    store: Arc<Store>,
    threads: Arc<Semaphore>,
}

impl Directory {
    pub(crate) fn new(store: Store) -> Self {
        Self { store: Arc::new(store), threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }

    /// If the caller gives up while it waits for the threads, the operation never starts.
    async fn start<T: Send + 'static>(
        &self,
        threads: u32,
        operation: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let turn = Arc::clone(&self.threads).acquire_many_owned(threads).await;
        tokio::spawn(async move {
            let _turn = turn;
            operation.await
        })
    }

    async fn run<T: Send + 'static>(
        &self,
        threads: u32,
        operation: impl Future<Output = Result<T, BucketError>> + Send + 'static,
    ) -> Result<T, BucketError> {
        self.start(threads, operation).await.await.map_err(|_| stopped())?
    }
}

impl fmt::Display for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.store, f)
    }
}

#[async_trait]
impl Bucket for Directory {
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        let store = Arc::clone(&self.store);
        let key = key.to_owned();
        self.run(1, async move { store.put(&key, parts).await }).await
    }

    async fn download(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        progress: Arc<Notify>,
    ) -> Result<Bytes, BucketError> {
        let store = Arc::clone(&self.store);
        let key = key.to_owned();
        self.run(1, async move { store.download(&key, range, progress).await }).await
    }

    async fn copy(&self, from: &str, to: &str) -> Result<(), BucketError> {
        // The library would make a hard link, which many network file systems lack.
        self.put(to, vec![self.get(from, None).await?]).await
    }

    async fn delete(&self, keys: Vec<String>) -> Result<(), BucketError> {
        let store = Arc::clone(&self.store);
        self.run(DELETE_THREADS, async move { store.delete(keys).await }).await
    }

    fn list_sizes<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<(String, u64), BucketError>> {
        let store = Arc::clone(&self.store);
        let folder = folder.to_owned();
        let (sender, mut listed) = mpsc::channel::<Result<(String, u64), BucketError>>(LISTED_AHEAD_MAX);
        let listing = async move {
            let mut keys = store.list_sizes(&folder);
            while let Some(key) = keys.next().await {
                if sender.send(key).await.is_err() {
                    break;
                }
            }
        };
        let keys = async move {
            // A listing that was cut short must not look complete.
            let task = self.start(1, listing).await;
            let end = task.map(|ended| stream::iter(ended.err().map(|_| Err(stopped())))).flatten_stream();
            stream::poll_fn(move |context| listed.poll_recv(context)).chain(end).boxed()
        };
        keys.flatten_stream().boxed()
    }

    async fn folders(&self) -> Result<Vec<String>, BucketError> {
        let store = Arc::clone(&self.store);
        self.run(1, async move { store.folders().await }).await
    }
}
