//! Sets up logging to stderr, as text or JSON, and the export of traces.
//!
//! openraft logs normal events, such as a stopped group or an unreachable peer, as errors. Its messages are
//! therefore suppressed unless the log filter names openraft. The `consensus` crate logs the important events
//! itself.

mod traces;

use std::io::{self, IsTerminal as _};

use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, fmt};

use self::traces::Traces;
use crate::error::CliError;
use crate::output::StderrAboveLiveLine;
use crate::serve_config::{LogFormat, ServeConfig};

const OPENRAFT: &str = "openraft";
/// The crates that a level for `highwater_server` also applies to. Released configurations rely on this.
const SERVER_PARTS: [&str; 6] = ["gateway", "listener", "queues", "grpc_api", "kafka_api", "amqp_api"];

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

/// Adds the directives that a user's filter implies. They come first, so that the user's own win.
fn full_filter(filter: &str) -> String {
    let levels = filter.split(',').filter_map(|directive| directive.trim().strip_prefix("highwater_server="));
    let parts: String =
        levels.flat_map(|level| SERVER_PARTS.map(|part| format!("highwater_{part}={level},"))).collect();
    silence_openraft(&(parts + filter))
}

/// Suppresses openraft's messages unless the filter names openraft.
fn silence_openraft(filter: &str) -> String {
    if filter.contains(OPENRAFT) { filter.to_owned() } else { format!("{OPENRAFT}=off,{filter}") }
}

fn start_with(filter: EnvFilter, format: LogFormat, traces: &Traces) {
    let log = fmt::layer().with_writer(|| StderrAboveLiveLine);
    let log = match format {
        LogFormat::Text => log.with_ansi(io::stderr().is_terminal()).boxed(),
        LogFormat::Json => log.json().flatten_event(true).boxed(),
    };
    // The log filter does not apply to traces.
    tracing_subscriber::registry().with(log.with_filter(filter)).with(traces.layer()).init();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_for_the_server_applies_to_its_parts_unless_they_have_their_own() {
        let filter = EnvFilter::new(full_filter("highwater_queues=warn,highwater_server=debug")).to_string();
        assert!(
            filter.contains("highwater_kafka_api=debug") && !filter.contains("highwater_queues=debug"),
            "{filter}"
        );
    }

    #[test]
    fn openraft_is_silent_unless_the_filter_names_it() {
        assert_eq!(silence_openraft("info"), "openraft=off,info");
        assert_eq!(silence_openraft("warn,openraft=debug"), "warn,openraft=debug");
        for filter in ["info", "", "warn,highwater_storage=debug"] {
            assert!(EnvFilter::try_new(full_filter(filter)).is_ok(), "{filter}");
        }
    }
}
