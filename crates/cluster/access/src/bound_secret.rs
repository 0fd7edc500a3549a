//! Makes a secret useless to everybody except the user who got it.

use ring::hmac;

/// Returns an id that only this user gets from this secret. The id reveals neither of them, so it can be stored.
pub fn bind_to_user(secret: [u8; 16], user: Option<&str>) -> [u8; 16] {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret), user.unwrap_or_default().as_bytes());
    *tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}
