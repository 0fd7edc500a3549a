//! Fuzz target for SCRAM logins. Anybody who can reach a node can send such messages.

use highwater_access::{Mechanism, ScramCredential, ScramExchange};

const NONCE: &str = "3rfcNHYJY1ZVvWVs7j";
/// Separates the client's two messages in an input.
const SEPARATOR: u8 = b'\n';

/// Processes the two messages of a client. No input may result in a login, because there are no users.
pub fn scram_login(input: &[u8]) {
    let mut messages = input.splitn(2, |byte| *byte == SEPARATOR);
    let (first, last) = (messages.next().unwrap_or_default(), messages.next().unwrap_or_default());
    let find = |_: &str| None::<ScramCredential>;
    if let Ok((exchange, _)) = ScramExchange::begin(Mechanism::Sha256, first, NONCE, b"secret", find) {
        assert!(exchange.finish(last).is_err(), "somebody logged in without a password");
    }
}

/// Returns a login attempt with a wrong proof.
pub fn login_seeds() -> Vec<Vec<u8>> {
    let proof = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    vec![
        format!("n,,n=user,r=fyko+d2lbbFgONRv9qkxdawL\nc=biws,r=fyko+d2lbbFgONRv9qkxdawL{NONCE},p={proof}")
            .into(),
    ]
}
