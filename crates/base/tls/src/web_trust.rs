//! What an HTTP client needs to verify servers outside the cluster.

use std::sync::Arc;

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::credentials::{CredentialsError, certificates, provider};
use crate::pem_source::PemSource;

/// The trusted authorities, and the cryptography that the node's own connections use.
#[derive(Debug)]
pub struct WebTrust {
    /// Certificates of the authorities. Never empty.
    pub authorities: Vec<CertificateDer<'static>>,
    /// Passed to the client, so that the binary contains only one implementation.
    pub cryptography: Arc<CryptoProvider>,
}

impl WebTrust {
    /// Trusts the authorities in `ca`, or those of the system if `ca` is `None`.
    ///
    /// # Errors
    /// Returns an error that names the source and the problem.
    pub fn load(ca: Option<&PemSource>) -> Result<Self, CredentialsError> {
        let authorities = match ca {
            Some(ca) => certificates(ca, "authority's certificate")?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        if authorities.is_empty() {
            let source_name = "this machine's list of trusted authorities".to_owned();
            return Err(CredentialsError::Missing { part: "certificate", source_name });
        }
        Ok(Self { authorities, cryptography: provider() })
    }

    /// Returns the settings of a client without a certificate.
    pub fn client_config(self) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.authorities);
        let builder =
            ClientConfig::builder_with_provider(self.cryptography).with_safe_default_protocol_versions();
        builder.expect("ring supports the default versions").with_root_certificates(roots).with_no_client_auth()
    }
}

impl Default for WebTrust {
    /// Trusts no authority.
    fn default() -> Self {
        Self { authorities: Vec::new(), cryptography: provider() }
    }
}
