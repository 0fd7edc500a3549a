//! Decides whether `NO_PROXY` names a server. It never looks up a name.
//!
//! The matcher of `hyper-util` knows neither `*.example.com` nor ports, and its `*` leaves out IP addresses.

use std::net::IpAddr;

use ipnet::IpNet;

#[derive(Debug, Default)]
pub(crate) struct NoProxy {
    entries: Vec<String>,
}

impl NoProxy {
    pub(crate) fn new(list: &str) -> Self {
        let entries = list.split(',').flat_map(str::split_whitespace);
        Self { entries: entries.map(str::to_ascii_lowercase).collect() }
    }

    pub(crate) fn contains(&self, host: &str, port: u16) -> bool {
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        let port = format!(":{port}");
        let mut patterns = self.entries.iter().map(|entry| entry.strip_suffix(port.as_str()).unwrap_or(entry));
        patterns.any(|pattern| covers(pattern.trim_matches(['[', ']']), &host))
    }
}

fn covers(pattern: &str, host: &str) -> bool {
    if let Some(end) = pattern.strip_prefix('*') {
        return host.ends_with(end);
    }
    if pattern.ends_with(['*', '.']) {
        return host.starts_with(pattern.trim_end_matches('*'));
    }
    if let Ok(network) = pattern.parse::<IpNet>() {
        return host.parse::<IpAddr>().is_ok_and(|address| network.contains(&address));
    }
    host.strip_suffix(pattern.trim_start_matches('.'))
        .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::NoProxy;

    #[test]
    fn an_entry_covers_its_hosts_and_no_similar_ones() {
        for (list, covered, other) in [
            ("a.test, B.test,", "s3.b.test", "ab.test"),
            (".a.test", "a.test", "a.test.b"),
            ("*.a.test", "s3.a.test", "ba.test"),
            ("a.test:443,b.test:80", "a.test", "b.test"),
            ("192.0.2.0/25", "192.0.2.127", "192.0.2.128"),
            ("192.0.2.*", "192.0.2.1", "192.0.20.1"),
            ("::1", "[::1]", "[2001:db8::1]"),
            ("2001:db8::/32", "[2001:db8::1]", "a.test"),
        ] {
            assert!(NoProxy::new(list).contains(covered, 443), "{list}");
            assert!(!NoProxy::new(list).contains(other, 443), "{list}");
        }
        assert!(NoProxy::new("*").contains("127.0.0.1", 80));
    }
}
