//! Loads the certificate and private key of a node or user, and checks that they match.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use highwater_types::TimestampMs;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{CertificateError, Error as TlsError, RootCertStore};

use crate::certificate_owner::{CertificateOwner, parse};
use crate::pem_source::PemSource;
use crate::secret_file::{ExposedSecret, check_secret_file};
use crate::subject::Subject;

/// The sources of a node's credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// Certificates of the trusted authorities.
    pub ca: PemSource,
    /// Certificate of the node, followed by intermediate certificates if there are any.
    pub certificate: PemSource,
    /// Private key of the node.
    pub key: PemSource,
}

/// A certificate and the matching private key.
pub struct Credentials {
    pub(crate) roots: Arc<RootCertStore>,
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
    owner: CertificateOwner,
    pub(crate) subject: String,
    /// The certificates of `roots`, in PEM format.
    pub(crate) authorities: String,
    expires_at: TimestampMs,
}

/// Reason why credentials cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// A file cannot be read.
    #[error("cannot read {part} from {source_name}: {cause}")]
    Read {
        /// The item that was expected, for example a certificate.
        part: &'static str,
        /// The file.
        source_name: String,
        /// The operating system's error.
        cause: std::io::Error,
    },
    /// The private key file is world-readable.
    #[error(transparent)]
    Exposed(#[from] ExposedSecret),
    /// The source does not contain the expected part.
    #[error("{source_name} contains no {part} in PEM format")]
    Missing {
        /// The missing part.
        part: &'static str,
        /// The file, or a description of the text in the configuration.
        source_name: String,
    },
    /// The private key does not belong to the certificate.
    #[error("the private key in {key} does not belong to the certificate in {certificate}")]
    OtherKey {
        /// Source of the key.
        key: String,
        /// Source of the certificate.
        certificate: String,
    },
    /// The certificate has expired.
    #[error("the certificate in {certificate} expired; renew it with `highwater cluster prepare --renew`")]
    Expired {
        /// Source of the certificate.
        certificate: String,
    },
    /// None of the authorities issued the certificate.
    #[error("the certificate in {certificate} was not issued by the authority in {ca}: {reason}")]
    OtherAuthority {
        /// Source of the certificate.
        certificate: String,
        /// Source of the authorities' certificates.
        ca: String,
        /// Reason why the verification failed.
        reason: String,
    },
    /// The new certificate names a different owner than the current one.
    #[error("the certificate in {certificate} belongs to another node; is this the file of another machine?")]
    OtherOwner {
        /// Source of the certificate.
        certificate: String,
    },
    /// The certificate names neither a node nor a user.
    #[error("the certificate in {certificate} names no owner: it has neither a node's URI nor a common name")]
    NoOwner {
        /// Source of the certificate.
        certificate: String,
    },
}

impl Credentials {
    /// Loads credentials. Checks that the private key matches the certificate, that one of the authorities
    /// issued the certificate, and that the certificate has not expired.
    ///
    /// # Errors
    /// Returns an error that names the source and the problem.
    pub fn load(files: &TlsFiles) -> Result<Self, CredentialsError> {
        let TlsFiles { ca, certificate, key } = files;
        let roots = Arc::new(load_roots(ca)?);
        let chain = certificates(certificate, "certificate")?;
        let private = private_key(key)?;
        let source = certificate.to_string();
        let leaf = parse(&chain[0])
            .ok_or_else(|| CredentialsError::Missing { part: "certificate", source_name: source.clone() })?;
        let expires_at = TimestampMs(leaf.validity().not_after.timestamp().saturating_mul(1000));
        let owner = CertificateOwner::read(&leaf)
            .ok_or_else(|| CredentialsError::NoOwner { certificate: source.clone() })?;
        CertifiedKey::from_der(chain.clone(), private.clone_key(), &provider())
            .map_err(|error| unusable_pair(&error, certificate, key))?;
        check_issuer(&roots, &chain).map_err(|error| match error {
            TlsError::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            ) => CredentialsError::Expired { certificate: source.clone() },
            error => CredentialsError::OtherAuthority {
                certificate: source.clone(),
                ca: ca.to_string(),
                reason: error.to_string(),
            },
        })?;
        let subject = Subject::read(leaf.subject()).name;
        Ok(Self {
            roots,
            chain,
            key: private,
            owner,
            subject,
            authorities: certificates_only(&read(ca, "authority's certificate")?),
            expires_at,
        })
    }

    /// Returns the owner named by the certificate.
    pub fn owner(&self) -> &CertificateOwner {
        &self.owner
    }

    /// Returns the expiry time of the certificate.
    pub fn expires_at(&self) -> TimestampMs {
        self.expires_at
    }
}

impl PartialEq for Credentials {
    fn eq(&self, other: &Self) -> bool {
        self.chain == other.chain && self.key == other.key && self.roots.roots == other.roots.roots
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("owner", &self.owner).finish_non_exhaustive()
    }
}

/// Returns the cryptography provider for all connections.
#[expect(deprecated, reason = "its successor needs cmake to build")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Loads the certificates of trusted authorities.
pub(crate) fn load_roots(source: &PemSource) -> Result<RootCertStore, CredentialsError> {
    let mut roots = RootCertStore::empty();
    let (added, _) = roots.add_parsable_certificates(certificates(source, "authority's certificate")?);
    match added {
        0 => {
            Err(CredentialsError::Missing { part: "authority's certificate", source_name: source.to_string() })
        }
        _ => Ok(roots),
    }
}

/// The file of an authority may also have its private key, which must not be passed on.
fn certificates_only(pem: &str) -> String {
    let blocks = pem.split_inclusive("-----END CERTIFICATE-----");
    let certificates = blocks.filter_map(|block| Some(&block[block.rfind("-----BEGIN CERTIFICATE-----")?..]));
    certificates.flat_map(|certificate| [certificate, "\n"]).collect()
}

/// Loads all certificates from a source, which must contain at least one.
pub(crate) fn certificates(
    source: &PemSource,
    part: &'static str,
) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    let text = read(source, part)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    found
        .ok()
        .filter(|found| !found.is_empty())
        .ok_or_else(|| CredentialsError::Missing { part, source_name: source.to_string() })
}

/// Loads a private key.
pub(crate) fn private_key(source: &PemSource) -> Result<PrivateKeyDer<'static>, CredentialsError> {
    if let PemSource::File(path) = source {
        check_secret_file(path)?;
    }
    let text = read(source, "private key")?;
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| CredentialsError::Missing {
        part: "private key without a password",
        source_name: source.to_string(),
    })
}

fn read(source: &PemSource, part: &'static str) -> Result<String, CredentialsError> {
    source.read().map_err(|cause| match cause.kind() {
        // A binary file, such as a key store.
        std::io::ErrorKind::InvalidData => CredentialsError::Missing { part, source_name: source.to_string() },
        _ => CredentialsError::Read { part, source_name: source.to_string(), cause },
    })
}

/// Explains why rustls has refused a certificate with its key. Before 3.2, `openssl x509 -req` writes version 1 by default.
pub(crate) fn unusable_pair(error: &TlsError, certificate: &PemSource, key: &PemSource) -> CredentialsError {
    match error {
        TlsError::InvalidCertificate(_) => CredentialsError::Missing {
            part: "valid certificate of X.509 version 3",
            source_name: certificate.to_string(),
        },
        _ => CredentialsError::OtherKey { key: key.to_string(), certificate: certificate.to_string() },
    }
}

/// Checks that a trusted authority issued the certificate, so that other nodes accept it.
fn check_issuer(roots: &Arc<RootCertStore>, chain: &[CertificateDer<'static>]) -> Result<(), TlsError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider())
        .build()
        .map_err(|error| TlsError::General(error.to_string()))?;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    verifier.verify_client_cert(&chain[0], &chain[1..], UnixTime::since_unix_epoch(now)).map(|_| ())
}
