//! Sets up logging to stderr, as text or JSON, and the export of traces.

mod filter;
mod recent_problems;
mod traces;

use std::io::{self, IsTerminal as _};

use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, fmt};

use self::filter::full_filter;
pub use self::recent_problems::recent_problems;
use self::traces::Traces;
use crate::error::CliError;
use crate::output::StderrAboveLiveLine;
use crate::serve_config::{LogFormat, ServeConfig};

/// Starts logging for commands other than `serve`. `level` is the default log filter, which `HIGHWATER_LOG`
/// overrides.
pub fn start(level: &str) {
    let wanted = std::env::var("HIGHWATER_LOG").ok();
    let filter = wanted.and_then(|wanted| EnvFilter::try_new(full_filter(&wanted)).ok());
    start_with(
        filter.unwrap_or_else(|| EnvFilter::new(full_filter(level))),
        LogFormat::Text,
        &Traces::default(),
    );
}

/// Starts logging and tracing for `serve`, according to its settings. Must be called within a Tokio runtime,
/// which sends the traces.
///
/// # Errors
/// Returns an error if the trace exporter rejects the collector's address.
pub fn start_configured(config: &ServeConfig) -> Result<Traces, CliError> {
    let traces = Traces::start(config)?;
    start_with(EnvFilter::new(full_filter(&config.log_level)), config.log_format, &traces);
    Ok(traces)
}

fn start_with(filter: EnvFilter, format: LogFormat, traces: &Traces) {
    let log = fmt::layer().with_writer(|| StderrAboveLiveLine);
    let log = match format {
        LogFormat::Text => log.with_ansi(io::stderr().is_terminal()).boxed(),
        LogFormat::Json => log.json().flatten_event(true).boxed(),
    };
    // The log filter does not apply to traces.
    tracing_subscriber::registry()
        .with(log.with_filter(filter))
        .with(recent_problems::layer())
        .with(traces.layer())
        .init();
}
