//! Keeps foreign web pages away from a node. A browser lets any page send requests to 127.0.0.1, and adds the user's
//! password or certificate by itself. Programs such as curl send none of the browser's headers, so they need no token.

use std::net::IpAddr;

use highwater_types::ErrorCode;
use http::HeaderMap;
use http::header::{ACCEPT_LANGUAGE, HOST, ORIGIN};
use http::uri::Authority;

use crate::failure::Failure;
use crate::response::Response;

/// Refuses a request that a page of another origin has caused. That includes reads, because a page could time a search.
pub(crate) fn check_origin(headers: &HeaderMap) -> Result<(), Failure> {
    let is_own = match (headers.get("sec-fetch-site"), headers.get(ORIGIN)) {
        // `none` means that the user has entered the address.
        (Some(site), _) => site == "same-origin" || site == "none",
        // Without TLS, browsers name the site only to loopback addresses. They always name the origin of a change.
        (None, Some(origin)) => {
            let authority = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
            authority.zip(headers.get(HOST)).is_some_and(|((_, authority), host)| host == authority)
        }
        (None, None) => true,
    };
    let message =
        "a web page of another origin has sent this request: serve the page and the API from one origin";
    if is_own { Ok(()) } else { Err(Failure::new(ErrorCode::AccessDenied, message)) }
}

/// Refuses unknown host names. A page can make its own name resolve to this node, and then has the same origin (DNS
/// rebinding). It gets no password that way, so only a node without logins needs this.
pub(crate) fn check_host(headers: &HeaderMap, names: &[String]) -> Result<(), Failure> {
    let Some(header) = headers.get(HOST) else { return Ok(()) };
    let authority =
        Authority::try_from(header.as_bytes()).map_err(|_| Failure::invalid("the Host header is malformed"))?;
    let host = authority.host();
    let mut known = names.iter().map(String::as_str).chain(["localhost"]);
    if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || known.any(|name| name.eq_ignore_ascii_case(host) || (name == "*" && !host.contains('.')))
    {
        return Ok(());
    }
    let message = format!(
        "without a login, this node answers only to names that it knows: add {host} to its setting \
         http.hosts, or use its IP address"
    );
    Err(Failure::new(ErrorCode::AccessDenied, message))
}

/// A page cannot make its browser leave out `Accept-Language`. Of other clients, only `fetch` in Node.js sends it. That
/// one adds `Sec-Fetch-Mode` alone, whereas a browser sends all such headers or none, and lets no page set them.
pub(crate) fn is_browser(headers: &HeaderMap) -> bool {
    let is_node = headers.contains_key("sec-fetch-mode") && !headers.contains_key("sec-fetch-site");
    headers.contains_key(ORIGIN) || (headers.contains_key(ACCEPT_LANGUAGE) && !is_node)
}

/// For the metrics: refuses a browser that uses an unknown name. Prometheus may use any name.
pub fn refuse_rebound_browser(headers: &HeaderMap, names: &[String]) -> Option<Response> {
    check_host(headers, names).err().filter(|_| is_browser(headers)).map(Failure::into_response)
}
