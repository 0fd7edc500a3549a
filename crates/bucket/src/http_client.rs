//! Sends the requests of `object_store` with the HTTP and TLS libraries that a node has anyway.

use std::time::Duration;

use async_trait::async_trait;
use highwater_tls::WebTrust;
use http_body_util::BodyExt as _;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpResponseBody, HttpService,
};

use crate::OpenError;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// S3 closes a connection after about 20 idle seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Clone)]
pub(crate) struct HttpsClient(Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>);

impl HttpsClient {
    /// An endpoint without TLS also works on a machine that trusts no authority.
    pub(crate) fn new(is_plain: bool) -> Result<Self, OpenError> {
        let trust = match WebTrust::load(None) {
            Err(error) if !is_plain => {
                return Err(OpenError::Client {
                    reason: format!("{error}; name a file with authorities in SSL_CERT_FILE"),
                });
            }
            loaded => loaded.unwrap_or_default(),
        };
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let tls = HttpsConnectorBuilder::new()
            .with_tls_config(trust.client_config())
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        Ok(Self(
            Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(IDLE_TIMEOUT)
                .build(tls),
        ))
    }
}

impl HttpConnector for HttpsClient {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for HttpsClient {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // S3 wants the length of a copy's empty body, which hyper leaves out.
        if request.method() == "PUT" {
            let length = request.body().content_length();
            request.headers_mut().insert("content-length", length.into());
        }
        // Any request may be repeated, because no key is written with two contents.
        let response =
            self.0.request(request).await.map_err(|error| HttpError::new(HttpErrorKind::Request, error))?;
        Ok(response.map(|body| {
            HttpResponseBody::new(body.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error)))
        }))
    }
}
