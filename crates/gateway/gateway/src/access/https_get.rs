//! Fetches a document over HTTPS. Follows redirects to other HTTPS addresses, and uses the proxy in `HTTPS_PROXY`.

use std::time::Duration;

use highwater_https::{HttpsClient, Proxies};
use highwater_tls::{PemSource, WebTrust};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Downloads the document at a URL. Trusts the certificate authorities in `ca`, or the system's if `ca` is
/// `None`. Cancel-safe.
///
/// # Errors
/// Returns a description of the problem.
pub(super) async fn get(address: &str, ca: Option<&PemSource>) -> Result<Vec<u8>, String> {
    let (address, ca) = (address.to_owned(), ca.cloned());
    let (sender, document) = oneshot::channel();
    // Looking up a name blocks. A shutdown would wait for that in the node's runtime, so the download has its own.
    let thread = std::thread::Builder::new().name("download".to_owned());
    thread.spawn(move || sender.send(download(&address, ca.as_ref()))).map_err(|error| error.to_string())?;
    document.await.unwrap_or_else(|_| Err("the download has failed".to_owned()))
}

fn download(address: &str, ca: Option<&PemSource>) -> Result<Vec<u8>, String> {
    let trust = WebTrust::load(ca).map_err(|error| format!("{error}; name the authorities in oidc.ca"))?;
    let client = HttpsClient::new(trust, Proxies::from_variables(|name| std::env::var(name).ok()));
    let runtime = Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string())?;
    let document =
        runtime.block_on(async { timeout(TIMEOUT, highwater_https::download(&client, address)).await });
    runtime.shutdown_background();
    let document =
        document.map_err(|_| format!("no answer within {TIMEOUT:?}; check the network and HTTPS_PROXY"))?;
    document.map_err(|error| error.to_string())
}
