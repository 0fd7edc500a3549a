//! A metric with its name, help text and values. Only this file depends on the Prometheus library.

use std::fmt;

use highwater_types::Distribution;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

/// Microseconds per second. Durations are counted in microseconds and reported in seconds.
pub(super) const MICROS_PER_SECOND: u32 = 1_000_000;

/// Suffix of all counter names. Added automatically by the library.
const COUNTER_SUFFIX: &str = "_total";

/// Labels of a metric's value, as pairs of label name and label value.
type Labels = Vec<(&'static str, String)>;

/// A metric with one value per set of labels.
#[derive(Debug)]
pub(super) struct Family {
    name: &'static str,
    kind: MetricType,
    meaning: String,
    values: Vec<(Labels, Value)>,
}

#[derive(Debug)]
enum Value {
    Whole(u64),
    Real(f64),
    Distribution { counted: Distribution, per_unit: f64 },
}

impl Family {
    fn new<M: Into<String>>(name: &'static str, kind: MetricType, meaning: M) -> Self {
        Self { name, kind, meaning: meaning.into(), values: Vec::new() }
    }

    /// Creates a metric whose value only increases while the node is running. Its name must end in `_total`.
    pub(super) fn counter<M: Into<String>>(name: &'static str, meaning: M) -> Self {
        assert!(name.ends_with(COUNTER_SUFFIX), "{name} is a counter");
        Self::new(name, MetricType::Counter, meaning)
    }

    /// Creates a metric whose value can increase and decrease.
    pub(super) fn gauge<M: Into<String>>(name: &'static str, meaning: M) -> Self {
        Self::new(name, MetricType::Gauge, meaning)
    }

    /// Creates a metric for a distribution of values.
    pub(super) fn histogram<M: Into<String>>(name: &'static str, meaning: M) -> Self {
        Self::new(name, MetricType::Histogram, meaning)
    }

    /// Sets the value of a metric without labels.
    pub(super) fn value(self, value: u64) -> Self {
        self.with(Vec::new(), value)
    }

    /// Calls `set` if the value is known. Otherwise, the metric has only its help text.
    pub(super) fn if_known<T>(self, value: Option<T>, set: fn(Self, T) -> Self) -> Self {
        match value {
            Some(value) => set(self, value),
            None => self,
        }
    }

    /// Like [`Family::value`], but for a fractional value.
    pub(super) fn fraction(mut self, value: f64) -> Self {
        self.values.push((Vec::new(), Value::Real(value)));
        self
    }

    /// Adds the value for a set of labels.
    pub(super) fn with(mut self, labels: Labels, value: u64) -> Self {
        self.values.push((labels, Value::Whole(value)));
        self
    }

    /// Adds a distribution for a set of labels. The values are divided by `per_unit` to convert them to the
    /// unit in the metric's name.
    pub(super) fn distribution(mut self, labels: Labels, counted: Distribution, per_unit: u32) -> Self {
        self.values.push((labels, Value::Distribution { counted, per_unit: f64::from(per_unit) }));
        self
    }

    fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let name = match self.kind {
            MetricType::Counter => self.name.strip_suffix(COUNTER_SUFFIX).unwrap_or(self.name),
            _ => self.name,
        };
        let mut family = encoder.encode_descriptor(name, &self.meaning, None, self.kind)?;
        for (labels, value) in &self.values {
            value.encode(self.kind, &mut family.encode_family(labels)?)?;
        }
        Ok(())
    }
}

impl Value {
    fn encode(&self, kind: MetricType, encoder: &mut MetricEncoder<'_>) -> fmt::Result {
        match (self, kind) {
            (Self::Whole(value), MetricType::Counter) => {
                encoder.encode_counter::<NoLabelSet, _, f64>(value, None)
            }
            (Self::Real(value), MetricType::Counter) => {
                encoder.encode_counter::<NoLabelSet, _, f64>(value, None)
            }
            (Self::Whole(value), _) => encoder.encode_gauge(value),
            (Self::Real(value), _) => encoder.encode_gauge(value),
            (Self::Distribution { counted, per_unit }, _) => {
                let scaled = |value: u64| real(value) / per_unit;
                let buckets: Vec<(f64, u64)> =
                    counted.buckets.iter().map(|(bound, count)| (scaled(*bound), *count)).collect();
                encoder.encode_histogram::<NoLabelSet>(scaled(counted.sum), counted.count(), &buckets, None)
            }
        }
    }
}

/// Converts a count to a floating-point number, the only kind of number in Prometheus. Exact up to 2⁵³.
#[allow(clippy::cast_precision_loss, reason = "Prometheus has no other numbers")]
fn real(value: u64) -> f64 {
    value as f64
}

/// All metrics, in the order in which they are written.
#[derive(Debug)]
struct Page(Vec<Family>);

impl Collector for Page {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|family| family.encode(&mut encoder))
    }
}

/// Renders the metrics in Prometheus text format.
pub(super) fn text(families: Vec<Family>) -> String {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Page(families)));
    let mut text = String::new();
    // Ignore the result, because writing to a string cannot fail.
    let _ = prometheus_text::encode(&mut text, &registry);
    text
}

#[cfg(test)]
mod tests {
    use highwater_types::Histogram;

    use super::*;

    #[test]
    fn all_kinds_of_metrics_are_rendered_for_prometheus() {
        let times = Histogram::new(64);
        times.record(100);
        let shown = text(vec![
            Family::counter("a_total", "A count.").value(7),
            Family::gauge("b", "A size.").with(vec![("group", "a \"b\"\n\\".to_owned())], 2),
            Family::gauge("c", "Nothing yet."),
            Family::histogram("d_seconds", "Times.").distribution(Vec::new(), times.distribution(), 1_000_000),
        ]);
        for part in [
            "# HELP a_total A count.\n# TYPE a_total counter\na_total 7\n",
            "b{group=\"a \\\"b\\\"\\n\\\\\"} 2\n# HELP c Nothing yet.\n# TYPE c gauge\n# HELP d_seconds",
            "d_seconds_bucket{le=\"6.4e-05\"} 0\nd_seconds_bucket{le=\"0.000128\"} 1\n",
            "d_seconds_bucket{le=\"+Inf\"} 1\nd_seconds_sum 0.0001\nd_seconds_count 1\n",
        ] {
            assert!(shown.contains(part), "{part} is not in {shown}");
        }
    }
}
