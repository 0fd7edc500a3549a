//! Where RabbitMQ is, and how to log in there.

use std::path::Path;

use highwater_https::{ApiLogin, JsonApi, Proxies};
use highwater_tls::{ClientTls, PemSource, WebTrust};
use percent_encoding::percent_decode_str;
use url::Url;

use crate::MoveError;

/// The broker that has the messages.
pub struct Source {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) tls: Option<ClientTls>,
    pub(crate) user: String,
    pub(crate) password: String,
    /// `None` stands for all virtual hosts.
    pub(crate) virtual_host: Option<String>,
    pub(crate) api: Option<JsonApi>,
}

impl Source {
    /// Reads an AMQP URL. The management API gets the same login, unless its address has one. Does not connect yet.
    ///
    /// # Errors
    /// Returns an error if an address or the file with the trusted authorities cannot be used.
    pub fn new(url: &str, api: Option<&str>, ca: Option<&Path>) -> Result<Self, MoveError> {
        let url = Url::parse(url.trim()).map_err(|_| MoveError::InvalidUrl)?;
        // A part of an unescaped password would count as the address, which errors show.
        if url.query().is_some() || url.fragment().is_some() || url.path().contains('@') {
            return Err(MoveError::InvalidUrl);
        }
        let (tls, usual_port) = match url.scheme() {
            "amqp" => (None, 5672),
            "amqps" => {
                let trust = WebTrust::load(ca.map(|ca| PemSource::File(ca.to_owned())).as_ref())?;
                (Some(ClientTls::trusting(trust)), 5671)
            }
            _ => return Err(MoveError::InvalidUrl),
        };
        let decoded = |part: &str| percent_decode_str(part).decode_utf8_lossy().into_owned();
        let user = decoded(if url.username().is_empty() { "guest" } else { url.username() });
        let password = decoded(url.password().unwrap_or("guest"));
        let api = api.map(|address| {
            let login = match address.contains('@') {
                true => ApiLogin::FromAddress,
                false => ApiLogin::Password { user: user.clone(), password: password.clone() },
            };
            let address = address.trim_end_matches('/');
            let address = address.strip_suffix("/api").unwrap_or(address);
            JsonApi::new(address, login, ca, Proxies::from_variables(|name| std::env::var(name).ok()))
        });
        Ok(Self {
            host: url.host_str().ok_or(MoveError::InvalidUrl)?.to_owned(),
            port: url.port().unwrap_or(usual_port),
            tls,
            user,
            password,
            virtual_host: url.path().strip_prefix('/').filter(|name| !name.is_empty()).map(decoded),
            api: api.transpose().map_err(|error| MoveError::Api { reason: error.to_string() })?,
        })
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}
