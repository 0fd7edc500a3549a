//! Where Kafka is, and how to log in there.

use std::path::PathBuf;

use highwater_access::Mechanism;
use highwater_tls::{ClientTls, PemSource, WebTrust};

use crate::MoveError;

/// The cluster that has the topics.
pub struct Source {
    pub(crate) addresses: Vec<String>,
    pub(crate) tls: Option<ClientTls>,
    pub(crate) login: Option<Login>,
}

/// The PEM files for TLS.
pub struct TlsOptions {
    /// The trusted authorities. `None` stands for those of the system.
    pub ca: Option<PathBuf>,
    /// The client's certificate and its key. Needs `ca`.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// A login with SASL.
pub struct Login {
    /// `None` stands for PLAIN.
    pub scram: Option<Mechanism>,
    /// Name of the user.
    pub user: String,
    /// Its password.
    pub password: String,
}

impl Source {
    /// Does not connect yet.
    ///
    /// # Errors
    /// Returns an error if an address or a file cannot be used.
    pub fn new(addresses: &[String], tls: Option<TlsOptions>, login: Option<Login>) -> Result<Self, MoveError> {
        // Kafka's clients accept the name of a listener before the host, and ignore it.
        let addresses = addresses.iter().filter_map(|address| address.trim().rsplit("://").next());
        let addresses: Vec<_> = addresses.map(str::to_owned).collect();
        let has_port =
            |address: &str| address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        if addresses.is_empty() || addresses.iter().any(|address| !has_port(address) || address.contains('@')) {
            return Err(MoveError::InvalidAddress);
        }
        let tls = match tls.map(|files| (files.ca.map(PemSource::File), files.identity)) {
            None => None,
            Some((Some(ca), Some((certificate, key)))) => {
                Some(ClientTls::new(&ca, Some((&PemSource::File(certificate), &PemSource::File(key))), b"")?)
            }
            Some((ca, _)) => Some(ClientTls::trusting(WebTrust::load(ca.as_ref())?)),
        };
        Ok(Self { addresses, tls, login })
    }
}
