//! Decides which proxy a request takes, from the variables that curl reads too.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use url::Url;

use crate::no_proxy::NoProxy;

/// The proxies of an environment. The default has none.
#[derive(Debug, Default)]
pub struct Proxies {
    https: Option<Proxy>,
    http: Option<Proxy>,
    exceptions: NoProxy,
}

impl Proxies {
    /// Reads `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`, or else their names in lower case.
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let filled = |name: &str| variable(name).filter(|value| !value.trim().is_empty());
        let find = |name: &str| filled(name).or_else(|| filled(&name.to_ascii_lowercase()));
        let proxy = |name: &str| {
            let proxy = Proxy::parse(find(name)?.trim());
            // The variable may be meant for other programs, so it must not stop a node.
            if proxy.is_none() {
                tracing::warn!("{name} is ignored: it must look like http://USER:PASSWORD@HOST:PORT");
            }
            proxy
        };
        let all = proxy("ALL_PROXY");
        Self {
            https: proxy("HTTPS_PROXY").or_else(|| all.clone()),
            http: proxy("HTTP_PROXY").or(all),
            exceptions: NoProxy::new(&find("NO_PROXY").unwrap_or_default()),
        }
    }

    pub(crate) fn route(&self, server: &Uri) -> Route<'_> {
        let (route, default_port) = match server.scheme_str() {
            Some("https") => (self.https.as_ref().map(Route::Tunnel), 443),
            _ => (self.http.as_ref().map(Route::Forward), 80),
        };
        let host = server.host().unwrap_or_default();
        let port = server.port_u16().unwrap_or(default_port);
        route.filter(|_| !self.exceptions.contains(host, port)).unwrap_or(Route::Direct)
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Route<'a> {
    Direct,
    /// After `CONNECT`, the proxy sees only encrypted bytes.
    Tunnel(&'a Proxy),
    /// The proxy reads each request. Most proxies refuse a tunnel to a port without TLS.
    Forward(&'a Proxy),
}

#[derive(Debug, Clone)]
pub(crate) struct Proxy {
    /// Has no user and no password.
    pub(crate) address: Uri,
    pub(crate) login: Option<HeaderValue>,
}

impl Proxy {
    fn parse(text: &str) -> Option<Self> {
        let scheme = if text.contains("://") { "" } else { "http://" };
        let url = Url::parse(&format!("{scheme}{text}")).ok()?;
        let login = basic_login(&url);
        // After an unescaped slash in a password, the start of the login would be printed as the host.
        if !matches!(url.scheme(), "http" | "https") || (text.contains('@') && login.is_none()) {
            return None;
        }
        Some(Self { address: url.origin().ascii_serialization().parse().ok()?, login })
    }
}

/// Returns the header for the user and the password in an address. Debug output hides it.
pub(crate) fn basic_login(url: &Url) -> Option<HeaderValue> {
    if url.username().is_empty() && url.password().is_none() {
        return None;
    }
    let escaped = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    let login: Vec<u8> = percent_decode_str(&escaped).collect();
    let mut header = HeaderValue::from_str(&format!("Basic {}", STANDARD.encode(login))).ok()?;
    header.set_sensitive(true);
    Some(header)
}
