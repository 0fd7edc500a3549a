//! `GetTelemetrySubscriptions`: tells clients that the node collects none of their metrics. Without this API,
//! Java clients repeatedly log a warning.

use highwater_kafka_wire::messages::get_telemetry_subscriptions::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use highwater_types::draw_uuid;

use crate::handler::Handler;

/// Interval at which clients send this request. The same as Kafka's default.
const ASK_AGAIN_MS: i32 = 5 * 60 * 1000;
/// Maximum size of a client's metrics. The same as Kafka's default.
const METRICS_BYTES_MAX: i32 = 1 << 20;
/// Kafka's ids of the compression types zstd, lz4, gzip and snappy.
const COMPRESSION_TYPES: [i8; 4] = [4, 3, 1, 2];

impl Handler {
    pub(crate) fn get_telemetry_subscriptions(
        &self,
        request: &GetTelemetrySubscriptionsRequest,
    ) -> GetTelemetrySubscriptionsResponse {
        // Assign an id to a client that has none.
        let client_instance_id = match request.client_instance_id.is_nil() {
            true => draw_uuid(&**self.gateway.random()),
            false => request.client_instance_id,
        };
        GetTelemetrySubscriptionsResponse {
            client_instance_id,
            accepted_compression_types: COMPRESSION_TYPES.to_vec(),
            push_interval_ms: ASK_AGAIN_MS,
            telemetry_max_bytes: METRICS_BYTES_MAX,
            delta_temporality: true,
            ..Default::default()
        }
    }
}
