//! SaslAuthenticate: carries one SASL message of a login.

use bytes::Bytes;

use crate::message::messages;

messages! {
    SaslAuthenticateRequest {
        auth_bytes: Bytes,
    }
    SaslAuthenticateResponse {
        error_code: i16,
        error_message: Option<String>,
        auth_bytes: Bytes,
        session_lifetime_ms: i64 [1..],
    }
}
