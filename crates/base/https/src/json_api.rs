//! Calls the JSON API of one server with one login. Follows no redirect, so the login reaches no other server.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_tls::{PemSource, WebTrust};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use url::{Position, Url};

use crate::download::read_body;
use crate::proxies::basic_login;
use crate::{HttpsClient, HttpsError, Proxies};

/// Enough for a list of a million names.
const ANSWER_BYTES_MAX: usize = 64 << 20;
const ESCAPED_IN_SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// The API below an `http` or `https` address.
#[derive(Debug)]
pub struct JsonApi {
    client: HttpsClient<String>,
    address: String,
    login: Option<HeaderValue>,
}

/// How a [`JsonApi`] logs in.
pub enum ApiLogin {
    /// With the user and the password in the address, if it has them.
    FromAddress,
    /// With basic authentication.
    Password {
        /// The user's name, or an API key.
        user: String,
        /// Is not escaped.
        password: String,
    },
    /// With a bearer token.
    Token(String),
}

impl JsonApi {
    /// Trusts the authorities in the file `ca`, or else those of the system. Does not connect yet.
    ///
    /// # Errors
    /// Returns an error if the address, the login or the authorities cannot be used.
    pub fn new(
        address: &str,
        login: ApiLogin,
        ca: Option<&Path>,
        proxies: Proxies,
    ) -> Result<Self, HttpsError> {
        let url = Url::parse(address).map_err(|_| HttpsError::InvalidAddress)?;
        // A password with an unescaped `/`, `?` or `#` would count as the host and the path, which are printed.
        if url[Position::BeforePath..].contains(['@', '?', '#']) {
            return Err(HttpsError::InvalidAddress);
        }
        let trust = match url.scheme() {
            "http" => WebTrust::default(),
            "https" => WebTrust::load(ca.map(|ca| PemSource::File(ca.to_owned())).as_ref())?,
            _ => return Err(HttpsError::InvalidAddress),
        };
        let login = match login {
            ApiLogin::FromAddress => basic_login(&url),
            ApiLogin::Password { user, password } => {
                Some(secret_header(&format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))?)
            }
            ApiLogin::Token(token) => Some(secret_header(&format!("Bearer {token}"))?),
        };
        let address = format!("{}://{}", url.scheme(), url[Position::BeforeHost..].trim_end_matches('/'));
        Ok(Self { client: HttpsClient::new(trust, proxies), address, login })
    }

    /// Returns the address without its user and password.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the status and the body of the answer. `path` starts with a slash, and `json` can be empty.
    ///
    /// # Errors
    /// Returns an error unless the whole answer arrives. Its status is not checked.
    pub async fn call(
        &self,
        method: Method,
        path: &str,
        json: String,
    ) -> Result<(StatusCode, Vec<u8>), HttpsError> {
        let address = format!("{}{path}", self.address);
        let mut request = Request::builder().method(method).uri(address).header(ACCEPT, "application/json");
        if !json.is_empty() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        if let Some(login) = &self.login {
            request = request.header(AUTHORIZATION, login);
        }
        let response = self.client.send(request.body(json).map_err(|_| HttpsError::InvalidAddress)?).await?;
        Ok((response.status(), read_body(response.into_body(), ANSWER_BYTES_MAX).await?))
    }
}

/// Escapes a name, so that it is one segment of a path.
pub fn path_segment(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED_IN_SEGMENT).to_string()
}

fn secret_header(value: &str) -> Result<HeaderValue, HttpsError> {
    let mut header = HeaderValue::from_str(value).map_err(|_| HttpsError::InvalidToken)?;
    header.set_sensitive(true);
    Ok(header)
}
