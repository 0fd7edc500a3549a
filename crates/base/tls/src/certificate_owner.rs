//! Reads the owner and the issue time of a certificate.

use std::fmt;

use highwater_types::{NodeId, TimestampMs};
use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer as _;

use crate::subject::Subject;

/// Prefix of the URI in a node's certificate. The node's id follows.
pub(crate) const NODE_URI: &str = "highwater://node/";
/// Prefix of the URI with the issue time of a certificate. The time follows, in milliseconds since 1970.
pub(crate) const ISSUED_URI: &str = "highwater://issued/";

/// Owner of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertificateOwner {
    /// A node of the cluster.
    Node(NodeId),
    /// A person or a program, by the first common name. The cluster's mapping decides which user that is.
    User(String),
}

impl CertificateOwner {
    /// Returns the owner named by a certificate, or `None` if the certificate is malformed or names no owner.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        Self::read(&parse(certificate)?)
    }

    pub(crate) fn read(certificate: &X509Certificate<'_>) -> Option<Self> {
        if let Some(id) = uri(certificate, NODE_URI)? {
            return id.parse().ok().filter(|id| *id > 0).map(|id| Self::Node(NodeId(id)));
        }
        let common_name = certificate.subject().iter_common_name().next()?.as_str().ok()?;
        (!common_name.is_empty()).then(|| Self::User(common_name.to_owned()))
    }
}

impl fmt::Display for CertificateOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "node {node}"),
            Self::User(user) => write!(f, "user {user}"),
        }
    }
}

/// Returns the subject of a certificate, unless it claims to be that of a node.
pub(crate) fn user_subject(certificate: &X509Certificate<'_>) -> Option<Subject> {
    uri(certificate, NODE_URI)?.is_none().then(|| Subject::read(certificate.subject()))
}

/// Returns the issue time of a certificate. Certificates from other authorities do not contain one, and neither do nodes'
/// certificates from earlier versions. For those, returns the start of the validity period.
pub(crate) fn issued_at(certificate: &X509Certificate<'_>) -> TimestampMs {
    let noted = uri(certificate, ISSUED_URI).flatten().and_then(|time| time.parse().ok());
    let begins_ms = || certificate.validity().not_before.timestamp().saturating_mul(1000);
    TimestampMs(noted.unwrap_or_else(begins_ms))
}

/// Finds the URI in the certificate that starts with `prefix`, and returns the part after the prefix. The outer
/// `Option` is `None` if the certificate is malformed, the inner one if it contains no such URI.
fn uri<'a>(certificate: &'a X509Certificate<'_>, prefix: &str) -> Option<Option<&'a str>> {
    let names = certificate.subject_alternative_name().ok()?;
    let mut names = names.into_iter().flat_map(|names| &names.value.general_names);
    Some(names.find_map(|name| match name {
        GeneralName::URI(uri) => uri.strip_prefix(prefix),
        _ => None,
    }))
}

/// Parses a certificate. Returns `None` if it is malformed.
pub(crate) fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(certificate).ok().map(|(_, certificate)| certificate)
}
