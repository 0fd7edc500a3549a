//! `highwater health`: checks a node over HTTP or HTTPS. Intended for health checks in container images without an
//! HTTP client.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use highwater_cli::args::GlobalArgs;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::print_text;
use highwater_cli::runtime::block_on;
use highwater_client::{Login, Profile};
use highwater_tls::{ClientTls, PemSource, WebTrust};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

/// Timeout for connecting, and for each read and write.
const PATIENCE: Duration = Duration::from_secs(5);
/// Maximum number of bytes read from a response.
const ANSWER_BYTES_MAX: u64 = 16 << 10;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater health                                         # the node on this machine",
    "highwater health --url https://node-1.example.com:7402 --ca highwater-secrets/ca.pem",
))]
pub(crate) struct HealthArgs {
    /// URL to check. The path /readyz (the default) shows whether the node is ready to serve, and /healthz
    /// shows whether its process is running
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:7402/readyz")]
    url: String,
    /// For https: the certificate of the cluster's authority [default: that of the profile, or those of this machine]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

impl HealthArgs {
    pub(crate) fn uses_profile(&self) -> bool {
        self.url.starts_with("https://") && self.ca.is_none()
    }
}

/// Prints the node's response. Returns an error unless the HTTP status is 200.
pub(crate) fn run(args: &HealthArgs, global: &GlobalArgs) -> Result<(), CliError> {
    let url = || args.url.clone();
    let (scheme, rest) = args.url.split_once("://").unwrap_or_default();
    let (host, path) = match rest.split_once('/').unwrap_or((rest, "")) {
        (host, "") => (host, "readyz"),
        given => given,
    };
    let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
    if !["http", "https"].contains(&scheme) || host.rsplit_once(':').is_none() || !is_plain(rest) {
        return Err(CliError::BadUrl { url: url() });
    }
    let report = |answer: io::Result<String>| {
        let answer = answer.map_err(|cause| CliError::NoAnswer { url: url(), cause })?;
        let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
        match head.split_whitespace().nth(1) {
            Some("200") => print_text(&format!("{}\n", body.trim_end())),
            Some(_) if head.starts_with("HTTP/") => {
                Err(CliError::NotReady { url: url(), answer: body.trim_end().to_owned() })
            }
            _ => {
                Err(CliError::NoAnswer { url: url(), cause: io::Error::other("it has sent no HTTP response") })
            }
        }
    };
    if scheme == "http" {
        return report(ask(host, path, ANSWER_BYTES_MAX));
    }
    let profile = if args.uses_profile() { global.read_profile()? } else { None };
    block_on(async {
        let answer = timeout(PATIENCE, ask_with_tls(host, path, args.ca.clone(), profile)).await;
        report(answer.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())))
    })
}

/// Logs in as the profile does, because a node tells only those who may describe the cluster why it is not ready.
async fn ask_with_tls(
    host: &str,
    path: &str,
    ca: Option<PathBuf>,
    profile: Option<Profile>,
) -> io::Result<String> {
    let (tls, login) = match profile {
        Some(Profile { tls: Some(tls), login, .. }) => (tls.for_protocol(b"http/1.1"), login),
        _ => (
            ClientTls::trusting(WebTrust::load(ca.map(PemSource::File).as_ref()).map_err(io::Error::other)?),
            None,
        ),
    };
    let login = match login {
        Some(Login::Password(login)) => {
            format!(
                "Authorization: Basic {}\r\n",
                STANDARD.encode(format!("{}:{}", login.user, login.password))
            )
        }
        _ => String::new(),
    };
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let mut stream = tls.connect(tokio::net::TcpStream::connect(host).await?, name).await?;
    stream.write_all(request(host, path, &login).as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    match stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await {
        // A proxy may close the connection without ending TLS first.
        Err(error) if answer.is_empty() => Err(error),
        _ => Ok(String::from_utf8_lossy(&answer).into_owned()),
    }
}

fn request(host: &str, path: &str, headers: &str) -> String {
    format!("GET /{path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n")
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
    stream.write_all(request(host, path, "").as_bytes())?;
    let mut answer = Vec::new();
    stream.take(bytes_max).read_to_end(&mut answer)?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}
