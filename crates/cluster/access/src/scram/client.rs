//! The client's half of a SCRAM login, for another broker.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::pbkdf2;

use super::{ITERATIONS_ACCEPTED, Mechanism, ScramCredential, ScramError, text};

/// Says that the client binds the login to no channel, and acts for nobody else.
const HEADER: &str = "n,,";

/// A login that waits for the server's first message.
pub struct ScramClient<'a> {
    mechanism: Mechanism,
    password: &'a str,
    nonce: &'a str,
    /// The first message, without its header.
    transcript: String,
}

impl<'a> ScramClient<'a> {
    /// Also returns the first message. The nonce must be random, and have no comma.
    pub fn begin(mechanism: Mechanism, user: &str, password: &'a str, nonce: &'a str) -> (Self, String) {
        let transcript = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        let first = format!("{HEADER}{transcript}");
        (Self { mechanism, password, nonce, transcript }, first)
    }

    /// Returns the second message, and the answer with which the server proves that it knows the password too.
    ///
    /// # Errors
    /// Returns an error if the server's message is malformed, or belongs to another login.
    pub fn prove(self, challenge: &[u8]) -> Result<(String, String), ScramError> {
        let Self { mechanism, password, nonce, transcript } = self;
        let challenge = text(challenge)?;
        let field = |name| challenge.split(',').find_map(|part| part.strip_prefix(name));
        let fields = || {
            let iterations =
                field("i=")?.parse::<u32>().ok().filter(|count| ITERATIONS_ACCEPTED.contains(count))?;
            let nonce = field("r=").filter(|both| both.starts_with(nonce))?;
            Some((nonce, STANDARD.decode(field("s=")?).ok()?, iterations.try_into().ok()?))
        };
        let (nonce, salt, iterations) = fields().ok_or(ScramError::Malformed)?;
        let mut salted = vec![0; mechanism.digest().output_len()];
        pbkdf2::derive(mechanism.pbkdf2(), iterations, &salt, password.as_bytes(), &mut salted);
        let credential = ScramCredential::from_salted(mechanism, salt, iterations, &salted);
        let signed = format!("c={},r={nonce}", STANDARD.encode(HEADER));
        let transcript = format!("{transcript},{challenge},{signed}");
        let sign = |key| mechanism.sign(key, transcript.as_bytes());
        let client_key = mechanism.sign(&salted, b"Client Key");
        let proof: Vec<u8> = client_key.iter().zip(sign(&credential.stored_key)).map(|(a, b)| a ^ b).collect();
        let expected = format!("v={}", STANDARD.encode(sign(&credential.server_key)));
        Ok((format!("{signed},p={}", STANDARD.encode(proof)), expected))
    }
}
