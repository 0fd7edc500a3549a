//! Fetches a document over HTTPS. Follows redirects to other HTTPS addresses, and uses the proxy in `HTTPS_PROXY`.

use std::time::Duration;

use highwater_tls::{PemSource, WebTrust};
use tokio::sync::oneshot;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Proxy};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a document in bytes. Even the key sets of large providers take only a few kilobytes.
const DOCUMENT_BYTES_MAX: u64 = 1 << 20;
/// The firewalls of several providers refuse requests without a user agent.
const USER_AGENT: &str = concat!("highwater/", env!("CARGO_PKG_VERSION"));
/// Environment variables with a proxy for HTTPS. The library would also use `HTTP_PROXY`, unlike curl and Go.
const PROXY_VARIABLES: [&str; 4] = ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"];

/// Downloads the document at a URL. Trusts the certificate authorities in `ca`, or the system's if `ca` is
/// `None`. Cancel-safe.
///
/// # Errors
/// Returns a description of the problem.
pub(super) async fn get(address: &str, ca: Option<&PemSource>) -> Result<Vec<u8>, String> {
    let (address, ca) = (address.to_owned(), ca.cloned());
    let (sender, document) = oneshot::channel();
    // Not one of Tokio's blocking threads, because a shutdown would wait for it.
    let thread = std::thread::Builder::new().name("download".to_owned());
    thread.spawn(move || sender.send(download(&address, ca.as_ref()))).map_err(|error| error.to_string())?;
    document.await.unwrap_or_else(|_| Err("the download has failed".to_owned()))
}

fn download(address: &str, ca: Option<&PemSource>) -> Result<Vec<u8>, String> {
    let trust = WebTrust::load(ca).map_err(|error| format!("{error}; name the authorities in oidc.ca"))?;
    let authorities = trust.authorities.iter().map(|authority| Certificate::from_der(authority).to_owned());
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::from(authorities))
        .unversioned_rustls_crypto_provider(trust.cryptography);
    let has_proxy =
        PROXY_VARIABLES.iter().any(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()));
    let proxy = has_proxy.then(Proxy::try_from_env).flatten();
    let route = proxy
        .as_ref()
        .map(|proxy| format!(" (the environment names the proxy {})", proxy.host()))
        .unwrap_or_default();
    let config = Agent::config_builder()
        .tls_config(tls.build())
        .https_only(true)
        .proxy(proxy)
        .user_agent(USER_AGENT)
        .accept("application/json")
        .timeout_global(Some(TIMEOUT));
    let response = config.build().new_agent().get(address).call();
    let document = response
        .and_then(|response| response.into_body().into_with_config().limit(DOCUMENT_BYTES_MAX).read_to_vec());
    document.map_err(|error| format!("{error}{route}"))
}
