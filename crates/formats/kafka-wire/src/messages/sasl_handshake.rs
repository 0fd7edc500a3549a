//! SaslHandshake: chooses the SASL mechanism for a login.

use crate::message::messages;

messages! {
    SaslHandshakeRequest {
        mechanism: String,
    }
    SaslHandshakeResponse {
        error_code: i16,
        mechanisms: Vec<String>,
    }
}
