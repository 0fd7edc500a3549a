//! SCRAM credentials and logins (RFC 5802 and 7677). In a SCRAM login, the client proves that it knows the
//! password without sending it.

mod client;

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq as _;

pub use self::client::ScramClient;

/// Number of hash iterations for new passwords, the same as the default in Kafka's tools. Every check of a
/// plain-text password repeats all iterations.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("not zero");
/// Numbers of iterations that a client may choose when it hashes a password itself, as in Kafka.
pub const ITERATIONS_ACCEPTED: RangeInclusive<u32> = 4096..=16384;
/// Length of a salt in bytes.
pub(crate) const SALT_BYTES: usize = 16;
/// Maximum length of a message from the client, in bytes.
const MESSAGE_BYTES_MAX: usize = 4096;

/// SCRAM mechanism, which determines the hash function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

/// The credential that nodes store for a password.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// Hash function.
    pub mechanism: Mechanism,
    /// Random bytes, so that equal passwords have different hashes.
    pub salt: Vec<u8>,
    /// Number of hash iterations.
    pub iterations: NonZeroU32,
    /// Key with which the node verifies that the client knows the password.
    pub stored_key: Vec<u8>,
    /// Key with which the node authenticates itself to the client.
    pub server_key: Vec<u8>,
}

/// Why a login failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ScramError {
    /// A message is malformed.
    #[error("a message of the login is malformed")]
    Malformed,
    /// The user or the password is wrong. The error does not reveal which.
    #[error("the user or the password is wrong")]
    WrongPassword,
}

impl Mechanism {
    /// All mechanisms.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the SASL name of the mechanism.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    fn pbkdf2(self) -> pbkdf2::Algorithm {
        match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        }
    }

    fn digest(self) -> &'static digest::Algorithm {
        self.hmac().digest_algorithm()
    }

    fn sign(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac(), key), message).as_ref().to_vec()
    }
}

impl ScramCredential {
    /// Hashes a password. Takes several milliseconds.
    pub fn new(mechanism: Mechanism, password: &str, salt: [u8; SALT_BYTES]) -> Self {
        Self::hash(mechanism, password, salt.to_vec(), ITERATIONS)
    }

    fn hash(mechanism: Mechanism, password: &str, salt: Vec<u8>, iterations: NonZeroU32) -> Self {
        let mut salted = vec![0; mechanism.digest().output_len()];
        pbkdf2::derive(mechanism.pbkdf2(), iterations, &salt, password.as_bytes(), &mut salted);
        Self::from_salted(mechanism, salt, iterations, &salted)
    }

    /// Creates a credential from a salted password, as defined by RFC 5802.
    pub fn from_salted(mechanism: Mechanism, salt: Vec<u8>, iterations: NonZeroU32, salted: &[u8]) -> Self {
        let client_key = mechanism.sign(salted, b"Client Key");
        let stored_key = digest::digest(mechanism.digest(), &client_key).as_ref().to_vec();
        let server_key = mechanism.sign(salted, b"Server Key");
        Self { mechanism, salt, iterations, stored_key, server_key }
    }

    /// Returns whether the password is correct. Takes several milliseconds.
    pub fn matches(&self, password: &str) -> bool {
        let hashed = Self::hash(self.mechanism, password, self.salt.clone(), self.iterations);
        hashed.stored_key.ct_eq(&self.stored_key).into()
    }

    /// Returns a fake credential for an unknown user. No password matches it. The salt is derived from the
    /// user's name and `secret`, so each login attempt gets the same salt, as it would for an existing user.
    /// Clients therefore cannot find out whether the user exists.
    pub fn of_nobody(mechanism: Mechanism, user: &str, secret: &[u8]) -> Self {
        let mut salt = mechanism.sign(secret, user.as_bytes());
        let (stored_key, server_key) = (vec![0; mechanism.digest().output_len()], salt.clone());
        salt.truncate(SALT_BYTES);
        Self { mechanism, salt, iterations: ITERATIONS, stored_key, server_key }
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

/// A login in progress, after the client's first message.
pub struct ScramExchange {
    user: String,
    credential: ScramCredential,
    /// Header of the client's first message. The client repeats it in its second message, encoded in base64.
    header: String,
    /// The client's nonce, followed by the server's.
    nonce: String,
    /// The messages exchanged so far, which both sides sign.
    transcript: String,
}

impl ScramExchange {
    /// Handles the client's first message. Returns the exchange and the server's response.
    ///
    /// - `nonce`: the server's nonce.
    /// - `secret`: used to derive salts for unknown users. Must not change while the node is running.
    /// - `find`: looks up a user's credential.
    ///
    /// # Errors
    /// Returns an error if the message is malformed. For an unknown user, only [`Self::finish`] returns an
    /// error.
    pub fn begin(
        mechanism: Mechanism,
        message: &[u8],
        nonce: &str,
        secret: &[u8],
        find: impl FnOnce(&str) -> Option<ScramCredential>,
    ) -> Result<(Self, String), ScramError> {
        let message = text(message)?;
        // The header must specify that the client does not use channel binding.
        let first = message.find(',').ok_or(ScramError::Malformed)?;
        let second = first + 1 + message[first + 1..].find(',').ok_or(ScramError::Malformed)?;
        let (header, bare) = message.split_at(second + 1);
        if !matches!(&header[..first], "n" | "y") {
            return Err(ScramError::Malformed);
        }
        let mut fields = bare.split(',');
        let user = fields.next().and_then(|field| field.strip_prefix("n=")).ok_or(ScramError::Malformed)?;
        let user = user.replace("=2C", ",").replace("=3D", "=");
        let client_nonce =
            fields.next().and_then(|field| field.strip_prefix("r=")).ok_or(ScramError::Malformed)?;
        if user.is_empty() || client_nonce.is_empty() {
            return Err(ScramError::Malformed);
        }
        let credential = find(&user).filter(|credential| credential.mechanism == mechanism);
        let credential = credential.unwrap_or_else(|| ScramCredential::of_nobody(mechanism, &user, secret));
        let nonce = format!("{client_nonce}{nonce}");
        let answer = format!("r={nonce},s={},i={}", STANDARD.encode(&credential.salt), credential.iterations);
        let transcript = format!("{bare},{answer}");
        Ok((Self { user, credential, header: header.to_owned(), nonce, transcript }, answer))
    }

    /// Returns the name of the user who is logging in.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Returns the user's credential, or a fake credential if the user does not exist.
    pub fn credential(&self) -> &ScramCredential {
        &self.credential
    }

    /// Handles the client's last message. Returns the server's response if the login succeeds.
    ///
    /// # Errors
    /// Returns an error if the message is malformed or the password is wrong.
    pub fn finish(self, message: &[u8]) -> Result<String, ScramError> {
        let message = text(message)?;
        let (signed, proof) = message.rsplit_once(",p=").ok_or(ScramError::Malformed)?;
        let proof = STANDARD.decode(proof).map_err(|_| ScramError::Malformed)?;
        // Extensions can follow the nonce.
        let mut fields = signed.split(',');
        let header = fields.next().and_then(|field| field.strip_prefix("c="));
        let nonce = fields.next().and_then(|field| field.strip_prefix("r=")).unwrap_or_default();
        // librdkafka before 2.6.1 puts an extra copy of its own nonce before the agreed nonce, so compare only
        // the end.
        if header != Some(&STANDARD.encode(&self.header)) || !nonce.ends_with(&self.nonce) {
            return Err(ScramError::Malformed);
        }
        let ScramCredential { mechanism, stored_key, server_key, .. } = &self.credential;
        let transcript = format!("{},{signed}", self.transcript);
        let signature = mechanism.sign(stored_key, transcript.as_bytes());
        if proof.len() != signature.len() {
            return Err(ScramError::Malformed);
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let found = digest::digest(mechanism.digest(), &client_key);
        if !bool::from(found.as_ref().ct_eq(stored_key)) {
            return Err(ScramError::WrongPassword);
        }
        let answer = mechanism.sign(server_key, transcript.as_bytes());
        Ok(format!("v={}", STANDARD.encode(answer)))
    }
}

fn text(message: &[u8]) -> Result<&str, ScramError> {
    let is_short = message.len() <= MESSAGE_BYTES_MAX;
    str::from_utf8(message).ok().filter(|_| is_short).ok_or(ScramError::Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in RFC 7677.
    fn example() -> ScramCredential {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").expect("base64");
        ScramCredential::hash(Mechanism::Sha256, "pencil", salt, ITERATIONS)
    }

    fn begin(user: &str) -> (ScramExchange, String) {
        let message = format!("n,,n={user},r=rOprNGfwEbeRWgbNEkqO");
        let nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let find = |user: &str| (user == "user").then(example);
        ScramExchange::begin(Mechanism::Sha256, message.as_bytes(), nonce, b"secret", find)
            .expect("well formed")
    }

    const FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=";

    #[test]
    fn the_example_of_the_standard_logs_in() {
        let (exchange, answer) = begin("user");
        let expected = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        assert_eq!(answer, expected);
        let message = format!("{FINAL}dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(exchange.user(), "user");
        let answer = exchange.finish(message.as_bytes()).expect("the right password");
        assert_eq!(answer, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn the_client_sends_the_example_of_the_standard() {
        let (client, first) = ScramClient::begin(Mechanism::Sha256, "user", "pencil", "rOprNGfwEbeRWgbNEkqO");
        assert_eq!(first, "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let (exchange, challenge) = begin("user");
        let (second, expected) = client.prove(challenge.as_bytes()).expect("well formed");
        assert_eq!(second, format!("{FINAL}dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(exchange.finish(second.as_bytes()), Ok(expected));
    }

    #[test]
    fn a_wrong_proof_and_an_unknown_user_look_alike() {
        for user in ["user", "nobody"] {
            let (exchange, answer) = begin(user);
            assert!(answer.ends_with(",i=4096"), "{answer}");
            assert_eq!(begin(user).1, answer, "the salt of {user} changes");
            let message = format!("{FINAL}{}", STANDARD.encode([7; 32]));
            assert_eq!(exchange.finish(message.as_bytes()), Err(ScramError::WrongPassword), "{user}");
        }
    }

    #[test]
    fn a_client_that_repeats_its_nonce_logs_in() {
        let credential = example();
        let (exchange, _) = begin("user");
        let signed = "c=biws,r=rOprNGfwEbeRWgbNEkqOrOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let transcript = format!("{},{signed}", exchange.transcript);
        let mut salted = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, &credential.salt, b"pencil", &mut salted);
        let client_key = credential.mechanism.sign(&salted, b"Client Key");
        let signature = credential.mechanism.sign(&credential.stored_key, transcript.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let message = format!("{signed},p={}", STANDARD.encode(proof));
        exchange.finish(message.as_bytes()).expect("the right password");
    }

    #[test]
    fn malformed_messages_are_refused() {
        let find = |_: &str| None;
        for message in
            ["", "n", "n,,", "p=tls-unique,,n=a,r=b", "n,,n=,r=b", "n,,r=b", "n,,n=a,r=", "é,,n=a,r=b"]
        {
            let begun = ScramExchange::begin(Mechanism::Sha512, message.as_bytes(), "n", b"s", find);
            assert!(begun.is_err(), "{message}");
        }
        for message in ["", "c=biws", "c=biws,r=x,p=AA==", &format!("{FINAL}AA=="), &format!("{FINAL}!")] {
            assert_eq!(begin("user").0.finish(message.as_bytes()), Err(ScramError::Malformed), "{message}");
        }
    }

    #[test]
    fn a_stored_credential_matches_only_its_password_and_is_not_printed() {
        for mechanism in Mechanism::ALL {
            let credential = ScramCredential::new(mechanism, "s3cret", [1; SALT_BYTES]);
            assert!(credential.matches("s3cret") && !credential.matches("S3cret"));
            assert!(!format!("{credential:?}").contains("stored_key"));
        }
    }
}
