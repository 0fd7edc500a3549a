//! Implements [`Bucket`] with `object_store`, which signs and repeats requests, and follows the pages of a listing.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryFutureExt as _};
use highwater_archive::{Bucket, BucketError};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt as _};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::task::spawn_blocking;

use crate::failure::{explain, stopped};
use crate::{body, private_file};

pub(crate) struct Store {
    pub(crate) objects: Arc<dyn ObjectStore>,
    pub(crate) address: String,
    pub(crate) prefix: Path,
    pub(crate) directory: Option<PathBuf>,
    pub(crate) secrets: Vec<String>,
}

impl Store {
    fn path(&self, key: &str) -> Path {
        self.prefix.parts().chain(key.split('/').map(Into::into)).collect()
    }

    fn key(&self, path: &Path) -> String {
        path.prefix_match(&self.prefix).into_iter().flatten().collect::<Path>().into()
    }

    fn failed(&self, error: &object_store::Error) -> BucketError {
        explain(error, &self.secrets)
    }

    /// A missing directory is an outage, such as a lost mount. It must not be created, and its objects are not lost.
    async fn check_directory(&self) -> Result<(), BucketError> {
        let Some(directory) = self.directory.clone() else { return Ok(()) };
        match spawn_blocking(move || directory.is_dir()).await {
            Ok(true) => Ok(()),
            _ => Err(BucketError::Failed {
                reason: "the directory does not exist: create it, or mount it".to_owned(),
            }),
        }
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

#[async_trait]
impl Bucket for Store {
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        self.check_directory().await?;
        if let Some(directory) = self.directory.clone() {
            let key = PathBuf::from(String::from(key.split('/').collect::<Path>()));
            let written = spawn_blocking(move || private_file::write(&directory, &key, &parts)).await;
            return written
                .map_err(|_| stopped())?
                .map_err(|error| BucketError::Failed { reason: error.to_string() });
        }
        let objects = Arc::clone(&self.objects);
        let path = self.path(key);
        let (mut sender, stored) = oneshot::channel();
        // The signature and the checksum share one hash of the whole object, which would hold up a worker's producers.
        spawn_blocking(move || {
            Handle::current().block_on(async {
                tokio::select! {
                    result = objects.put(&path, parts.into_iter().collect()) => drop(sender.send(result)),
                    () = sender.closed() => {}
                }
            });
        });
        let stored = stored.await.map_err(|_| stopped())?;
        stored.map(drop).map_err(|error| match self.failed(&error) {
            BucketError::NotFound => {
                BucketError::Failed { reason: "404 Not Found: is the endpoint an S3 server?".to_owned() }
            }
            failed => failed,
        })
    }

    async fn download(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        progress: Arc<Notify>,
    ) -> Result<Bytes, BucketError> {
        self.check_directory().await?;
        let path = self.path(key);
        let start = range.as_ref().map(|range| range.start);
        match (self.objects.get_opts(&path, GetOptions::new().with_range(range)).await, start) {
            (Ok(found), _) => body::receive(found, progress).await.map_err(|error| self.failed(&error)),
            // Stores refuse a range behind the end. An object that was cut short must not look like an outage.
            (Err(_), Some(start)) if self.objects.head(&path).await.is_ok_and(|found| found.size <= start) => {
                Ok(Bytes::new())
            }
            (Err(error), _) => Err(self.failed(&error)),
        }
    }

    async fn copy(&self, from: &str, to: &str) -> Result<(), BucketError> {
        self.objects.copy(&self.path(from), &self.path(to)).await.map_err(|error| self.failed(&error))?;
        // S3 may report the failure of a copy with status 200, and the library knows only some of those errors.
        self.objects.head(&self.path(to)).await.map(drop).map_err(|error| BucketError::Failed {
            reason: format!("the copy has not arrived: {}", self.failed(&error)),
        })
    }

    async fn delete(&self, keys: Vec<String>) -> Result<(), BucketError> {
        self.check_directory().await?;
        let paths: Vec<_> = keys.iter().map(|key| Ok(self.path(key))).collect();
        let results: Vec<_> = self.objects.delete_stream(stream::iter(paths).boxed()).collect().await;
        let mut errors = results.iter().filter_map(|result| Some(self.failed(result.as_ref().err()?)));
        errors.find(|error| *error != BucketError::NotFound).map_or(Ok(()), Err)
    }

    fn list_sizes<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<(String, u64), BucketError>> {
        let found = self.objects.list(Some(&self.path(folder)));
        let keys = found.map(|found| {
            found.map(|found| (self.key(&found.location), found.size)).map_err(|error| self.failed(&error))
        });
        self.check_directory().map_ok(|()| keys).try_flatten_stream().boxed()
    }

    async fn folders(&self) -> Result<Vec<String>, BucketError> {
        self.check_directory().await?;
        let found =
            self.objects.list_with_delimiter(Some(&self.prefix)).await.map_err(|error| self.failed(&error))?;
        Ok(found.common_prefixes.iter().map(|folder| self.key(folder)).collect())
    }
}
