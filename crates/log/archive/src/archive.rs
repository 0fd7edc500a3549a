//! A node's use of its bucket: gives each request a deadline, checks what it downloads, and remembers lost objects.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{self, BoxFuture, Either, Shared};
use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, TryStreamExt as _};
use highwater_storage::disk::{Disk, RealDisk, blocking};
use highwater_types::{ClusterId, MetadataVersion, PartitionId, Random, RestorePointId, SystemRandom, mutant};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::cache::Cache;
use crate::losses::Losses;
use crate::pack::{Location, locate};
use crate::{
    ArchiveError, Bucket, BucketError, FormatError, Object, ObjectKey, ObjectRecord, ObjectWriter, Owner,
    RestorePoint, Uplink,
};

/// Includes the retries of the bucket's client. A download gets this time anew whenever bytes arrive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// A slower copy or upload counts as stuck, unless it is an upload on a slow [`Uplink`].
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;
/// S3 takes no more keys in one request.
const DELETED_KEYS_MAX: usize = 1000;
/// Topics may be restored from several points at once.
const RECENT_POINTS_MAX: usize = 16;

type PointDownload = Shared<BoxFuture<'static, Result<Arc<RestorePoint>, ArchiveError>>>;

/// A request was given up after this time.
struct Stuck(Duration);

/// The bucket of one node. All methods return an [`ArchiveError`] if it fails, or if an object is missing or damaged.
pub struct Archive {
    bucket: Arc<dyn Bucket>,
    /// Has further folders of other clusters, and is only read.
    restore_bucket: Option<Arc<dyn Bucket>>,
    cluster: ClusterId,
    /// Only tells whether work may move to another thread, which a simulation forbids.
    disk: Arc<dyn Disk>,
    random: Arc<dyn Random>,
    pub(crate) cache: Cache,
    /// All partitions of a restore need the same point.
    recent_points: Mutex<BTreeMap<RestorePointId, PointDownload>>,
    losses: Mutex<Losses>,
    transfers: Mutex<Transfers>,
    uplink: Uplink,
}

/// A node's traffic with the bucket since its start.
#[derive(Debug, Clone, Copy, Default)]
pub struct Transfers {
    /// Counts only the uploads that have succeeded.
    pub uploaded_bytes: u64,
    /// Counts only the downloads that have succeeded.
    pub downloaded_bytes: u64,
    /// Requests that have failed even after retries.
    pub failures: u64,
}

/// A listing that may pause for any time. It requests a page when it needs one.
pub struct Listing<'a> {
    archive: &'a Archive,
    folder: &'a str,
    keys: BoxStream<'a, Result<String, BucketError>>,
}

impl Listing<'_> {
    /// Must not be called again after the end, or after an error.
    pub async fn next_key(&mut self) -> Result<Option<String>, ArchiveError> {
        self.archive.request(&*self.archive.bucket, "list", self.folder, self.keys.try_next()).await
    }
}

impl Archive {
    /// Sends no request.
    pub fn new(
        bucket: Arc<dyn Bucket>,
        cluster: ClusterId,
        disk: Arc<dyn Disk>,
        random: Arc<dyn Random>,
        cache_bytes_max: usize,
    ) -> Arc<Self> {
        Self::with_restore_bucket(bucket, None, cluster, disk, random, cache_bytes_max)
    }

    /// Like [`Archive::new`], for a command that works on one folder, and reads no cold records.
    pub fn of_command(bucket: &Arc<dyn Bucket>, folder: ClusterId) -> Arc<Self> {
        let disk = Arc::new(RealDisk::new(PathBuf::new()));
        Self::new(Arc::clone(bucket), folder, disk, Arc::new(SystemRandom), 0)
    }

    /// Like [`Archive::new`], and looks for the folders of other clusters in `restore_bucket` too.
    pub fn with_restore_bucket(
        bucket: Arc<dyn Bucket>,
        restore_bucket: Option<Arc<dyn Bucket>>,
        cluster: ClusterId,
        disk: Arc<dyn Disk>,
        random: Arc<dyn Random>,
        cache_bytes_max: usize,
    ) -> Arc<Self> {
        Arc::new(Self {
            bucket,
            restore_bucket,
            cluster,
            disk,
            random,
            cache: Cache::new(cache_bytes_max as u64),
            recent_points: Mutex::default(),
            losses: Mutex::default(),
            transfers: Mutex::default(),
            uplink: Uplink::default(),
        })
    }

    /// Names the bucket, without credentials.
    pub fn address(&self) -> String {
        self.bucket.to_string()
    }

    /// Names the bucket in which a restore looks first.
    pub fn restore_address(&self) -> String {
        self.restore_bucket.as_ref().unwrap_or(&self.bucket).to_string()
    }

    /// Returns whether restores have a bucket of their own.
    pub fn has_restore_bucket(&self) -> bool {
        self.restore_bucket.is_some()
    }

    /// Returns the cluster whose folder this node writes to.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns what the uploads so far say about the link.
    pub fn uplink(&self) -> &Uplink {
        &self.uplink
    }

    /// Returns the counters for metrics.
    pub fn transfers(&self) -> Transfers {
        *self.transfers.lock()
    }

    /// Returns the objects that were recently found missing or damaged.
    pub fn losses(&self) -> Vec<ArchiveError> {
        self.losses.lock().errors()
    }

    /// Returns the error with which an object was recently found missing or damaged.
    pub fn loss_of(&self, object: &ObjectRecord) -> Option<ArchiveError> {
        self.losses.lock().get(&object.key).cloned()
    }

    /// Stops reporting the objects that `is_replaced` accepts.
    pub fn forget_losses(&self, is_replaced: impl Fn(&str) -> bool) {
        self.losses.lock().forget(is_replaced);
    }

    /// Frees what has not been used for a while. Call this regularly.
    pub fn free_memory(&self) {
        self.cache.drop_idle();
        self.recent_points.lock().retain(|_, download| download.peek().is_none());
        self.losses.lock().forget_old();
    }

    /// Draws the key of a new object.
    pub fn new_key(&self, partition: PartitionId, owner: Owner, metadata_version: MetadataVersion) -> String {
        let nonce = self.random.next_u64();
        ObjectKey { cluster: self.cluster, partition, owner, metadata_version, nonce }.to_string()
    }

    /// Uploads an object, unless it has no batch. It is durable on return.
    pub async fn upload(
        &self,
        key: String,
        writer: ObjectWriter,
    ) -> Result<Option<ObjectRecord>, ArchiveError> {
        let Some((record, parts)) = writer.finish(key) else { return Ok(None) };
        match self.put(&record.key, parts).await {
            Err(error) if !mutant!(ReleasedBeforeUpload) => Err(error),
            _ => Ok(Some(record)),
        }
    }

    /// Downloads and checks a whole object.
    pub async fn download(&self, record: &ObjectRecord) -> Result<Object, ArchiveError> {
        self.examine(record).await.map_err(|error| self.noted(error))
    }

    /// Like [`Archive::download`], for an object whose loss is not among this cluster's [`Archive::losses`].
    pub async fn examine(&self, record: &ObjectRecord) -> Result<Object, ArchiveError> {
        let damaged = |reason| ArchiveError::Damaged { key: record.key.clone(), reason };
        let bytes = self.get_unnoted(&record.key, None).await?;
        let decoded = blocking(&*self.disk, move || Object::decode(bytes)).await;
        let object = decoded.map_err(damaged)?;
        if object.file.index_crc != record.file.index_crc {
            return Err(damaged(FormatError::Part("index")));
        }
        self.losses.lock().note_intact(&record.key);
        Ok(object)
    }

    /// Copies an object to a new key. The bucket does that by itself, unless the object is in a pack or elsewhere.
    pub async fn copy(&self, record: &ObjectRecord, key: String) -> Result<ObjectRecord, ArchiveError> {
        self.assert_own(&key);
        if record.is_packed() || self.restore_bucket_for(&record.key).is_some() {
            let bytes = self.get(&record.key, None).await?;
            self.put(&key, vec![bytes]).await?;
        } else {
            let outcome = self.limit_time(record.file.size, self.bucket.copy(&record.key, &key)).await;
            self.explain(&*self.bucket, "copy within", &record.key, outcome)
                .map_err(|error| self.noted(error))?;
        }
        Ok(ObjectRecord { key, ..record.clone() })
    }

    /// Returns a restore point, possibly from memory. The download goes on if the future is dropped.
    pub async fn point(self: &Arc<Self>, id: RestorePointId) -> Result<Arc<RestorePoint>, ArchiveError> {
        let download = {
            let mut recent = self.recent_points.lock();
            let has_room = recent.len() < RECENT_POINTS_MAX || recent.contains_key(&id);
            // Running downloads stay. A failed one is repeated, and finished ones make room for a new point.
            recent.retain(|_, download| download.peek().is_none_or(|point| point.is_ok() && has_room));
            let download = recent.entry(id).or_insert_with(|| {
                let download = Arc::clone(self).download_point(id).boxed().shared();
                tokio::spawn(download.clone());
                download
            });
            download.clone()
        };
        download.await
    }

    /// Downloads and checks a restore point.
    pub async fn download_point(
        self: Arc<Self>,
        id: RestorePointId,
    ) -> Result<Arc<RestorePoint>, ArchiveError> {
        self.examine_point(id).await.map_err(|error| self.noted(error))
    }

    /// Like [`Archive::download_point`], for a point whose loss is not among this cluster's [`Archive::losses`].
    pub async fn examine_point(&self, id: RestorePointId) -> Result<Arc<RestorePoint>, ArchiveError> {
        let key = id.to_string();
        let bytes = self.get_unnoted(&key, None).await?;
        match blocking(&*self.disk, move || RestorePoint::decode_object(bytes)).await {
            Ok(point) if point.id == id => Ok(Arc::new(point)),
            Ok(_) => Err(ArchiveError::Damaged { key, reason: FormatError::Part("name") }),
            Err(reason) => Err(ArchiveError::Damaged { key, reason }),
        }
    }

    /// Lists the restore points of a cluster, oldest first.
    pub async fn points(&self, cluster: ClusterId) -> Result<Vec<RestorePointId>, ArchiveError> {
        let mut points = self.list(&RestorePointId::folder(cluster), |key| RestorePointId::parse(&key)).await?;
        points.sort_unstable();
        points.dedup();
        Ok(points)
    }

    /// Lists the clusters that have a folder in either bucket.
    pub async fn clusters(&self) -> Result<Vec<ClusterId>, ArchiveError> {
        let mut clusters = Vec::<ClusterId>::new();
        for bucket in self.buckets_for("") {
            let folders = self.request(bucket, "list", "", bucket.folders()).await?;
            clusters.extend(folders.iter().filter_map(|folder| folder.parse::<ClusterId>().ok()));
        }
        clusters.sort_unstable();
        clusters.dedup();
        Ok(clusters)
    }

    /// Returns what `select` makes of the keys below a folder. A key that both buckets have comes twice.
    pub async fn list<T>(
        &self,
        folder: &str,
        select: impl Fn(String) -> Option<T>,
    ) -> Result<Vec<T>, ArchiveError> {
        self.list_sizes(folder, |key, _| select(key)).await
    }

    /// Like [`Archive::list`], and `select` also gets the size of each object.
    pub async fn list_sizes<T>(
        &self,
        folder: &str,
        select: impl Fn(String, u64) -> Option<T>,
    ) -> Result<Vec<T>, ArchiveError> {
        let mut selected = Vec::new();
        for bucket in self.buckets_for(folder) {
            let mut keys = bucket.list_sizes(folder);
            while let Some((key, size)) = self.request(bucket, "list", folder, keys.try_next()).await? {
                selected.extend(select(key, size));
            }
        }
        Ok(selected)
    }

    /// Begins to list the keys below a folder.
    pub fn listing<'a>(&'a self, folder: &'a str) -> Listing<'a> {
        Listing { archive: self, folder, keys: self.bucket.list(folder) }
    }

    /// Deletes objects of this cluster.
    pub async fn delete(&self, keys: &[String]) -> Result<(), ArchiveError> {
        for key in keys {
            self.assert_own(key);
        }
        for keys in keys.chunks(DELETED_KEYS_MAX) {
            self.request(&*self.bucket, "delete from", "", self.bucket.delete(keys.to_vec())).await?;
        }
        Ok(())
    }

    /// Stores an object of this cluster. It is durable on return.
    pub async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), ArchiveError> {
        self.assert_own(key);
        let bytes = parts.iter().map(|part| part.len() as u64).sum();
        let began = Instant::now();
        let stuck = pin!(self.uplink.until_stuck(bytes, deadline(bytes)));
        let outcome = match future::select(self.bucket.put(key, parts), stuck).await {
            Either::Left((outcome, _)) => Ok(outcome),
            Either::Right(_) => Err(Stuck(began.elapsed())),
        };
        self.explain(&*self.bucket, "write to", key, outcome)?;
        self.uplink.note_upload(bytes, began.elapsed());
        self.transfers.lock().uploaded_bytes += bytes;
        Ok(())
    }

    /// Reads bytes without checking them. Takes any time, as long as bytes arrive.
    pub async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, ArchiveError> {
        self.get_unnoted(key, range).await.map_err(|error| self.noted(error))
    }

    pub(crate) async fn get_unnoted(
        &self,
        key: &str,
        range: Option<Range<u64>>,
    ) -> Result<Bytes, ArchiveError> {
        let Location { stored_key, bytes_in_pack } = locate(key);
        let start = bytes_in_pack.as_ref().map_or(0, |bytes| bytes.start);
        let range = match range {
            Some(range) => Some(start.saturating_add(range.start)..start.saturating_add(range.end)),
            None => bytes_in_pack,
        };
        // An object is missing only if each bucket says so.
        let mut failure = None;
        for bucket in self.buckets_for(key) {
            let outcome = self.download_until_stuck(bucket, stored_key, range.clone()).await;
            match self.explain(bucket, "read from", key, outcome) {
                Ok(bytes) => {
                    self.transfers.lock().downloaded_bytes += bytes.len() as u64;
                    self.losses.lock().note_present(key);
                    return Ok(bytes);
                }
                Err(ArchiveError::Missing { .. }) => {}
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.unwrap_or_else(|| ArchiveError::Missing { key: key.to_owned() }))
    }

    async fn download_until_stuck(
        &self,
        bucket: &dyn Bucket,
        key: &str,
        range: Option<Range<u64>>,
    ) -> Result<Result<Bytes, BucketError>, Stuck> {
        let progress = Arc::new(Notify::new());
        let stuck = pin!(async { while timeout(REQUEST_TIMEOUT, progress.notified()).await.is_ok() {} });
        match future::select(bucket.download(key, range, Arc::clone(&progress)), stuck).await {
            Either::Left((outcome, _)) => Ok(outcome),
            Either::Right(_) => {
                self.uplink.note_hang();
                Err(Stuck(REQUEST_TIMEOUT))
            }
        }
    }

    /// Returns the buckets that may have a key or a folder. A point may list objects of both: its cluster may have been
    /// lost before it had copied what it borrowed.
    fn buckets_for(&self, key: &str) -> Vec<&dyn Bucket> {
        self.restore_bucket_for(key).into_iter().chain([&*self.bucket]).collect()
    }

    /// A copy of this cluster's folder in the restore bucket must not hide that an object is lost.
    fn restore_bucket_for(&self, key: &str) -> Option<&dyn Bucket> {
        let bucket = self.restore_bucket.as_deref()?;
        let is_own = key.starts_with(&self.cluster.to_string());
        (!is_own).then_some(bucket)
    }

    pub(crate) fn damaged(&self, key: &str, reason: FormatError) -> ArchiveError {
        self.noted(ArchiveError::Damaged { key: key.to_owned(), reason })
    }

    /// Sends a request that transfers no object.
    async fn request<T>(
        &self,
        bucket: &dyn Bucket,
        action: &'static str,
        key: &str,
        request: impl Future<Output = Result<T, BucketError>>,
    ) -> Result<T, ArchiveError> {
        let outcome = self.limit_time(0, request).await;
        self.explain(bucket, action, key, outcome)
    }

    /// Gives a request the time to transfer `bytes`.
    async fn limit_time<T>(&self, bytes: u64, request: impl Future<Output = T>) -> Result<T, Stuck> {
        let began = Instant::now();
        let outcome = timeout(deadline(bytes), request).await;
        // A slow link cannot explain the delay of a request that has nothing to transfer.
        if outcome.is_err() && bytes == 0 {
            self.uplink.note_hang();
        }
        outcome.map_err(|_| Stuck(began.elapsed()))
    }

    /// Turns the outcome of a request into an error for the operator, and counts it.
    fn explain<T>(
        &self,
        bucket: &dyn Bucket,
        action: &'static str,
        key: &str,
        outcome: Result<Result<T, BucketError>, Stuck>,
    ) -> Result<T, ArchiveError> {
        let reason = match outcome {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(BucketError::NotFound)) => return Err(ArchiveError::Missing { key: key.to_owned() }),
            Ok(Err(BucketError::Failed { reason })) => reason,
            Err(Stuck(time)) => format!("no answer within {} s", time.as_secs()),
        };
        self.transfers.lock().failures += 1;
        let reason = format!("{reason}{}", self.advice_on(bucket));
        Err(ArchiveError::Unavailable { action, bucket: bucket.to_string(), reason })
    }

    /// Tells two buckets apart. The advice in a store's reason knows only the settings of the first.
    fn advice_on(&self, bucket: &dyn Bucket) -> &'static str {
        match &self.restore_bucket {
            None => "",
            Some(other) if std::ptr::addr_eq(Arc::as_ptr(other), std::ptr::from_ref(bucket)) => {
                "; this bucket is storage.restore_url: check that address and any RESTORE_AWS_ variables, or remove the \
                 setting and restart the nodes if no restore needs it"
            }
            Some(_) => {
                "; this bucket is storage.url: check that address and its keys, because restores need it too"
            }
        }
    }

    fn noted(&self, error: ArchiveError) -> ArchiveError {
        self.losses.lock().note(&error);
        error
    }

    fn assert_own(&self, key: &str) {
        assert!(
            key.starts_with(&format!("{}/", self.cluster)),
            "a cluster changes only its own folder (B6), not {key}"
        );
    }
}

fn deadline(bytes: u64) -> Duration {
    REQUEST_TIMEOUT + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
}
