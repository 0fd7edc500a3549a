//! Downloads a small JSON document. Follows redirects, but never to an address without TLS.

use http::header::{ACCEPT, AUTHORIZATION, LOCATION};
use http::{Request, Response};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::body::Incoming;
use url::Url;

use crate::error::root_cause;
use crate::proxies::basic_login;
use crate::{HttpsClient, HttpsError};

/// Even the key sets of large identity providers take only a few kilobytes.
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
const REDIRECTS_MAX: usize = 10;

/// Returns the document at an `https` address. Cancel-safe.
///
/// # Errors
/// Returns an error unless the server hands out the whole document, of at most 1 MiB.
pub async fn download(client: &HttpsClient<String>, address: &str) -> Result<Vec<u8>, HttpsError> {
    let mut next = Url::parse(address);
    for _ in 0..=REDIRECTS_MAX {
        let url = next.ok().filter(|url| url.scheme() == "https").ok_or(HttpsError::NotHttps)?;
        let mut request = Request::get(url.as_str()).header(ACCEPT, "application/json");
        if let Some(login) = basic_login(&url) {
            request = request.header(AUTHORIZATION, login);
        }
        let request = request.body(String::new()).map_err(|_| HttpsError::NotHttps)?;
        let response = client.send(request).await?;
        next = match response.headers().get(LOCATION).and_then(|location| location.to_str().ok()) {
            Some(location) if response.status().is_redirection() => url.join(location),
            _ => return read_document(response).await,
        };
    }
    Err(HttpsError::Redirects(REDIRECTS_MAX))
}

async fn read_document(response: Response<Incoming>) -> Result<Vec<u8>, HttpsError> {
    if !response.status().is_success() {
        return Err(HttpsError::Status(response.status()));
    }
    read_body(response.into_body(), DOCUMENT_BYTES_MAX).await
}

pub(crate) async fn read_body(body: Incoming, bytes_max: usize) -> Result<Vec<u8>, HttpsError> {
    match Limited::new(body, bytes_max).collect().await {
        Ok(document) => Ok(document.to_bytes().to_vec()),
        Err(error) if error.is::<LengthLimitError>() => Err(HttpsError::TooLarge(bytes_max)),
        Err(error) => Err(HttpsError::Connection { cause: root_cause(&*error) }),
    }
}
