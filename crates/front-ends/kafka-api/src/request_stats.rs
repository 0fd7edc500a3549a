//! Durations of Kafka requests, grouped by API, for `/metrics`.

use std::time::Duration;

use highwater_kafka_wire::Api;
use highwater_types::{Distribution, Histogram};

/// Upper bound of the first histogram bucket, in microseconds.
const TIME_FIRST_US: u64 = 64;

/// Durations of all requests since the node started.
pub struct RequestStats {
    /// Durations in microseconds, with one histogram per API in the order of [`Api::ALL`].
    durations_us: Vec<Histogram>,
}

impl RequestStats {
    pub(crate) fn record(&self, api: Api, duration: Duration) {
        if let Some(place) = Api::ALL.iter().position(|known| *known == api) {
            self.durations_us[place].record_time(duration);
        }
    }

    /// Returns the durations by API name. Omits APIs that no client has used.
    pub fn durations_us(&self) -> impl Iterator<Item = (&'static str, Distribution)> {
        let all = Api::ALL.iter().zip(&self.durations_us);
        let named = all.map(|(api, durations)| (api.name(), durations.distribution()));
        named.filter(|(_, durations)| durations.count() > 0)
    }
}

impl Default for RequestStats {
    fn default() -> Self {
        Self { durations_us: Api::ALL.iter().map(|_| Histogram::new(TIME_FIRST_US)).collect() }
    }
}
