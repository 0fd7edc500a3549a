//! Login tokens: JSON Web Tokens issued by an OpenID Connect identity provider.
//!
//! ```text
//! token ─▶ the key that its header names ─▶ signature ─▶ issuer, audience, validity ─▶ user
//! ```
//!
//! The algorithm named in the token's header is not trusted. It is accepted only if it fits the key.

mod key_encoding;
mod ring_verifier;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_types::TimestampMs;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk, KeyAlgorithm};
use jsonwebtoken::{Algorithm, DecodingKey, Header, Validation, decode, decode_header};
use serde::Deserialize;
use serde_json::Value;

use crate::ADMIN;

/// Maximum clock skew between the identity provider and the node.
const CLOCK_SKEW_MS: i64 = 30_000;
/// Maximum length of the token library's error message in [`TokenError::Malformed`], in characters. Longer
/// messages are truncated.
const SHOWN_MAX: usize = 100;

/// Requirements for a valid token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenRules {
    /// URL of the provider, exactly as in the `iss` claim of its tokens.
    pub issuer: String,
    /// Name under which this cluster is registered with the provider. Tokens for other services are rejected.
    pub audience: String,
    /// Claim that must be or contain the audience.
    pub audience_claim: String,
    /// Claim that contains the user's name.
    pub user_claim: String,
}

/// Public keys of an identity provider.
#[derive(Debug, Clone)]
pub struct TokenKeys(Vec<Jwk>);

/// The user named by a valid token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenUser {
    /// Name of the user.
    pub user: String,
    /// Time at which the login expires: the token's expiry time plus a tolerance for clock skew.
    pub valid_until: TimestampMs,
}

/// Reason why a token was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The text is not a signed token.
    #[error("the login token cannot be read: {0}")]
    Malformed(String),
    /// This node cannot get the provider's current keys, and has no key for the token.
    #[error(
        "this node cannot check the login token yet: it has not got the keys of the issuer, and its log says why"
    )]
    NoKeys,
    /// The provider has not published the key.
    #[error("the login token was signed with a key that its issuer has not published")]
    UnknownKey,
    /// The signature is invalid, or its algorithm does not match the key.
    #[error("the signature of the login token is wrong")]
    WrongSignature,
    /// The token has expired.
    #[error("the login token expired at {}: get a new one", .0.date())]
    Expired(TimestampMs),
    /// The token is not valid yet.
    #[error("the login token is valid from {}: compare the clocks of this node and the issuer", .0.date())]
    NotYetValid(TimestampMs),
    /// Another provider issued the token.
    #[error("the login token was not issued by {expected}")]
    OtherIssuer {
        /// The provider that this cluster trusts.
        expected: String,
    },
    /// The token was issued for another service.
    #[error("the login token is not for this cluster: its claim '{claim}' must contain '{expected}'")]
    OtherAudience {
        /// The claim that was checked.
        claim: String,
        /// The name of this cluster.
        expected: String,
    },
    /// The token names no user.
    #[error("the login token has no user's name in its claim '{claim}'")]
    NoUser {
        /// Claim that should contain the user's name.
        claim: String,
    },
    /// The token names the administrator, who is not allowed to log in with a token.
    #[error("the user {ADMIN} logs in with a certificate or a password, never with a token")]
    Admin,
}

/// The token claims checked by this module. The token library checks the issuer.
#[derive(Deserialize)]
struct Claims {
    /// Expiry time, in seconds since 1970.
    exp: f64,
    /// Start of the token's validity, in seconds since 1970.
    nbf: Option<f64>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

impl TokenKeys {
    /// Parses a JSON Web Key Set.
    ///
    /// # Errors
    /// Returns a description of the problem if the text is not a key set, or contains no public key that can
    /// verify signatures.
    pub fn parse(json: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct KeySet {
            keys: Vec<Value>,
        }
        let set: KeySet =
            serde_json::from_slice(json).map_err(|error| format!("not a JSON Web Key Set: {error}"))?;
        // A key of an unknown kind must not make the others useless.
        let keys =
            set.keys.into_iter().filter_map(|key| serde_json::from_value(key_encoding::canonical(key)).ok());
        let keys: Vec<Jwk> = keys.filter(is_public).collect();
        match keys.is_empty() {
            false => Ok(Self(keys)),
            true => Err("the JSON Web Key Set has no public key that can check signatures".to_owned()),
        }
    }

    /// Returns the keys that may have signed a token. Several keys can have the same id, for example one for each
    /// algorithm.
    fn named_by(&self, header: &Header) -> impl Iterator<Item = &Jwk> {
        self.0.iter().filter(|key| header.kid.is_none() || key.common.key_id == header.kid)
    }
}

impl TokenRules {
    /// Checks a token.
    ///
    /// # Errors
    /// Returns an error if the token is rejected.
    pub fn check(&self, token: &str, keys: &TokenKeys, now: TimestampMs) -> Result<TokenUser, TokenError> {
        ring_verifier::install();
        let header = decode_header(token).map_err(|error| self.explain(&error))?;
        let mut validation = Validation::new(header.alg);
        // These claims are checked below, because the library would compare them with the system clock.
        (validation.validate_exp, validation.validate_nbf) = (false, false);
        // The library knows only one claim for the audience.
        validation.validate_aud = false;
        validation.set_required_spec_claims(&["iss", "exp"]);
        validation.set_issuer(&[&self.issuer]);
        keys.named_by(&header).next().ok_or(TokenError::UnknownKey)?;
        for key in keys.named_by(&header).filter(|key| permits(key, header.alg)) {
            let Ok(key) = DecodingKey::from_jwk(key) else { continue };
            match decode::<Claims>(token, &key, &validation) {
                Ok(decoded) => return self.user_of(&decoded.claims, now),
                Err(error) if *error.kind() == ErrorKind::InvalidSignature => {}
                Err(error) => return Err(self.explain(&error)),
            }
        }
        // Without an id, a key that the node does not know yet may have signed the token.
        Err(if header.kid.is_some() { TokenError::WrongSignature } else { TokenError::UnknownKey })
    }

    /// Returns the user that a token names. Checks nothing, so the result must never give a client any right.
    pub fn claimed_user(&self, token: &str) -> Option<String> {
        claims_of(token)?.get(&self.user_claim)?.as_str().map(str::to_owned)
    }

    fn user_of(&self, claims: &Claims, now: TimestampMs) -> Result<TokenUser, TokenError> {
        let is_for_this_cluster = match claims.others.get(&self.audience_claim) {
            Some(Value::Array(names)) => names.iter().any(|name| *name == self.audience),
            name => name.is_some_and(|name| *name == self.audience),
        };
        if !is_for_this_cluster {
            return Err(TokenError::OtherAudience {
                claim: self.audience_claim.clone(),
                expected: self.audience.clone(),
            });
        }
        let valid_until = TimestampMs(millis(claims.exp).saturating_add(CLOCK_SKEW_MS));
        if now >= valid_until {
            return Err(TokenError::Expired(TimestampMs(millis(claims.exp))));
        }
        if let Some(from) = claims.nbf.map(millis).filter(|from| now.0.saturating_add(CLOCK_SKEW_MS) < *from) {
            return Err(TokenError::NotYetValid(TimestampMs(from)));
        }
        match claims.others.get(&self.user_claim).and_then(Value::as_str) {
            Some(ADMIN) => Err(TokenError::Admin),
            Some(user) if !user.is_empty() => Ok(TokenUser { user: user.to_owned(), valid_until }),
            _ => Err(TokenError::NoUser { claim: self.user_claim.clone() }),
        }
    }

    fn explain(&self, error: &jsonwebtoken::errors::Error) -> TokenError {
        match error.kind() {
            ErrorKind::InvalidIssuer => TokenError::OtherIssuer { expected: self.issuer.clone() },
            _ => TokenError::Malformed(error.to_string().chars().take(SHOWN_MAX).collect()),
        }
    }
}

/// Returns whether a text is a token, even if the token is invalid. Some clients send passwords and tokens in the same
/// field.
pub fn is_token(text: &str) -> bool {
    decode_header(text).is_ok()
}

/// Returns the groups in a token that has been checked. Returns `None` if they have an unknown form, or if the provider
/// has left them out, as Microsoft Entra does for a user with more than 200.
pub fn groups_in_token(token: &str, claim: &str) -> Option<Vec<String>> {
    let claims = claims_of(token)?;
    match claim_at(&claims, claim) {
        Some(Value::Array(groups)) => groups.iter().map(|group| group.as_str().map(str::to_owned)).collect(),
        // The commas either separate groups, or are part of one name from a directory.
        Some(Value::String(text)) => {
            let listed = text.split(',').map(str::trim).filter(|group| group != text);
            Some(listed.chain([text.as_str()]).map(str::to_owned).collect())
        }
        None | Some(Value::Null) => {
            (claims["_claim_names"][claim].is_null() && claims["hasgroups"].is_null()).then(Vec::new)
        }
        Some(_) => None,
    }
}

/// A dot leads into an object, unless it is part of a name such as a URL.
fn claim_at<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    let inside = |(at, _)| claim_at(object.get(&path[..at])?, &path[at + 1..]);
    object.get(path).or_else(|| path.match_indices('.').find_map(inside))
}

fn claims_of(token: &str) -> Option<Value> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()
}

/// Converts seconds, which can have a fractional part, to milliseconds.
fn millis(seconds: f64) -> i64 {
    #[allow(clippy::cast_possible_truncation, reason = "the conversion saturates")]
    let millis = (seconds * 1000.0) as i64;
    millis
}

/// Returns whether the key is a public key that can check signatures, not a shared secret.
fn is_public(key: &Jwk) -> bool {
    ring_verifier::ALGORITHMS.iter().any(|algorithm| permits(key, *algorithm))
}

/// Returns whether a token signed with this key can use the algorithm.
fn permits(key: &Jwk, algorithm: Algorithm) -> bool {
    use jsonwebtoken::jwk::EllipticCurve as Curve;
    let fits_kind = match &key.algorithm {
        AlgorithmParameters::RSA(_) => ring_verifier::is_rsa(algorithm),
        AlgorithmParameters::EllipticCurve(of) => {
            matches!((&of.curve, algorithm), (Curve::P256, Algorithm::ES256) | (Curve::P384, Algorithm::ES384))
        }
        AlgorithmParameters::OctetKeyPair(of) => of.curve == Curve::Ed25519 && algorithm == Algorithm::EdDSA,
        _ => false,
    };
    let named = key.common.key_algorithm.as_ref();
    fits_kind && named.is_none_or(|named| *named == KeyAlgorithm::from(algorithm))
}

#[cfg(test)]
mod tests;
