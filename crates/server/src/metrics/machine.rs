//! Metrics for a machine that half works.

use highwater_broker::NodeFault;
use highwater_types::Distribution;

use super::family::{Family, MICROS_PER_SECOND};

pub(super) fn families(faults: &[NodeFault], worker_delay_us: Distribution) -> Vec<Family> {
    let by_kind = Family::gauge(
        "highwater_node_faults",
        "Faults that this node has now, by kind: disk_hung, disk_slow, clock_wrong, link_broken (one for each \
         link from or to it), link_slow, port_blocked and memory_short.",
    );
    let by_kind = NodeFault::KINDS.into_iter().fold(by_kind, |family, kind| {
        family.with(
            vec![("kind", kind.to_owned())],
            faults.iter().filter(|fault| fault.kind == kind).count() as u64,
        )
    });
    let delays = Family::histogram(
        "highwater_worker_delay_seconds",
        "Time that a ready task waits for an async worker, sampled ten times a second. Every request waits as \
         long.",
    );
    vec![by_kind, delays.distribution(Vec::new(), worker_delay_us, MICROS_PER_SECOND)]
}
