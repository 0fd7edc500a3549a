//! Why a request has failed. No error contains a credential.

use std::error::Error;

use highwater_tls::CredentialsError;
use http::{StatusCode, Uri};

/// Why a request or a download has failed.
#[derive(Debug, thiserror::Error)]
pub enum HttpsError {
    /// The connection could not be made, or has broken.
    #[error("{cause}")]
    Connection {
        /// What the system or TLS has reported.
        cause: String,
    },
    /// The same, on the way through a proxy.
    #[error("{cause} (through the proxy {proxy}; NO_PROXY lists the hosts that need none)")]
    Proxy {
        /// What the system, TLS or the proxy has reported.
        cause: String,
        /// Has no user and no password.
        proxy: Uri,
    },
    /// The server does not hand out the document.
    #[error("the server has answered {0}")]
    Status(StatusCode),
    /// Anybody on the way could replace the document.
    #[error("the address, and each one that it redirects to, must look like https://HOST/PATH")]
    NotHttps,
    /// The redirects probably form a loop.
    #[error("the server has redirected more than {0} times")]
    Redirects(usize),
    /// The address is probably that of another document.
    #[error("the document has more than {0} bytes")]
    TooLarge(usize),
    /// The address is not repeated, because it may contain a password.
    #[error("the address must look like http://HOST:PORT or https://HOST/PATH; in a password, write / as %2F")]
    InvalidAddress,
    /// The token does not fit into a header.
    #[error("the token must be one line of text")]
    InvalidToken,
    /// The authorities cannot be loaded.
    #[error(transparent)]
    Trust(#[from] CredentialsError),
}

/// The outer errors of hyper say only "client error".
pub(crate) fn root_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.to_string()
}
