//! The host and the first port of a node, and the ports that follow from it.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use highwater_cli::error::CliError;
use highwater_server::{AMQP_PORT, GRPC_PORT, KAFKA_EXTERNAL_PORT, KAFKA_PORT, MANAGEMENT_PORT};

/// A node with a chosen first port uses this many after it.
const FURTHER_PORTS: u16 = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Address {
    /// Without brackets.
    pub(super) host: String,
    pub(super) port: u16,
}

impl Address {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
                (host, port.parse().ok().filter(|port| *port > 0)?)
            }
            _ => (text, GRPC_PORT),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        // An IPv6 address has many spellings.
        let spelled = host.parse::<IpAddr>().map_or_else(|_| host.to_owned(), |address| address.to_string());
        is_host(host).then_some(Self { host: spelled, port })
    }

    /// Parses the first addresses of different nodes.
    pub(super) fn parse_all(texts: &[String]) -> Result<Vec<Self>, CliError> {
        let mut all: Vec<Self> = Vec::new();
        for text in texts {
            let address = Self::parse(text.trim()).filter(|address| {
                let is_nowhere = address.host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
                !is_nowhere
                    && address.port <= u16::MAX - FURTHER_PORTS
                    && !all.iter().any(|other| other.is_same(address))
            });
            all.push(address.ok_or_else(|| CliError::InvalidHost { host: text.clone() })?);
        }
        Ok(all)
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.port == other.port && self.host.eq_ignore_ascii_case(&other.host)
    }

    pub(super) fn with_port(&self, port: u16) -> Self {
        Self { host: self.host.clone(), port }
    }

    /// Returns where the node listens. One with a loopback address is for local trials, and listens only there.
    pub(super) fn listening(&self) -> Self {
        let host = match self.host.parse::<IpAddr>() {
            Ok(address) if address.is_loopback() => &self.host,
            _ if self.host == "localhost" => "127.0.0.1",
            _ => "::",
        };
        Self { host: host.to_owned(), port: self.port }
    }

    /// Returns the addresses in the file of a node with this first address, by section and key.
    pub(super) fn settings(&self) -> [(&'static str, &'static str, Self); 10] {
        let listen = self.listening();
        [
            ("listen", "grpc", listen.clone()),
            ("listen", "peer", listen.peer()),
            ("listen", "http", listen.http()),
            ("listen", "kafka", listen.kafka()),
            ("listen", "amqp", listen.amqp()),
            ("listen", "management", listen.with_port(MANAGEMENT_PORT)),
            ("listen", "kafka_external", listen.kafka_external_listener()),
            ("advertise", "grpc", self.clone()),
            ("advertise", "peer", self.peer()),
            ("advertise", "kafka", self.kafka()),
        ]
    }

    pub(super) fn peer(&self) -> Self {
        self.with_port(self.port + 1)
    }

    pub(super) fn http(&self) -> Self {
        self.with_port(self.port + 2)
    }

    pub(super) fn kafka(&self) -> Self {
        self.usual_or_after(KAFKA_PORT, 3)
    }

    pub(super) fn amqp(&self) -> Self {
        self.usual_or_after(AMQP_PORT, 4)
    }

    pub(super) fn management(&self) -> Option<Self> {
        (self.port == GRPC_PORT).then(|| self.with_port(MANAGEMENT_PORT))
    }

    /// For the node's own address.
    pub(super) fn kafka_external_listener(&self) -> Self {
        self.usual_or_after(KAFKA_EXTERNAL_PORT, FURTHER_PORTS)
    }

    /// For its external address.
    pub(super) fn kafka_from_outside(&self) -> Self {
        self.usual_or_after(KAFKA_EXTERNAL_PORT, 3)
    }

    /// As with `highwater dev`, the protocols have their usual ports unless the user has chosen the node's ports.
    fn usual_or_after(&self, usual: u16, distance: u16) -> Self {
        self.with_port(if self.port == GRPC_PORT { usual } else { self.port + distance })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// Parses a value of `--also-name`.
pub(super) fn certified_name(text: &str) -> Result<String, String> {
    let name = text.trim().trim_start_matches('[').trim_end_matches(']');
    match is_host(name.strip_prefix("*.").unwrap_or(name)) {
        true => Ok(name.to_owned()),
        false => Err("expected a host name or an IP address, without a port".to_owned()),
    }
}

fn is_host(host: &str) -> bool {
    let is_name = host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'));
    !host.is_empty() && (is_name || host.parse::<Ipv6Addr>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_may_have_ports_and_must_differ() {
        let parse = |hosts: &[&str]| {
            Address::parse_all(&hosts.iter().map(|host| (*host).to_owned()).collect::<Vec<_>>())
                .map(|all| all.iter().map(Address::to_string).collect::<Vec<_>>())
        };
        assert_eq!(parse(&["a", "b:9000", "10.0.0.1"]).expect("valid"), ["a:7400", "b:9000", "10.0.0.1:7400"]);
        assert_eq!(parse(&["::1", "[::1]:9000"]).expect("valid"), ["[::1]:7400", "[::1]:9000"]);
        for wrong in [
            &["a", "A"][..],
            &["::1", "0:0::1"],
            &["0.0.0.0"],
            &["a:x"],
            &["a:0"],
            &["a:65535"],
            &["a b"],
            &[""],
            &["a/b"],
            &["a:1:2"],
        ] {
            assert!(matches!(parse(wrong), Err(CliError::InvalidHost { .. })), "{wrong:?}");
        }
    }
}
