//! RabbitMQ's password hashes, with which its users keep their passwords.
//!
//! ```text
//! 0      4
//! +------+-----------------------------+
//! | salt | digest of salt and password |
//! +------+-----------------------------+
//! ```

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use ring::digest;
use subtle::ConstantTimeEq as _;

use crate::AccountError;

const SALT_BYTES: usize = 4;
const NAME_PREFIX: &str = "rabbit_password_hashing_";

/// A salted hash of a password. It can check PLAIN and HTTP logins, but not SCRAM.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash {
    algorithm: HashAlgorithm,
    bytes: Vec<u8>,
}

/// The digest in a [`PasswordHash`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum HashAlgorithm {
    /// RabbitMQ's default.
    #[default]
    Sha256,
    /// SHA-512.
    Sha512,
    /// The default before RabbitMQ 3.6.
    Md5,
}

impl PasswordHash {
    /// Hashes a password.
    pub fn new(algorithm: HashAlgorithm, password: &str, salt: [u8; SALT_BYTES]) -> Self {
        Self { algorithm, bytes: [salt.to_vec(), algorithm.digest(&salt, password)].concat() }
    }

    /// Reads a `password_hash` of RabbitMQ.
    ///
    /// # Errors
    /// Returns an error if no password could match it.
    pub fn from_base64(algorithm: HashAlgorithm, text: &str) -> Result<Self, AccountError> {
        let expected = SALT_BYTES + algorithm.digest(&[], "").len();
        match STANDARD.decode(text.trim()) {
            Ok(bytes) if bytes.len() == expected => Ok(Self { algorithm, bytes }),
            _ => Err(AccountError::InvalidHash { algorithm, expected }),
        }
    }

    /// Returns the hash as RabbitMQ exports it.
    pub fn to_base64(&self) -> String {
        STANDARD.encode(&self.bytes)
    }

    /// Returns the kind of digest.
    pub fn algorithm(&self) -> HashAlgorithm {
        self.algorithm
    }

    /// Returns whether the password is correct. As in RabbitMQ, an empty one never is.
    pub fn matches(&self, password: &str) -> bool {
        let (salt, digest) = self.bytes.split_at(SALT_BYTES);
        !password.is_empty() && bool::from(self.algorithm.digest(salt, password).ct_eq(digest))
    }
}

impl HashAlgorithm {
    /// Returns RabbitMQ's name for the algorithm.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "rabbit_password_hashing_sha256",
            Self::Sha512 => "rabbit_password_hashing_sha512",
            Self::Md5 => "rabbit_password_hashing_md5",
        }
    }

    /// Finds an algorithm by RabbitMQ's name, or by a short one such as `SHA256`.
    pub fn from_name(name: &str) -> Option<Self> {
        let short = name.trim_start_matches(NAME_PREFIX);
        let mut all = [Self::Sha256, Self::Sha512, Self::Md5].into_iter();
        all.find(|known| known.name().trim_start_matches(NAME_PREFIX).eq_ignore_ascii_case(short))
    }

    fn digest(self, salt: &[u8], password: &str) -> Vec<u8> {
        let salted = [salt, password.as_bytes()].concat();
        match self {
            Self::Sha256 => digest::digest(&digest::SHA256, &salted).as_ref().to_vec(),
            Self::Sha512 => digest::digest(&digest::SHA512, &salted).as_ref().to_vec(),
            Self::Md5 => Md5::digest(&salted).to_vec(),
        }
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PasswordHash").field("algorithm", &self.algorithm).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by RabbitMQ 4.2. The other two are from Python's `hashlib`.
    const SHA256: &str = "WpDMJhgcSIhkifiHLudqBs7hfLKpWJPpyeGd8xQWd1SohVlF";
    const SHA512: &str =
        "c2FsdAvYK3Jf1p8B5x3bUdrNOs/GIyScSGOUUoL/SU7xSefS07NzR8+b2rW5nuoJ8RKx/5HPIX4HVunNvurLgtJny/0=";
    const MD5: &str = "c2FsdOqwpAhCD0uKD++LAzViKPs=";

    #[test]
    fn an_imported_hash_accepts_only_its_password_and_is_exported_unchanged() {
        for (name, text) in [("rabbit_password_hashing_sha256", SHA256), ("SHA512", SHA512), ("md5", MD5)] {
            let hash = PasswordHash::from_base64(HashAlgorithm::from_name(name).unwrap(), text).unwrap();
            assert!(hash.matches("pässword") && !hash.matches("password"), "{name}");
            assert_eq!(hash.to_base64(), text);
        }
        assert!(!PasswordHash::new(HashAlgorithm::Sha256, "", *b"salt").matches(""));
    }

    #[test]
    fn a_hash_that_no_password_could_match_is_refused() {
        for text in ["", "c2FsdA==", "no base64", MD5, SHA512] {
            assert!(PasswordHash::from_base64(HashAlgorithm::Sha256, text).is_err(), "{text}");
        }
    }
}
