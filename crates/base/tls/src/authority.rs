//! The cluster's own certificate authority. It issues the certificates of nodes and users.
//!
//! The authority's private key is needed only to issue certificates, so nodes do not have it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use highwater_types::NodeId;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType, date_time_ymd,
};

use crate::certificate_owner::{ISSUED_URI, NODE_URI};

/// Lifetime of the authority's own certificate.
const AUTHORITY_LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
/// Certificates are backdated by this much, so that machines with slow clocks accept them immediately.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(24 * 60 * 60);

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

/// A new certificate and its private key, both as PEM text.
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

impl Authority {
    /// Creates an authority with a new key.
    ///
    /// # Errors
    /// Returns an error if the system's random number generator fails.
    pub fn create(name: &str) -> Result<Self, rcgen::Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut parameters = parameters(name, SystemTime::now() + AUTHORITY_LIFETIME);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = parameters.self_signed(&key)?.pem();
        Ok(Self { issuer: Issuer::new(parameters, key), certificate })
    }

    /// Loads an existing authority from its certificate and private key, both as PEM text.
    ///
    /// # Errors
    /// Returns an error if either is malformed, or if the certificate is not that of an authority.
    pub fn open(certificate: &str, key: &str) -> Result<Self, rcgen::Error> {
        let issuer = Issuer::from_ca_cert_pem(certificate, KeyPair::from_pem(key)?)?;
        Ok(Self { issuer, certificate: certificate.to_owned() })
    }

    /// Returns the authority's certificate as PEM text.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Returns the authority's private key as PEM text.
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a certificate for a node. `hosts` contains the host names and IP addresses under which the node
    /// can be reached.
    ///
    /// # Errors
    /// Returns an error if an entry in `hosts` is neither a host name nor an IP address.
    pub fn issue_for_node(
        &self,
        node: NodeId,
        hosts: &[String],
        expires_at: SystemTime,
    ) -> Result<Issued, rcgen::Error> {
        let mut parameters = parameters(&format!("node-{node}"), expires_at);
        parameters.subject_alt_names = CertificateParams::new(hosts)?.subject_alt_names;
        parameters.subject_alt_names.push(SanType::URI(Ia5String::try_from(format!("{NODE_URI}{node}"))?));
        parameters.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.issue(parameters)
    }

    /// Issues a certificate for a user.
    ///
    /// # Errors
    /// Returns an error if the system's random number generator fails.
    pub fn issue_for_user(&self, name: &str, expires_at: SystemTime) -> Result<Issued, rcgen::Error> {
        let mut parameters = parameters(name, expires_at);
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.issue(parameters)
    }

    fn issue(&self, mut parameters: CertificateParams) -> Result<Issued, rcgen::Error> {
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.use_authority_key_identifier_extension = true;
        // Store the exact issue time. The start of the validity is backdated, so it cannot show whether the
        // certificate was issued after a revocation.
        let issued_at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let issued_at = Ia5String::try_from(format!("{ISSUED_URI}{issued_at}"))?;
        parameters.subject_alt_names.push(SanType::URI(issued_at));
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = parameters.signed_by(&key, &self.issuer)?.pem();
        Ok(Issued { certificate, key: key.serialize_pem() })
    }
}

/// Returns the parameters of a certificate that is valid immediately.
fn parameters(name: &str, expires_at: SystemTime) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    let date =
        |time: SystemTime| date_time_ymd(1970, 1, 1) + time.duration_since(UNIX_EPOCH).unwrap_or_default();
    parameters.not_before = date(SystemTime::now() - CLOCK_TOLERANCE);
    parameters.not_after = date(expires_at);
    parameters
}
