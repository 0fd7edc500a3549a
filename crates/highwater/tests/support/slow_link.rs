//! A relay that delays all data, like the link to a distant cluster.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::Duration;

/// Relays connections to `server` until the process ends. Each piece of data arrives at least `delay` later, in both
/// directions. `server` is an address, or `unix:` and a path. Returns the address for clients.
pub(crate) fn to(server: &str, delay: Duration) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (address, server) = (listener.local_addr().expect("bound").to_string(), server.to_owned());
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = connect(&server);
            let (from_client, from_server) = (client.try_clone(), server.try_clone());
            thread::spawn(move || relay(from_client.expect("a handle"), server, delay));
            thread::spawn(move || relay(from_server.expect("a handle"), client, delay));
        }
    });
    address
}

fn connect(server: &str) -> TcpStream {
    match server.strip_prefix("unix:") {
        // Reading, writing and shutting down work in the same way on both kinds of sockets.
        Some(path) => OwnedFd::from(UnixStream::connect(path).expect("the server listens")).into(),
        None => TcpStream::connect(server).expect("the server listens"),
    }
}

fn relay(mut from: TcpStream, mut to: TcpStream, delay: Duration) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        thread::sleep(delay);
        if to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    // Ignore the error, which means that the other side has closed already.
    let _ = to.shutdown(Shutdown::Write);
}
