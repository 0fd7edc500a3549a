//! Opens TLS connections.

use std::fmt;
use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    AlertDescription, CertificateError, DEFAULT_VERSIONS, Error as TlsError, RootCertStore,
};

use crate::credentials::{
    Credentials, CredentialsError, certificates, load_roots, private_key, provider, unusable_pair,
};
use crate::legacy_verifier::LegacyVerifier;
use crate::pem_source::PemSource;
use crate::web_trust::WebTrust;

/// Opens TLS connections to servers whose certificates were issued by trusted authorities. Clones share the
/// configuration.
#[derive(Clone)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
}

impl ClientTls {
    /// Creates a client that trusts the authorities in `ca`. `identity` is the client's own certificate and
    /// private key, if it has one. `protocol` is the ALPN protocol ID, or empty.
    ///
    /// # Errors
    /// Returns an error that names the source and the problem.
    pub fn new(
        ca: &PemSource,
        identity: Option<(&PemSource, &PemSource)>,
        protocol: &[u8],
    ) -> Result<Self, CredentialsError> {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(DEFAULT_VERSIONS)
            .expect("ring supports all versions")
            .with_root_certificates(load_roots(ca)?);
        let config = match identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let chain = certificates(certificate, "certificate")?;
                let config = builder.with_client_auth_cert(chain, private_key(key)?);
                config.map_err(|error| unusable_pair(&error, certificate, key))?
            }
        };
        Ok(Self::of(config, protocol))
    }

    /// Creates a client for a server outside the cluster, which negotiates no protocol.
    pub fn trusting(trust: WebTrust) -> Self {
        Self { config: Arc::new(trust.client_config()) }
    }

    /// Like [`ClientTls::trusting`], but accepts the old forms of certificates that Java's clients do, also in `identity`.
    ///
    /// # Errors
    /// Returns an error that names the source and the problem.
    pub fn for_legacy_certificates(
        trust: WebTrust,
        identity: Option<(&PemSource, &PemSource)>,
    ) -> Result<Self, CredentialsError> {
        let WebTrust { authorities, cryptography } = trust;
        let verifier =
            LegacyVerifier { authorities, algorithms: cryptography.signature_verification_algorithms };
        let builder = ClientConfig::builder_with_provider(Arc::clone(&cryptography))
            .with_protocol_versions(DEFAULT_VERSIONS)
            .expect("ring supports all versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let Some((certificate, key)) = identity else {
            return Ok(Self::of(builder.with_no_client_auth(), b""));
        };
        let signer = cryptography.key_provider.load_private_key(private_key(key)?);
        let signer = signer.map_err(|error| unusable_pair(&error, certificate, key))?;
        // The usual way parses the certificate, and would refuse version 1.
        let own = SingleCertAndKey::from(CertifiedKey::new(certificates(certificate, "certificate")?, signer));
        Ok(Self::of(builder.with_client_cert_resolver(Arc::new(own)), b""))
    }

    /// Returns a client with the same certificates for another ALPN protocol ID.
    #[must_use]
    pub fn for_protocol(&self, protocol: &[u8]) -> Self {
        Self::of(ClientConfig::clone(&self.config), protocol)
    }

    /// Creates the client with which a node connects to other nodes.
    pub(crate) fn of_node(credentials: &Credentials, protocol: &[u8]) -> Result<Self, TlsError> {
        let Credentials { roots, chain, key, .. } = credentials;
        let config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(RootCertStore::clone(roots))
            .with_client_auth_cert(chain.clone(), key.clone_key())?;
        Ok(Self::of(config, protocol))
    }

    fn of(mut config: ClientConfig, protocol: &[u8]) -> Self {
        config.alpn_protocols = Vec::from_iter((!protocol.is_empty()).then(|| protocol.to_vec()));
        Self { config: Arc::new(config) }
    }

    /// Starts TLS on a connection. `host` is the server's host name or IP address, which its certificate must
    /// contain.
    ///
    /// # Errors
    /// Returns an error if the server has no valid certificate for `host` or does not use TLS.
    pub async fn connect<IO>(&self, io: IO, host: &str) -> io::Result<TlsStream<IO>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("'{host}' is not a host name")))?;
        let connecting = TlsConnector::from(Arc::clone(&self.config)).connect(name, io);
        connecting.await.map_err(|error| explain(error, host, !self.config.alpn_protocols.is_empty()))
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

/// Replaces the most frequent errors with messages that explain the problem to the user.
fn explain(error: io::Error, host: &str, is_node: bool) -> io::Error {
    let Some(cause) = error.get_ref().and_then(|cause| cause.downcast_ref::<TlsError>()) else {
        return error;
    };
    let reason = match cause {
        TlsError::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            let guess = if is_node { "; is it a node of another cluster?" } else { "" };
            format!("its certificate was issued by an authority that is not known here{guess}")
        }
        TlsError::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => format!(
            "its certificate is not valid for '{host}'; connect to a name that the certificate contains"
        ),
        TlsError::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "its certificate has expired".to_owned()
        }
        TlsError::InvalidMessage(_) => "it does not use TLS".to_owned(),
        TlsError::AlertReceived(
            AlertDescription::CertificateRequired
            | AlertDescription::CertificateExpired
            | AlertDescription::UnknownCA
            | AlertDescription::BadCertificate,
        ) => format!("it rejected the certificate of this client ({cause})"),
        _ => return error,
    };
    io::Error::new(error.kind(), format!("TLS to {host} failed: {reason}"))
}
