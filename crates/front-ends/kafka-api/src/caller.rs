//! Address and client id of the client that sent a request, for consumer groups and quotas.

use std::net::IpAddr;

/// The client that sent a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Caller {
    /// Address of the client's host. `None` for a connection within this process.
    pub(crate) host: Option<IpAddr>,
    /// Client id, chosen by the client.
    pub(crate) client_id: String,
}

impl Caller {
    /// Returns the client's host for display.
    pub(crate) fn host_text(&self) -> String {
        self.host.map_or_else(|| "localhost".to_owned(), |host| host.to_string())
    }
}
