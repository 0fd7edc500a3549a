//! Limits how fast clients can send records to this node and receive records from it. Each quota applies to a
//! user or to a client id.
//!
//! If a client exceeds its quota, the node delays the client's next request. The exception is the gRPC call
//! `Produce`, which fails with `THROTTLED`. A forwarded call counts toward the quota only on the node that
//! forwards it.

pub mod meter;
mod token_bucket;

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_access::{ANONYMOUS, Quota, QuotaEntity, QuotaKind, SharedMap, Transfer, prefixed_user};
use highwater_broker::Broker;
use highwater_types::limits::{ACCESS_NAME_BYTES_MAX, QUOTA_USES_MAX};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

pub use self::meter::{Counted, Meter};
use self::token_bucket::TokenBucket;
use crate::access::Rights;

/// The quotas that a node enforces on its clients. Clones share their state.
#[derive(Clone)]
pub struct Quotas(Arc<State>);

struct State {
    broker: Arc<Broker>,
    stopping: CancellationToken,
    uses: Mutex<BTreeMap<(Transfer, QuotaEntity), TokenBucket>>,
    stats: Arc<QuotaStats>,
}

/// Number of requests that caused their client to be throttled.
#[derive(Default)]
pub struct QuotaStats {
    /// Requests that wrote records.
    pub produce: AtomicU64,
    /// Requests that read records.
    pub consume: AtomicU64,
}

impl Quotas {
    /// Creates the quotas. Cancelling `stopping` ends all pauses.
    pub(crate) fn new(broker: Arc<Broker>, stopping: CancellationToken) -> Self {
        Self(Arc::new(State { broker, stopping, uses: Mutex::default(), stats: Arc::default() }))
    }

    /// Returns the counters for the metrics.
    pub fn stats(&self) -> Arc<QuotaStats> {
        Arc::clone(&self.0.stats)
    }

    /// Counts records that a client has sent or received. Returns how long the client must pause. Only Kafka
    /// clients have a client id.
    pub(crate) fn count(
        &self,
        transfer: Transfer,
        rights: &Rights,
        client_id: Option<&str>,
        bytes: usize,
    ) -> Duration {
        let pause = self.take(transfer, rights, client_id, bytes);
        if !pause.is_zero() {
            let requests = match transfer {
                Transfer::Produce => &self.0.stats.produce,
                Transfer::Consume => &self.0.stats.consume,
            };
            requests.fetch_add(1, Ordering::Relaxed);
        }
        pause
    }

    /// Returns how long a client must still pause because of records that were counted earlier.
    pub(crate) fn pause(&self, transfer: Transfer, rights: &Rights, client_id: Option<&str>) -> Duration {
        self.take(transfer, rights, client_id, 0)
    }

    /// Waits until a pause has ended or the node shuts down. Cancel-safe.
    pub(crate) async fn wait_until(&self, resume_at: Instant) {
        tokio::select! {
            () = sleep_until(resume_at) => {}
            () = self.0.stopping.cancelled() => {}
        }
    }

    fn take(&self, transfer: Transfer, rights: &Rights, client_id: Option<&str>, bytes: usize) -> Duration {
        let Some(access) = self.0.broker.cluster().access_with_quotas() else { return Duration::ZERO };
        let user = rights.user().unwrap_or(ANONYMOUS);
        let Some((entity, limit)) = find(&access.quotas, transfer, user, client_id) else {
            return Duration::ZERO;
        };
        let now = Instant::now();
        let mut uses = self.0.uses.lock();
        if uses.len() >= QUOTA_USES_MAX {
            uses.retain(|_, bucket| !bucket.is_full(now));
            // Limit the size of the map, because clients can use any number of client ids. Clearing it does
            // little harm: each client gets one more burst.
            if uses.len() > QUOTA_USES_MAX / 2 {
                uses.clear();
            }
        }
        let bucket = uses.entry((transfer, entity)).or_insert_with(|| TokenBucket::full(now));
        bucket.take(bytes, limit, now)
    }
}

/// Returns the limit that applies to a client, and the user or client id whose traffic counts toward it. As in
/// Kafka, a quota for users takes precedence over one for client ids, and a quota for a specific name over the
/// default.
fn find(
    quotas: &SharedMap<QuotaEntity, Quota>,
    transfer: Transfer,
    user: &str,
    client_id: Option<&str>,
) -> Option<(QuotaEntity, NonZeroU64)> {
    let names = [(QuotaKind::User, Some(user)), (QuotaKind::ClientId, client_id)];
    names.into_iter().find_map(|(kind, name)| {
        let name = name?;
        let name = name[..name.floor_char_boundary(ACCESS_NAME_BYTES_MAX)].to_owned();
        let own = QuotaEntity { kind, name: Some(name) };
        let default = QuotaEntity { kind, name: None };
        let limit_of = |entity: &QuotaEntity| {
            let prefixed = || {
                let plain = entity.name.as_deref().unwrap_or(QuotaEntity::DEFAULT);
                let name = (kind == QuotaKind::User).then(|| prefixed_user(plain))?;
                quotas.get(&QuotaEntity { kind, name: Some(name) })?.limit(transfer)
            };
            quotas.get(entity).and_then(|quota| quota.limit(transfer)).or_else(prefixed)
        };
        let limit = limit_of(&own).or_else(|| limit_of(&default));
        Some((own, limit?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_quota_with_a_limit_applies() {
        let quota = |kind, name: Option<&str>, produce| {
            let entity = QuotaEntity { kind, name: name.map(str::to_owned) };
            (entity, Quota { produce: Some(produce), consume: None })
        };
        let user_quotas = [quota(QuotaKind::User, Some("ada"), 1), quota(QuotaKind::User, None, 2)];
        let client_quotas = [quota(QuotaKind::ClientId, Some("app"), 3), quota(QuotaKind::ClientId, None, 4)];
        let all: SharedMap<_, _> = user_quotas.into_iter().chain(client_quotas.clone()).collect();
        let of_clients = SharedMap::from_iter(client_quotas);
        let limit = |quotas, user, client_id| {
            find(quotas, Transfer::Produce, user, client_id).map(|(shared_by, limit)| {
                (shared_by.name.expect("each name has a use of its own"), limit.get())
            })
        };
        assert_eq!(limit(&all, "ada", Some("app")), Some(("ada".to_owned(), 1)));
        assert_eq!(limit(&all, "bob", Some("app")), Some(("bob".to_owned(), 2)));
        assert_eq!(limit(&of_clients, "ada", Some("app")), Some(("app".to_owned(), 3)));
        assert_eq!(limit(&of_clients, "ada", Some("x")), Some(("x".to_owned(), 4)));
        assert_eq!(limit(&of_clients, "ada", None), None, "clients without an id share nothing");
        assert!(find(&all, Transfer::Consume, "ada", Some("app")).is_none());
        let prefixed = [quota(QuotaKind::User, Some("User:ada"), 5), quota(QuotaKind::User, Some("User:*"), 6)];
        let prefixed = SharedMap::from_iter(prefixed);
        assert_eq!(limit(&prefixed, "ada", None), Some(("ada".to_owned(), 5)));
        assert_eq!(limit(&prefixed, "bob", None), Some(("bob".to_owned(), 6)));
    }
}
