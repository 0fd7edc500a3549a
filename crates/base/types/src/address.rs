//! Takes `host:port` apart. An IPv6 address is in brackets there.

/// Returns the host as it is written. Without a port, that is the whole address.
pub fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Returns the host as it is written, and the port. Returns `None` without a valid port.
pub fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}
