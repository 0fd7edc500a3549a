//! A bucket in memory for simulations. It is slow, fails, and carries out requests long after it has reported their failure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryFutureExt as _};
use highwater_types::{Gather as _, Random};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{Bucket, BucketError};

/// A late request takes effect after up to this many others. Simulated machines share no clock.
const LATE_REQUESTS_MAX: u64 = 200;

type Objects = BTreeMap<String, Bytes>;
type Change = Box<dyn FnOnce(&mut Objects) -> Result<(), BucketError> + Send>;

/// The simulated bucket.
pub struct SimBucket {
    random: Arc<dyn Random>,
    state: Mutex<State>,
}

/// How badly a [`SimBucket`] works.
#[derive(Debug, Clone, Copy, Default)]
pub struct BucketFaults {
    /// Each request takes up to this long to arrive, and its answer too.
    pub delay_max: Duration,
    /// Share of requests that report a failure. Half of them take effect later.
    pub failure_percent: u64,
}

#[derive(Default)]
struct State {
    objects: Objects,
    faults: BucketFaults,
    time_per_kib: Option<Duration>,
    requests: u64,
    late: Vec<(u64, Change)>,
}

impl SimBucket {
    /// Returns an empty bucket that works.
    pub fn new(random: Arc<dyn Random>) -> Arc<Self> {
        Arc::new(Self { random, state: Mutex::default() })
    }

    /// Applies to later requests.
    pub fn set_faults(&self, faults: BucketFaults) {
        self.state.lock().faults = faults;
    }

    /// Slows down all downloads, also those that have begun.
    pub fn set_time_per_kib(&self, time: Duration) {
        self.state.lock().time_per_kib = Some(time);
    }

    /// Looks at the objects or damages them, without a request.
    pub fn with_objects<T>(&self, visit: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T) -> T {
        visit(&mut self.state.lock().objects)
    }

    async fn travel(&self) {
        let delay = self.state.lock().faults.delay_max * (self.random.next_u64() % 101) as u32 / 100;
        tokio::time::sleep(delay).await;
    }

    async fn arrive(&self) -> Result<(), BucketError> {
        self.travel().await;
        let State { objects, faults, requests, late, .. } = &mut *self.state.lock();
        *requests += 1;
        late.extract_if(.., |(due, _)| due <= requests).for_each(|(_, change)| drop(change(objects)));
        if self.random.next_u64() % 100 < faults.failure_percent {
            return Err(BucketError::Failed { reason: "503 Slow Down".to_owned() });
        }
        Ok(())
    }

    async fn read<T>(&self, read: impl FnOnce(&mut Objects) -> T) -> Result<T, BucketError> {
        let answer = self.arrive().await.map(|()| self.with_objects(read));
        self.travel().await;
        answer
    }

    async fn change(&self, change: Change) -> Result<(), BucketError> {
        let answer = match self.arrive().await {
            Ok(()) => self.with_objects(change),
            failed => {
                // Half of the requests that fail still take effect later.
                let delay = self.random.next_u64() % (2 * LATE_REQUESTS_MAX);
                if delay < LATE_REQUESTS_MAX {
                    let mut state = self.state.lock();
                    let due = state.requests + delay;
                    state.late.push((due, change));
                }
                failed
            }
        };
        self.travel().await;
        answer
    }
}

impl fmt::Display for SimBucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the simulated bucket")
    }
}

#[async_trait]
impl Bucket for SimBucket {
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        let key = key.to_owned();
        let bytes = parts.concat();
        self.change(Box::new(|objects| {
            objects.insert(key, bytes.into());
            Ok(())
        }))
        .await
    }

    async fn download(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        progress: Arc<Notify>,
    ) -> Result<Bytes, BucketError> {
        let bytes = self.read(|objects| objects.get(key).cloned()).await?.ok_or(BucketError::NotFound)?;
        let Range { start, end } = range.unwrap_or(0..u64::MAX);
        let bytes = bytes.slice(bytes.len().min(start as usize)..bytes.len().min(end as usize));
        for _ in 0..bytes.len().div_ceil(1 << 10) {
            let Some(time) = self.state.lock().time_per_kib else { break };
            tokio::time::sleep(time).await;
            progress.notify_one();
        }
        Ok(bytes)
    }

    async fn copy(&self, from: &str, to: &str) -> Result<(), BucketError> {
        self.put(to, vec![self.get(from, None).await?]).await
    }

    async fn delete(&self, keys: Vec<String>) -> Result<(), BucketError> {
        self.change(Box::new(move |objects| {
            keys.iter().for_each(|key| drop(objects.remove(key)));
            Ok(())
        }))
        .await
    }

    fn list_sizes<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<(String, u64), BucketError>> {
        let prefix = format!("{folder}/");
        let keys = self.read(move |objects| {
            let below = objects.iter().filter(|(key, _)| key.starts_with(&prefix));
            below.map(|(key, bytes)| Ok((key.clone(), bytes.len() as u64))).collect::<Vec<_>>()
        });
        keys.map_ok(stream::iter).try_flatten_stream().boxed()
    }

    async fn folders(&self) -> Result<Vec<String>, BucketError> {
        let folder = |key: &String| Some(key.split_once('/')?.0.to_owned());
        self.read(|objects| objects.keys().filter_map(folder).gather::<BTreeSet<_>>().into_iter().collect())
            .await
    }
}
