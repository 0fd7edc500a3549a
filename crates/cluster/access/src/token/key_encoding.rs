//! Brings the numbers in a JSON Web Key into the form that RFC 7518 prescribes.
//!
//! Providers also publish them with padding, in Base64's standard alphabet, and with more or fewer leading zeros: Java's
//! `BigInteger`, for example, adds a zero byte for the sign. Kafka accepts such keys.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

/// Returns the key with its numbers in the prescribed form. Leaves unchanged what it cannot read.
pub(super) fn canonical(mut key: Value) -> Value {
    // The coordinates of a point have a fixed length in bytes. The numbers of RSA are as short as possible.
    let (names, length) = match key.get("crv").and_then(Value::as_str) {
        Some("P-256" | "Ed25519") => (["x", "y"], 32),
        Some("P-384") => (["x", "y"], 48),
        _ => (["n", "e"], 0),
    };
    for name in names {
        if let Some(Value::String(text)) = key.get_mut(name)
            && let Ok(bytes) =
                URL_SAFE_NO_PAD.decode(text.trim_end_matches('=').replace('+', "-").replace('/', "_"))
        {
            let digits = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
            let zeros = vec![0; usize::saturating_sub(length, digits.len())];
            *text = URL_SAFE_NO_PAD.encode([&zeros, digits].concat());
        }
    }
    key
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_modulus_loses_its_padding_and_its_leading_zero() {
        for modulus in ["-_8", "-_8=", "+/8=", "APv_", "APv/"] {
            let key = canonical(json!({ "kty": "RSA", "n": modulus, "e": "AAEAAQ==" }));
            assert_eq!(key, json!({ "kty": "RSA", "n": "-_8", "e": "AQAB" }), "{modulus}");
        }
    }
}
