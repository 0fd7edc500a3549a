//! Decides whether `NO_PROXY` names a server. It never looks up a name.
//!
//! The matcher of `hyper-util` knows neither `*.example.com` nor ports, and its `*` leaves out IP addresses.

use std::net::IpAddr;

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
    if let Some((network, bits)) = pattern.split_once('/') {
        return bits.parse::<u32>().is_ok_and(|bits| common_bits(network, host) >= Some(bits));
    }
    host.strip_suffix(pattern.trim_start_matches('.'))
        .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// Counts the equal bits at the start of two IP addresses of one family.
fn common_bits(one: &str, other: &str) -> Option<u32> {
    match (one.parse::<IpAddr>().ok()?, other.parse::<IpAddr>().ok()?) {
        (IpAddr::V4(one), IpAddr::V4(other)) => Some((one.to_bits() ^ other.to_bits()).leading_zeros()),
        (IpAddr::V6(one), IpAddr::V6(other)) => Some((one.to_bits() ^ other.to_bits()).leading_zeros()),
        _ => None,
    }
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
