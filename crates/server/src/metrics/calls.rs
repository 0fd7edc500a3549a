//! Metrics for gRPC calls, Kafka requests and client connections.

use highwater_grpc_api::CallStats;
use highwater_kafka_api::RequestStats;
use highwater_listener::connection_limit::Slots;

use super::family::{Family, MICROS_PER_SECOND};

pub(super) fn families(
    calls: &CallStats,
    kafka: &RequestStats,
    connections: &[(&'static str, Slots)],
) -> Vec<Family> {
    let mut ended = Family::counter(
        "highwater_requests_total",
        "Total number of completed gRPC calls, by service, method and status code. A stream counts as one \
         call.",
    );
    let mut open = Family::gauge(
        "highwater_requests_in_progress",
        "Number of gRPC calls in progress, by service and method.",
    );
    let mut durations = Family::histogram(
        "highwater_request_duration_seconds",
        "Time from the start of a gRPC request to the end of the response, by service and method. Excludes \
         streams.",
    );
    for method in calls.methods().filter(|method| method.was_called()) {
        let labels = || vec![("service", method.service.clone()), ("method", method.name.clone())];
        for (code, count) in method.ended() {
            let mut labels = labels();
            labels.push(("code", code.to_owned()));
            ended = ended.with(labels, count);
        }
        open = open.with(labels(), method.open());
        if !method.is_stream {
            durations = durations.distribution(labels(), method.duration_us.distribution(), MICROS_PER_SECOND);
        }
    }
    let kafka_durations = kafka.durations_us().fold(
        Family::histogram(
            "highwater_kafka_request_duration_seconds",
            "Time from receiving a Kafka request to sending the response, by API. For Fetch, includes waiting \
             for new records.",
        ),
        |family, (api, durations)| {
            family.distribution(vec![("api", api.to_owned())], durations, MICROS_PER_SECOND)
        },
    );
    let by = |listener: &str| vec![("listener", listener.to_owned())];
    let each = |family, value: fn(&Slots) -> u64| {
        connections.iter().fold(family, |family: Family, (of, slots)| family.with(by(of), value(slots)))
    };
    vec![
        ended,
        open,
        durations,
        kafka_durations,
        each(
            Family::gauge("highwater_connections", "Number of open client connections, by listener."),
            Slots::taken,
        ),
        each(
            Family::gauge("highwater_connections_max", "Maximum number of client connections, by listener."),
            Slots::max,
        ),
        each(
            Family::counter(
                "highwater_connections_refused_total",
                "Total number of client connections rejected because of the connection limit, by listener.",
            ),
            Slots::refused,
        ),
    ]
}
