//! Exports the spans of gRPC calls to an OpenTelemetry collector, if one is configured.
//!
//! The export never delays a call. Spans that the collector does not accept in time are dropped. A warning is
//! logged when exports start to fail, but not for every failed export.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opentelemetry::trace::TracerProvider as _;
use opentelemetry::{KeyValue, global};
use opentelemetry_otlp::WithExportConfig as _;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData, SpanExporter};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::registry::LookupSpan;

use crate::error::CliError;
use crate::serve_config::ServeConfig;

/// Timeout for sending the remaining spans when the node stops.
const FINISH_DEADLINE: Duration = Duration::from_secs(3);
/// Tracing target for the spans of gRPC calls.
const CALLS: &str = "highwater::calls";
/// Crates used by the exporter. They are not traced, because every export would then create new spans to
/// export.
const EXPORTERS_OWN: [&str; 5] = ["h2", "hyper_util", "opentelemetry", "tonic", "tower"];

#[derive(Default)]
pub struct Traces {
    provider: Option<SdkTracerProvider>,
}

impl Traces {
    /// Starts the exporter if a collector is configured. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if the collector's address is invalid. Does not check whether a collector responds
    /// there.
    pub(super) fn start(config: &ServeConfig) -> Result<Self, CliError> {
        let Some(endpoint) = &config.otlp_endpoint else { return Ok(Self::default()) };
        let exporter = opentelemetry_otlp::SpanExporter::builder()
            .with_tonic()
            .with_endpoint(format!("http://{endpoint}"))
            .build()
            .map_err(|error| CliError::Traces { endpoint: endpoint.clone(), reason: error.to_string() })?;
        let resource = Resource::builder()
            .with_service_name("highwater")
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_attribute(KeyValue::new("service.instance.id", config.node.node.to_string()))
            .build();
        let provider = SdkTracerProvider::builder()
            .with_resource(resource)
            .with_sampler(Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(config.trace_share))))
            .with_batch_exporter(ReportingExporter {
                exporter,
                endpoint: endpoint.clone(),
                is_failing: AtomicBool::new(false),
            })
            .build();
        global::set_text_map_propagator(TraceContextPropagator::new());
        Ok(Self { provider: Some(provider) })
    }

    /// Returns the layer that records spans, or `None` if no collector is configured.
    pub(super) fn layer<S>(&self) -> Option<impl Layer<S> + use<S>>
    where
        S: tracing::Subscriber + for<'span> LookupSpan<'span>,
    {
        let tracer = self.provider.as_ref()?.tracer("highwater");
        let own = EXPORTERS_OWN.map(|target| (target, LevelFilter::OFF));
        let filter = Targets::new()
            .with_default(LevelFilter::INFO)
            .with_target(CALLS, LevelFilter::DEBUG)
            .with_targets(own);
        Some(tracing_opentelemetry::layer().with_tracer(tracer).with_filter(filter))
    }

    pub fn finish(self) {
        if let Some(provider) = self.provider
            && let Err(error) = provider.shutdown_with_timeout(FINISH_DEADLINE)
        {
            tracing::debug!(%error, "the last traces were not sent");
        }
    }
}

/// Wraps an exporter and logs when exports start to fail and when they recover.
#[derive(Debug)]
struct ReportingExporter<E> {
    exporter: E,
    endpoint: String,
    is_failing: AtomicBool,
}

impl<E: SpanExporter> SpanExporter for ReportingExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        let sent = self.exporter.export(batch).await;
        let failed = self.is_failing.swap(sent.is_err(), Ordering::Relaxed);
        let endpoint = &self.endpoint;
        match &sent {
            Err(error) if !failed => tracing::warn!(
                endpoint, spans, %error,
                "the collector of telemetry.otlp_endpoint does not accept traces; they are lost until it does"
            ),
            Ok(()) if failed => tracing::info!(endpoint, "the collector accepts traces again"),
            _ => {}
        }
        sent
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.exporter.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}
