//! Reads the authorization header of gRPC and HTTP. Never checks its contents.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;

/// Has no `Debug`, so that no secret reaches a log.
pub(super) enum Authorization<'a> {
    Password { user: String, password: String },
    Token(&'a str),
}

impl<'a> Authorization<'a> {
    /// Returns `None` if the header is malformed.
    pub(super) fn parse(header: &'a HeaderValue) -> Option<Self> {
        if let Some(token) = header.as_bytes().strip_prefix(b"Bearer ") {
            return str::from_utf8(token.trim_ascii()).ok().map(Self::Token);
        }
        let encoded = header.as_bytes().strip_prefix(b"Basic ")?;
        let decoded = String::from_utf8(STANDARD.decode(encoded.trim_ascii()).ok()?).ok()?;
        let (user, password) = decoded.split_once(':')?;
        Some(Self::Password { user: user.to_owned(), password: password.to_owned() })
    }
}
