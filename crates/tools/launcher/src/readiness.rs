//! Readiness checks through a node's HTTP listener.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Timeout for each step of a readiness check: connecting, sending the request, and reading the response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns whether a node's `/readyz` endpoint reports that the node is ready. Each step (connecting, sending,
/// reading) has a timeout of one second.
pub fn is_ready(http: SocketAddr) -> bool {
    const OK: &[u8] = b"HTTP/1.1 200";
    let mut answer = [0; OK.len()];
    let asked = TcpStream::connect_timeout(&http, ANSWER_TIMEOUT).and_then(|mut stream| {
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        stream.set_write_timeout(Some(ANSWER_TIMEOUT))?;
        write!(stream, "GET /readyz HTTP/1.1\r\nHost: {http}\r\nConnection: close\r\n\r\n")?;
        stream.read_exact(&mut answer)
    });
    asked.is_ok() && answer == OK
}
