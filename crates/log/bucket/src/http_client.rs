//! Sends the requests of `object_store` with the node's HTTPS client. The library's timeouts do not apply.

use async_trait::async_trait;
use highwater_https::{HttpsClient, Proxies};
use highwater_tls::WebTrust;
use http_body_util::BodyExt as _;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpResponseBody, HttpService,
};
use url::{Host, Url};

use crate::OpenError;

#[derive(Debug, Clone)]
pub(crate) struct StoreClient {
    /// `None` stands for Amazon S3.
    endpoint: Option<Url>,
    proxied: HttpsClient<HttpRequestBody>,
    direct: HttpsClient<HttpRequestBody>,
}

impl StoreClient {
    /// An endpoint without TLS also works on a machine that trusts no authority.
    pub(crate) fn new(endpoint: Option<Url>, proxies: Proxies) -> Result<Self, OpenError> {
        let needs_trust = endpoint.as_ref().is_none_or(|endpoint| endpoint.scheme() == "https");
        let trust = || match WebTrust::load(None) {
            Err(error) if needs_trust => Err(OpenError::Client {
                reason: format!("{error}; name a file with authorities in SSL_CERT_FILE"),
            }),
            loaded => Ok(loaded.unwrap_or_default()),
        };
        let direct = HttpsClient::new(trust()?, Proxies::default());
        Ok(Self { endpoint, proxied: HttpsClient::new(trust()?, proxies), direct })
    }
}

impl HttpConnector for StoreClient {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for StoreClient {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // S3 wants the length of a copy's empty body, which hyper leaves out.
        if request.method() == "PUT" {
            let length = request.body().content_length();
            request.headers_mut().insert("content-length", length.into());
        }
        let client = match Url::parse(&request.uri().to_string()) {
            Ok(url) if may_use_proxy(&url, self.endpoint.as_ref()) => &self.proxied,
            _ => &self.direct,
        };
        // Any request may be repeated, because `Bucket` allows a failed one to take effect later.
        let response =
            client.send(request).await.map_err(|error| HttpError::new(HttpErrorKind::Request, error))?;
        Ok(response.map(|body| {
            HttpResponseBody::new(body.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error)))
        }))
    }
}

/// Each request that is not for the store fetches the keys of a role. Without TLS, a proxy could read them. At a local
/// address, it would fetch those of its own machine.
fn may_use_proxy(url: &Url, endpoint: Option<&Url>) -> bool {
    let is_local = url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback() || address.is_link_local(),
        Host::Ipv6(address) => {
            address.is_loopback() || address.is_unicast_link_local() || address.is_unique_local()
        }
    });
    endpoint.is_some_and(|endpoint| endpoint.origin() == url.origin()) || (url.scheme() == "https" && !is_local)
}

#[cfg(test)]
mod tests {
    use url::Url;

    use super::may_use_proxy;

    #[test]
    fn the_keys_of_a_role_pass_a_proxy_only_encrypted_and_from_another_machine() {
        let endpoint = Url::parse("http://127.0.0.1:9000").unwrap();
        for url in ["http://127.0.0.1:9000/bucket/a", "https://sts.test"] {
            assert!(may_use_proxy(&Url::parse(url).unwrap(), Some(&endpoint)), "{url}");
        }
        for url in ["http://127.0.0.1:9001", "http://keys.test", "https://localhost", "https://[fe80::1]"] {
            assert!(!may_use_proxy(&Url::parse(url).unwrap(), Some(&endpoint)), "{url}");
        }
    }
}
