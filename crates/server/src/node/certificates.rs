//! A node's certificates, and whether they contain the host names that the node advertises.
//!
//! A node without data is refused if nobody could connect to it, because it would take over an id for good. A node with
//! data only warns, so that an upgrade stops no node that has worked.

use highwater_tls::{NodeTls, Reloaded};
use highwater_types::TimestampMs;
use highwater_types::address::host_and_port;

use super::environment::load_certificates;
use crate::config::{NodeConfig, TlsConfig};
use crate::error::StartError;

/// The certificates of a node. Clones share them, so they can be replaced while the node is still starting.
#[derive(Debug, Clone)]
pub struct NodeCertificates {
    tls: NodeTls,
    hosts: Vec<AdvertisedHost>,
}

#[derive(Debug, Clone)]
struct AdvertisedHost {
    setting: &'static str,
    host: String,
    /// Whether the node cannot be a member of its cluster unless the certificate has this host.
    is_required: bool,
}

impl NodeCertificates {
    /// Returns `None` if the configuration has no certificates.
    ///
    /// # Errors
    /// Returns the errors of [`load_certificates`].
    pub fn load(config: &NodeConfig) -> Result<Option<Self>, StartError> {
        Ok(load_certificates(config)?.map(|tls| Self::of(config, tls)))
    }

    pub(super) fn of(config: &NodeConfig, tls: NodeTls) -> Self {
        // With `insecure`, other nodes fall back to connections without TLS.
        let has_peers = !config.insecure && !config.addresses_to_join().is_empty();
        let own = |advertised: &Option<String>, listening: std::net::SocketAddr| {
            advertised.clone().or_else(|| has_peers.then(|| listening.to_string()))
        };
        let addresses = [
            ("advertise.peer", own(&config.advertised_peer, config.peer), has_peers),
            ("advertise.grpc", own(&config.advertised_grpc, config.grpc), has_peers),
            ("advertise.kafka", config.advertised_kafka.clone(), false),
            ("advertise.grpc_external", config.advertised_grpc_external.clone(), false),
            ("advertise.kafka_external", config.advertised_kafka_external.clone(), false),
        ];
        let hosts = addresses.into_iter().filter_map(|(setting, address, is_required)| {
            Some(AdvertisedHost { setting, host: host_and_port(&address?)?.0.to_owned(), is_required })
        });
        Self { tls, hosts: hosts.collect() }
    }

    pub(super) fn tls(&self) -> &NodeTls {
        &self.tls
    }

    /// Returns the expiry time of the node's certificate.
    pub fn expires_at(&self) -> TimestampMs {
        self.tls.expires_at()
    }

    /// Checks that other nodes accept the certificate at this node's addresses.
    ///
    /// # Errors
    /// Returns [`StartError::CertificateLacksHost`] if they do not.
    pub fn check_hosts(&self) -> Result<(), StartError> {
        self.lacking().find(|host| host.is_required).map_or(Ok(()), |host| Err(host.error()))
    }

    /// Describes the first advertised host that the certificate lacks, even if only some clients use it.
    pub fn warning(&self) -> Option<String> {
        self.lacking().next().map(|host| host.error().to_string())
    }

    /// Replaces the certificates for new connections. Does nothing if `tls` names none.
    ///
    /// # Errors
    /// Keeps the current certificates if the new ones are invalid, or would lose a host that the node advertises. That
    /// happens if the file for a node's next machine reaches the old one.
    pub fn reload(&self, tls: &TlsConfig) -> Result<Reloaded, StartError> {
        let Some(files) = tls.files() else { return Ok(Reloaded::Unchanged) };
        let new = NodeTls::load(&files)?;
        let is_lost = |own: &&AdvertisedHost| self.tls.is_valid_for(&own.host) && !new.is_valid_for(&own.host);
        match self.hosts.iter().find(is_lost) {
            Some(lost) if new.owner() == self.tls.owner() => Err(lost.error()),
            _ => Ok(self.tls.reload(&files)?),
        }
    }

    fn lacking(&self) -> impl Iterator<Item = &AdvertisedHost> {
        self.hosts.iter().filter(|own| !self.tls.is_valid_for(&own.host))
    }
}

impl AdvertisedHost {
    fn error(&self) -> StartError {
        StartError::CertificateLacksHost { setting: self.setting, host: self.host.clone() }
    }
}
