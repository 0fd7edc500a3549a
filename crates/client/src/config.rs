//! Configuration of a client, shared by all of its producers and consumers.

mod retry_delays;

use std::ffi::OsString;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use highwater_tls::TlsConnector;
use highwater_types::{Clock, Random, SystemClock, SystemRandom};
use tonic::transport::{Channel, Endpoint};

use crate::error::ClientError;
use crate::login::Login;
use crate::profile::Profile;

/// Function that creates the channel to a server. The endpoint contains the server's address and all
/// connection settings. The channel must connect lazily and reconnect after failures.
pub type Dial = Arc<dyn Fn(Endpoint) -> Channel + Send + Sync>;

/// Address of a node that `highwater dev` has started.
const DEV_SERVER: &str = "127.0.0.1:7400";
/// Placeholder address of an embedded node, ignored by `dial`.
const IN_PROCESS: &str = "embedded:7400";

/// Upper bound for configured durations: 30 years, effectively forever.
const FOREVER: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

/// Caps durations at 30 years, because adding `Duration::MAX` to the current time would overflow.
pub(crate) fn bound<const N: usize>(settings: [&mut Duration; N]) {
    for setting in settings {
        *setting = FOREVER.min(*setting);
    }
}

/// Checks that no setting is 0.
///
/// # Errors
/// Returns [`ClientError::InvalidSetting`] for the first setting that is 0.
pub(crate) fn require_positive<const N: usize>(settings: [(&'static str, u128); N]) -> Result<(), ClientError> {
    match settings.into_iter().find(|(_, value)| *value == 0) {
        Some((name, _)) => Err(ClientError::InvalidSetting { name, value: 0, min: 1 }),
        None => Ok(()),
    }
}

/// Configuration of a [`crate::Client`].
#[derive(Clone)]
pub struct ClientConfig {
    /// Addresses (`host:port`) of one or more nodes. The client discovers the others. To connect through a node's Unix
    /// socket, use `unix:` followed by the path of `admin.sock` in the node's data directory. This needs no login, but
    /// works only on the node's machine, for root and the user that runs the node.
    pub servers: Vec<String>,
    /// Timeout for a connection attempt.
    pub connect_timeout: Duration,
    /// Timeout for a single call. When it expires, the client treats the connection as broken.
    pub request_timeout: Duration,
    /// Interval between keep-alive pings while calls are in progress. Busy producers and consumers always
    /// have a call in progress.
    pub keep_alive_interval: Duration,
    /// Timeout for a keep-alive ping. When it expires, the client treats the connection as broken.
    pub keep_alive_timeout: Duration,
    /// How long the client waits for the response to a batch, or for the next message on a subscription. After
    /// that, it checks whether the partition has a new leader.
    pub stall_timeout: Duration,
    /// Maximum delay between metadata refreshes while a partition has no known leader. The actual delay is
    /// random, between 50% and 100% of this value.
    pub leader_retry: Duration,
    /// Initial delay before a reconnect or retry. Doubles with each further attempt.
    pub backoff_min: Duration,
    /// Maximum delay before a reconnect or retry.
    pub backoff_max: Duration,
    /// Clock used to timestamp records that have no timestamp.
    pub clock: Arc<dyn Clock>,
    /// Source of randomness for jitter and for choosing the partitions of records without a key.
    pub random: Arc<dyn Random>,
    /// Password or token, sent with each call. `None` if the client uses a certificate or does not log in.
    pub login: Option<Login>,
    /// Creates the connections to the servers. Defaults to TCP. Replace it to use a different transport.
    pub dial: Dial,
}

impl ClientConfig {
    /// Returns the default configuration for the given servers.
    pub fn new(servers: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            servers: servers.into_iter().map(Into::into).collect(),
            connect_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(30),
            keep_alive_interval: Duration::from_secs(2),
            keep_alive_timeout: Duration::from_secs(2),
            stall_timeout: Duration::from_millis(500),
            leader_retry: Duration::from_millis(100),
            backoff_min: Duration::from_millis(20),
            backoff_max: Duration::from_secs(1),
            clock: Arc::new(SystemClock),
            random: Arc::new(SystemRandom),
            login: None,
            dial: Arc::new(|endpoint: Endpoint| endpoint.connect_lazy()),
        }
    }

    /// Returns the default configuration for the cluster that a profile describes.
    pub fn from_profile(profile: &Profile) -> Self {
        let config = Self { login: profile.login.clone(), ..Self::new(&profile.servers) };
        match profile.tls.clone().map(TlsConnector::of_client) {
            Some(connector) => {
                let dial = move |endpoint: Endpoint| endpoint.connect_with_connector_lazy(connector.clone());
                Self { dial: Arc::new(dial), ..config }
            }
            None => config,
        }
    }

    /// Returns the default configuration for the cluster that the command line would connect to. The variable
    /// `HIGHWATER_PROFILE` names a profile, and `HIGHWATER_SERVER` overrides its addresses with a list of `host:port`,
    /// separated by commas. Without both, the address is that of `highwater dev`.
    ///
    /// # Errors
    /// Returns [`ClientError::InvalidProfile`] if the profile cannot be used.
    pub fn from_env() -> Result<Self, ClientError> {
        Self::from_variables(|name| std::env::var_os(name))
    }

    fn from_variables(variable: impl Fn(&str) -> Option<OsString>) -> Result<Self, ClientError> {
        let variable = |name| variable(name).filter(|value| !value.is_empty());
        let mut config = match variable("HIGHWATER_PROFILE") {
            Some(path) => Self::from_profile(&Profile::read(path.as_ref())?),
            None => Self::new([DEV_SERVER]),
        };
        if let Some(servers) = variable("HIGHWATER_SERVER") {
            config.servers =
                servers.to_string_lossy().split(',').map(|server| server.trim().to_owned()).collect();
        }
        Ok(config)
    }

    /// Returns the default configuration for a client that connects to an embedded node. Such a node runs in
    /// this process and opens no port. `dial` comes from `highwater_server::EmbeddedNode::dial`.
    pub fn in_process(dial: Dial) -> Self {
        Self { dial, ..Self::new([IN_PROCESS]) }
    }

    pub(crate) fn bounded(mut self) -> Self {
        let Self { connect_timeout, request_timeout, keep_alive_interval, keep_alive_timeout, .. } = &mut self;
        bound([connect_timeout, request_timeout, keep_alive_interval, keep_alive_timeout]);
        bound([&mut self.stall_timeout, &mut self.leader_retry, &mut self.backoff_min, &mut self.backoff_max]);
        self
    }

    /// Returns an error if a server address has port 0 or a port above 65535. The transport would ignore such
    /// a port and connect to port 80.
    pub(crate) fn check(&self) -> Result<(), ClientError> {
        let is_impossible = |address: &&String| {
            let port = address.trim_end_matches('/').rsplit_once(':').map_or("", |(_, port)| port);
            let is_number = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
            is_number && !port.parse::<u16>().is_ok_and(|port| port > 0)
        };
        match self.servers.iter().find(is_impossible) {
            Some(address) => Err(ClientError::ImpossiblePort { address: address.clone() }),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for ClientConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientConfig").field("servers", &self.servers).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_names_a_profile_and_overrides_its_addresses() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("billing.toml");
        std::fs::write(&path, "servers = ['a:1']").expect("written");
        let servers = |profile: &std::path::Path, servers: &str| {
            let variable =
                |name: &str| Some(if name == "HIGHWATER_PROFILE" { profile.into() } else { servers.into() });
            ClientConfig::from_variables(variable).map(|config| config.servers.join(" "))
        };
        assert_eq!(servers("".as_ref(), "").as_deref(), Ok("127.0.0.1:7400"));
        assert_eq!(servers(&path, "").as_deref(), Ok("a:1"));
        assert_eq!(servers(&path, "b:2, c:3").as_deref(), Ok("b:2 c:3"));
        let missing = servers("/nowhere.toml".as_ref(), "b:2").expect_err("there is no such file");
        assert!(missing.to_string().contains("/nowhere.toml"), "{missing}");
    }

    #[test]
    fn a_port_out_of_range_is_refused() {
        for address in ["127.0.0.1:74000", "a:0", "http://a:99999/", "[::1]:65536"] {
            let error = ClientConfig::new(["a:1", address]).check().expect_err(address);
            assert!(error.to_string().contains(address) && error.to_string().contains("65535"), "{error}");
        }
        for address in ["127.0.0.1:7400", "a:65535", "http://a", "[::1]", "a"] {
            assert_eq!(ClientConfig::new([address]).check(), Ok(()), "{address}");
        }
    }
}
