//! Metric for clients that exceed their quotas.

use std::sync::atomic::Ordering;

use highwater_gateway::quotas::QuotaStats;

use super::family::Family;

pub(super) fn families(stats: &QuotaStats) -> Vec<Family> {
    let family = Family::counter(
        "highwater_throttled_requests_total",
        "Total number of requests that were throttled because the client exceeded its quota, by transfer: \
         produce or consume.",
    );
    let by = |transfer: &str| vec![("transfer", transfer.to_owned())];
    vec![
        family
            .with(by("produce"), stats.produce.load(Ordering::Relaxed))
            .with(by("consume"), stats.consume.load(Ordering::Relaxed)),
    ]
}
