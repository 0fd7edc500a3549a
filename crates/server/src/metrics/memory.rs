//! Metrics for the memory used by requests and responses, and for the limits on this memory.

use highwater_listener::Budgets;

use super::family::Family;

/// Returns the metrics for memory usage and its limits, by purpose.
pub(super) fn families(budgets: &Budgets, in_flight: (u64, u64)) -> Vec<Family> {
    let held = Family::gauge(
        "highwater_held_bytes",
        "Memory held by requests and responses, in bytes, by purpose: requests being received (receive), \
         decoded long lists (decode), large HTTP bodies (receive_http, parse_http), messages of queues (queues), \
         produce requests in flight (produce) and responses that clients have not read yet (answer).",
    );
    let max = Family::gauge(
        "highwater_held_bytes_max",
        "Maximum value of highwater_held_bytes, by purpose. At the maximum, further requests wait and are \
         then rejected with THROTTLED, and frozen clients are disconnected.",
    );
    let produce = ("produce", in_flight.0, in_flight.1);
    let Budgets { inbound, decoded, outbound, http_bodies, http_parsed, queues } = budgets;
    let requests =
        [("receive", inbound), ("decode", decoded), ("receive_http", http_bodies), ("parse_http", http_parsed)]
            .map(|(of, budget)| {
                let capacity = budget.capacity_bytes();
                (of, (capacity - budget.bytes().free_bytes()) as u64, capacity as u64)
            });
    let records = [("answer", outbound), ("queues", queues)]
        .map(|(of, budget)| (of, budget.held_bytes() as u64, budget.capacity_bytes() as u64));
    let others = requests.into_iter().chain(records);
    let (held, max) =
        std::iter::once(produce).chain(others).fold((held, max), |(held, max), (of, bytes, most)| {
            let labels = || vec![("purpose", of.to_owned())];
            (held.with(labels(), bytes), max.with(labels(), most))
        });
    vec![held, max]
}
