//! Metric for logins with a password or token.

use std::sync::atomic::Ordering;

use highwater_gateway::access::LoginStats;

use super::family::Family;

pub(super) fn families(stats: &LoginStats) -> Vec<Family> {
    let family = Family::counter(
        "highwater_logins_total",
        "Total number of logins with a password or token, by result: accepted or rejected. A client logs in once per \
         connection, and each check of a password takes several milliseconds of CPU time.",
    );
    let by = |result: &str| vec![("result", result.to_owned())];
    vec![
        family
            .with(by("accepted"), stats.accepted.load(Ordering::Relaxed))
            .with(by("rejected"), stats.rejected.load(Ordering::Relaxed)),
    ]
}
