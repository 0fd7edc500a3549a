//! Ports for listeners whose address must be known before they start. Every other listener binds port 0.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

/// Returns a free address on 127.0.0.1 for a node to listen on. For the next minute, the system gives its port to nobody
/// who asks for any free one, in this process or in another.
pub fn free_address() -> SocketAddr {
    reserve().expect("a port is free")
}

fn reserve() -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let _client = TcpStream::connect(listener.local_addr()?)?;
    // The side that closes first stays in TIME_WAIT. That reserves its port, but does not hinder a listener with `SO_REUSEADDR`.
    drop(listener.accept()?);
    listener.local_addr()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_free_address_is_kept_for_its_node() {
        let kept: Vec<_> = (0..50).map(|_| free_address()).collect();
        for _ in 0..2000 {
            let other = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            assert!(!kept.contains(&other.local_addr().unwrap()));
        }
        assert!(kept.iter().all(|address| TcpListener::bind(address).is_ok()));
    }
}
