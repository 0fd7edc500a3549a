//! `highwater health`: checks a node over HTTP. Intended for health checks in container images without an
//! HTTP client.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::output::print_text;

/// Timeout for connecting, and for each read and write.
const PATIENCE: Duration = Duration::from_secs(5);
/// Maximum number of bytes read from a response.
const ANSWER_BYTES_MAX: u64 = 16 << 10;

#[derive(Debug, Args)]
pub(crate) struct HealthArgs {
    /// URL to check. The path /readyz (the default) shows whether the node is ready to serve, and /healthz
    /// shows whether its process is running
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:7402/readyz")]
    url: String,
}

/// Prints the node's response. Returns an error unless the HTTP status is 200.
pub(crate) fn run(args: &HealthArgs) -> Result<(), CliError> {
    let url = || args.url.clone();
    let rest = args.url.strip_prefix("http://").ok_or_else(|| CliError::BadUrl { url: url() })?;
    let (host, path) = match rest.split_once('/').unwrap_or((rest, "")) {
        (host, "") => (host, "readyz"),
        given => given,
    };
    let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
    if host.rsplit_once(':').is_none() || !is_plain(rest) {
        return Err(CliError::BadUrl { url: url() });
    }
    let answer = ask(host, path, ANSWER_BYTES_MAX).map_err(|cause| CliError::NoAnswer { url: url(), cause })?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    match head.split_whitespace().nth(1) {
        Some("200") => print_text(&format!("{}\n", body.trim_end())),
        _ => Err(CliError::NotReady { url: url(), answer: body.trim_end().to_owned() }),
    }
}

/// Sends a GET request on a new connection. Reads at most `bytes_max` bytes of the response, including the
/// headers.
pub(crate) fn ask(host: &str, path: &str, bytes_max: u64) -> io::Result<String> {
    let mut outcome = Err(io::Error::from(io::ErrorKind::AddrNotAvailable));
    for address in host.to_socket_addrs()? {
        outcome = TcpStream::connect_timeout(&address, PATIENCE);
        if outcome.is_ok() {
            break;
        }
    }
    let mut stream = outcome?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    write!(stream, "GET /{path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n")?;
    let mut answer = Vec::new();
    stream.take(bytes_max).read_to_end(&mut answer)?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}
