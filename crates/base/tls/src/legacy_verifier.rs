//! Verifies the certificates that Java's clients accept and browsers no longer do: those of version 1, those with the host
//! only in the common name, and those that are their own authority. The authority, the time and the host are still checked.

use std::net::IpAddr;

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{CertificateError, DigitallySignedStruct, Error as TlsError, SignatureScheme};
use x509_parser::prelude::{FromDer as _, GeneralName, ParsedExtension, X509Certificate};

/// Java's own limit for the certificates between a server's and its authority.
const INTERMEDIATES_MAX: u32 = 5;

#[derive(Debug)]
pub(crate) struct LegacyVerifier {
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for LegacyVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        let own = parse(end_entity)?;
        check_usable(&own, now)?;
        if !self.authorities.contains(&end_entity.clone().into_owned()) {
            self.check_chain(&own, intermediates, now)?;
        }
        let usage = own.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
        if usage.is_some_and(|usage| !usage.value.server_auth && !usage.value.any) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        match names_host(&own, &server_name.to_str())? {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(CertificateError::NotValidForName.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        let certificate = parse(certificate)?;
        let key = &certificate.public_key().subject_public_key.data;
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| algorithms.iter());
        match algorithms.any(|algorithm| algorithm.verify_signature(key, message, signed.signature()).is_ok()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        verify_tls13_signature_with_raw_key(
            message,
            &parse(certificate)?.public_key().raw.into(),
            signed,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl LegacyVerifier {
    /// Follows the issuers up to a trusted authority.
    fn check_chain(
        &self,
        own: &X509Certificate<'_>,
        sent: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let [authorities, sent] =
            [&self.authorities[..], sent].map(|all| Vec::from_iter(all.iter().filter_map(|it| parse(it).ok())));
        let mut last = own;
        for below in 0..=INTERMEDIATES_MAX {
            let has_issued = |issuer: &&X509Certificate<'_>| {
                issuer.subject() == last.issuer()
                    && check_usable(issuer, now).is_ok()
                    && last.verify_signature(Some(issuer.public_key())).is_ok()
            };
            if authorities.iter().any(|authority| has_issued(&authority)) {
                return Ok(());
            }
            last = sent
                .iter()
                .filter(|issuer| may_issue(issuer, below))
                .find(has_issued)
                .ok_or(CertificateError::UnknownIssuer)?;
        }
        Err(CertificateError::UnknownIssuer)
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    X509Certificate::from_der(der)
        .map(|(_, certificate)| certificate)
        .map_err(|_| CertificateError::BadEncoding)
}

/// Checks the time, and that the certificate has no restriction that this verifier would ignore.
fn check_usable(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let (validity, now) = (certificate.validity(), now.as_secs().cast_signed());
    let is_understood = |extension: &x509_parser::prelude::X509Extension<'_>| match extension.parsed_extension()
    {
        ParsedExtension::BasicConstraints(_)
        | ParsedExtension::KeyUsage(_)
        | ParsedExtension::ExtendedKeyUsage(_)
        | ParsedExtension::SubjectAlternativeName(_) => true,
        ParsedExtension::NameConstraints(_) => false,
        _ => !extension.critical,
    };
    match certificate.extensions().iter().all(is_understood) {
        _ if now < validity.not_before.timestamp() => Err(CertificateError::NotValidYet),
        _ if now > validity.not_after.timestamp() => Err(CertificateError::Expired),
        true => Ok(()),
        false => Err(CertificateError::UnhandledCriticalExtension),
    }
}

/// A certificate of version 1 has no constraints, so another server's certificate never passes for an authority.
fn may_issue(issuer: &X509Certificate<'_>, intermediates_below: u32) -> bool {
    let (Ok(Some(constraints)), Ok(usage)) = (issuer.basic_constraints(), issuer.key_usage()) else {
        return false;
    };
    constraints.value.ca
        && constraints.value.path_len_constraint.is_none_or(|max| intermediates_below <= max)
        && usage.is_none_or(|usage| usage.value.key_cert_sign())
}

/// As in Java, the common name counts only if the certificate lists no host name.
fn names_host(certificate: &X509Certificate<'_>, host: &str) -> Result<bool, CertificateError> {
    let listed = certificate.subject_alternative_name().map_err(|_| CertificateError::BadEncoding)?;
    let (mut names, address) = (Vec::new(), host.parse::<IpAddr>().ok());
    for name in listed.iter().flat_map(|listed| &listed.value.general_names) {
        match (name, address) {
            (GeneralName::DNSName(name), _) => names.push(*name),
            (GeneralName::IPAddress(bytes), Some(IpAddr::V4(address))) if *bytes == address.octets() => {
                return Ok(true);
            }
            (GeneralName::IPAddress(bytes), Some(IpAddr::V6(address))) if *bytes == address.octets() => {
                return Ok(true);
            }
            _ => {}
        }
    }
    if names.is_empty() {
        names.extend(certificate.subject().iter_common_name().last().and_then(|name| name.as_str().ok()));
    }
    let parent = host.split_once('.').map(|(_, parent)| parent).filter(|_| address.is_none());
    Ok(names.iter().any(|name| match name.strip_prefix("*.") {
        Some(domain) => parent.is_some_and(|parent| parent.eq_ignore_ascii_case(domain)),
        None => name.eq_ignore_ascii_case(host),
    }))
}
