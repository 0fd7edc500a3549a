//! Certificates for a simulated cluster. Its nodes authenticate each other, and its clients log in as the administrator.
//!
//! TLS takes its random numbers from the operating system, so the encrypted bytes differ between two runs of a seed.
//! Nothing that a run records depends on them.

use std::time::{Duration, SystemTime};

use highwater_server::TlsConfig;
use highwater_tls::{Authority, ClientTls, Issued, NodeTls, PemSource};
use highwater_types::NodeId;

use crate::machine::name_of;

/// Longer than any jump of a node's clock.
const VALID_FOR: Duration = Duration::from_secs(5 * 365 * 24 * 60 * 60);

/// Issues the certificates of one cluster.
pub(crate) struct Certificates(Authority);

/// Certificate of a node, as configuration and ready for use.
#[derive(Clone)]
pub(crate) struct NodeCertificate {
    pub(crate) config: TlsConfig,
    pub(crate) tls: NodeTls,
}

impl Certificates {
    pub(crate) fn new() -> Self {
        Self(Authority::create("simulation").expect("the system has random numbers"))
    }

    /// Issues the certificate of a node.
    pub(crate) fn of_node(&self, node: NodeId) -> NodeCertificate {
        let issued = self.0.issue_for_node(node, &[name_of(node.0)], SystemTime::now() + VALID_FOR);
        let Issued { certificate, key } = issued.expect("the host name is valid");
        let [ca, certificate, key] =
            [self.0.certificate().to_owned(), certificate, key].map(|pem| Some(PemSource::Text(pem)));
        let config = TlsConfig { ca, certificate, key };
        let files = config.files().expect("all three are set");
        NodeCertificate { tls: NodeTls::load(&files).expect("the certificate is valid"), config }
    }

    /// Returns the administrator's identity.
    pub(crate) fn of_clients(&self) -> ClientTls {
        let issued = self.0.issue_for_user("admin", SystemTime::now() + VALID_FOR);
        let Issued { certificate, key } = issued.expect("the name is valid");
        let (ca, certificate, key) = (
            PemSource::Text(self.0.certificate().to_owned()),
            PemSource::Text(certificate),
            PemSource::Text(key),
        );
        ClientTls::new(&ca, Some((&certificate, &key)), b"h2").expect("the certificate is valid")
    }
}
