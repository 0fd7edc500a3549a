//! Cache of topic metadata for a producer. Queries the cluster on first use of a topic. Refreshes the metadata
//! when it exceeds its maximum age, or when a response shows that it is stale.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::topic::TopicMetadata;

/// Maximum number of topics with a running background lookup or an uncollected lookup error.
const LOOKUPS_MAX: usize = 64;
/// Timeout for a background lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct Known {
    topic: Arc<TopicMetadata>,
    /// `None` if the topic may have grown since.
    loaded: Option<Instant>,
    generation: u64,
}

/// Topic metadata cache of one producer.
pub(crate) struct TopicCache {
    cluster: Arc<Cluster>,
    age_max: Duration,
    known: RwLock<HashMap<String, Known>>,
    /// Background lookups by topic name. `None` while the lookup is running. Errors are kept until a caller
    /// collects them.
    lookups: Mutex<HashMap<String, Option<ClientError>>>,
}

impl TopicCache {
    pub(crate) fn new(cluster: Arc<Cluster>, age_max: Duration) -> Self {
        Self { cluster, age_max, known: RwLock::default(), lookups: Mutex::default() }
    }

    /// Returns a topic's metadata if it is cached, belongs to `generation` and has not expired.
    pub(crate) fn find_fresh(&self, name: &str, generation: u64) -> Option<Arc<TopicMetadata>> {
        let known = self.known.read();
        let known = known.get(name).filter(|known| known.generation == generation && self.is_fresh(known))?;
        Some(Arc::clone(&known.topic))
    }

    /// Returns a topic's metadata, querying the cluster if necessary. Uses cached metadata only if it belongs
    /// to `generation`. If nothing usable is cached, retries failed queries until the deadline.
    pub(crate) async fn get(
        &self,
        name: &str,
        generation: u64,
        deadline: Instant,
    ) -> Result<Arc<TopicMetadata>, ClientError> {
        let known = self.find(name, generation);
        if let Some(known) = &known
            && self.is_fresh(known)
        {
            return Ok(Arc::clone(&known.topic));
        }
        let mut backoff = self.cluster.config.backoff();
        loop {
            let error = match self.cluster.topic(name).await {
                Ok(topic) => return Ok(self.remember(name, Arc::new(topic), generation)),
                Err(error) => error,
            };
            match &known {
                // Expired metadata remains usable while the cluster is unreachable.
                Some(known) if error.is_retriable() => {
                    return Ok(self.remember(name, Arc::clone(&known.topic), generation));
                }
                _ if !error.is_retriable() => {
                    self.known.write().remove(name);
                    return Err(error);
                }
                _ => {}
            }
            let retry_at = Instant::now() + backoff.next_wait();
            if retry_at >= deadline {
                return Err(error);
            }
            tokio::time::sleep_until(retry_at).await;
        }
    }

    /// Returns a topic's metadata without blocking. If it is missing or expired, starts a background lookup.
    ///
    /// # Errors
    /// Returns an error if the topic has not been loaded yet or its last lookup failed. Each lookup error is
    /// returned only once.
    pub(crate) fn get_now(
        self: &Arc<Self>,
        name: &str,
        generation: u64,
    ) -> Result<Arc<TopicMetadata>, ClientError> {
        let known = self.find(name, generation);
        if !known.as_ref().is_some_and(|known| self.is_fresh(known)) {
            self.look_up(name, generation)?;
        }
        known.map(|known| known.topic).ok_or_else(|| ClientError::TopicLoading { topic: name.to_owned() })
    }

    /// Makes the next use of a topic query the cluster.
    pub(crate) fn expire(&self, name: &str) {
        if let Some(known) = self.known.write().get_mut(name) {
            known.loaded = None;
        }
    }

    fn look_up(self: &Arc<Self>, name: &str, generation: u64) -> Result<(), ClientError> {
        let mut lookups = self.lookups.lock();
        match lookups.get(name) {
            Some(None) => return Ok(()),
            Some(Some(_)) => return lookups.remove(name).flatten().map_or(Ok(()), Err),
            None => {}
        }
        if lookups.len() >= LOOKUPS_MAX {
            // Make room by discarding errors that no caller has collected.
            lookups.retain(|_, failure| failure.is_none());
        }
        if lookups.len() < LOOKUPS_MAX {
            lookups.insert(name.to_owned(), None);
            let (topics, name) = (Arc::clone(self), name.to_owned());
            tokio::spawn(async move {
                let outcome = topics.get(&name, generation, Instant::now() + LOOKUP_TIMEOUT).await;
                let mut lookups = topics.lookups.lock();
                match outcome {
                    Ok(_) => lookups.remove(&name),
                    Err(error) => lookups.insert(name, Some(error)),
                };
            });
        }
        Ok(())
    }

    fn find(&self, name: &str, generation: u64) -> Option<Known> {
        self.known.read().get(name).filter(|known| known.generation == generation).cloned()
    }

    fn is_fresh(&self, known: &Known) -> bool {
        known.loaded.is_some_and(|loaded| loaded.elapsed() < self.age_max)
    }

    fn remember(&self, name: &str, topic: Arc<TopicMetadata>, generation: u64) -> Arc<TopicMetadata> {
        let known = Known { topic: Arc::clone(&topic), loaded: Some(Instant::now()), generation };
        self.known.write().insert(name.to_owned(), known);
        topic
    }
}
