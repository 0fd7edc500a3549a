//! `highwater health`: checks a node over HTTP or HTTPS. Intended for health checks in container images without an
//! HTTP client.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use highwater_cli::args::GlobalArgs;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::print_text;
use highwater_cli::runtime::block_on;
use highwater_client::{Login, Profile};
use highwater_https::{DirectGet, StatusCode};
use highwater_tls::{ClientTls, PemSource, WebTrust};
use highwater_types::address::host_and_port;
use tokio::time::timeout;

/// For the whole request.
const PATIENCE: Duration = Duration::from_secs(5);
/// A node says in a few lines why it is not ready.
const ANSWER_BYTES_MAX: usize = 1 << 20;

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
    let (address, path) = match rest.split_at(rest.find('/').unwrap_or(rest.len())) {
        (address, "" | "/") => (address, "/readyz"),
        given => given,
    };
    let is_plain = rest.bytes().all(|byte| byte.is_ascii_graphic());
    if !["http", "https"].contains(&scheme) || host_and_port(address).is_none() || !is_plain {
        return Err(CliError::BadUrl { url: url() });
    }
    let no_answer = |cause| CliError::NoAnswer { url: url(), cause };
    let (tls, login) = match if args.uses_profile() { global.read_profile()? } else { None } {
        // A node tells only those who may describe the cluster why it is not ready.
        Some(Profile { tls: Some(tls), login, .. }) => (Some(tls.for_protocol(b"http/1.1")), login),
        _ if scheme == "http" => (None, None),
        _ => {
            let trust = WebTrust::load(args.ca.clone().map(PemSource::File).as_ref());
            (Some(ClientTls::trusting(trust.map_err(io::Error::other).map_err(no_answer)?)), None)
        }
    };
    let login = match &login {
        Some(Login::Password(login)) => Some((login.user.as_str(), login.password.as_str())),
        _ => None,
    };
    let request = DirectGet { address, path, tls: tls.as_ref(), login, bytes_max: ANSWER_BYTES_MAX };
    block_on(async {
        let answer =
            timeout(PATIENCE, request.send()).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        match answer.map_err(no_answer)? {
            (StatusCode::OK, body) => print_text(&format!("{}\n", body.trim_end())),
            (_, body) => Err(CliError::NotReady { url: url(), answer: body.trim_end().to_owned() }),
        }
    })
}
