//! Where Kafka is, and how to log in there.

use std::path::PathBuf;

use highwater_access::Mechanism;
use highwater_tls::{ClientTls, CredentialsError, PemSource, WebTrust};
use highwater_types::address::host_and_port;

use crate::MoveError;

/// The cluster that has the topics.
pub struct Source {
    pub(crate) addresses: Vec<String>,
    pub(crate) tls: Option<ClientTls>,
    pub(crate) accepts_legacy_certificates: bool,
    pub(crate) login: Option<Login>,
}

/// The PEM files for TLS.
pub struct TlsOptions {
    /// The trusted authorities. `None` stands for those of the system.
    pub ca: Option<PathBuf>,
    /// The client's certificate and its key. Needs `ca`.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// See [`ClientTls::for_legacy_certificates`].
    pub accepts_legacy_certificates: bool,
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
        let has_port = |address: &str| host_and_port(address).is_some();
        if addresses.is_empty() || addresses.iter().any(|address| !has_port(address) || address.contains('@')) {
            return Err(MoveError::InvalidAddress);
        }
        let accepts_legacy_certificates = tls.as_ref().is_some_and(|tls| tls.accepts_legacy_certificates);
        let tls = tls.map(TlsOptions::load).transpose()?;
        Ok(Self { addresses, tls, accepts_legacy_certificates, login })
    }
}

impl TlsOptions {
    fn load(self) -> Result<ClientTls, CredentialsError> {
        let (ca, identity) =
            (self.ca.map(PemSource::File), self.identity.map(|(own, key)| [own, key].map(PemSource::File)));
        match (&ca, identity.as_ref().map(|[certificate, key]| (certificate, key))) {
            (_, identity) if self.accepts_legacy_certificates => {
                ClientTls::for_legacy_certificates(WebTrust::load(ca.as_ref())?, identity)
            }
            (Some(ca), Some(identity)) => ClientTls::new(ca, Some(identity), b""),
            _ => Ok(ClientTls::trusting(WebTrust::load(ca.as_ref())?)),
        }
    }
}
