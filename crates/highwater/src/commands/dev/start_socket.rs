//! Socket through which `dev start` asks the running `dev --nodes` to restart a node. This way, the restarted
//! node is a child of `dev --nodes`, like all other nodes, and does not outlive it.
//!
//! A request is a single byte, the node's number. The response is text: either the process id or the reason for
//! the failure.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_system::os::with_short_path;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

/// Name of the socket in the cluster's directory.
const SOCKET: &str = "control";
/// Timeout for a client to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for the response. The node may first have to wait until its data directory is free.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);

/// Listens for requests to start a node. Dropping this value removes the socket.
#[derive(Debug)]
pub(super) struct StartSocket {
    listener: UnixListener,
    path: PathBuf,
}

/// A request to start a node.
#[derive(Debug)]
pub(super) struct StartRequest {
    pub(super) node: u8,
    stream: UnixStream,
}

impl StartSocket {
    /// Creates the socket in the directory `data` and starts listening. This process must already hold the
    /// lock on the directory.
    pub(super) fn listen(data: &Path) -> io::Result<Self> {
        let path = data.join(SOCKET);
        // A killed process leaves its socket file behind.
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let listener = with_short_path(data, |data| UnixListener::bind(data.join(SOCKET)))?;
        Ok(Self { listener, path })
    }

    /// Accepts the next connection. Cancel-safe.
    pub(super) async fn accept(&self) -> io::Result<UnixStream> {
        Ok(self.listener.accept().await?.0)
    }
}

impl Drop for StartSocket {
    fn drop(&mut self) {
        // Ignore errors, because the next start removes a leftover socket.
        let _ = fs::remove_file(&self.path);
    }
}

impl StartRequest {
    /// Reads a request from a connection. Returns `None` if reading fails or times out.
    pub(super) async fn read(mut stream: UnixStream) -> Option<Self> {
        let node = timeout(REQUEST_TIMEOUT, stream.read_u8()).await.ok()?.ok()?;
        Some(Self { node, stream })
    }

    /// Responds with the id of the new process, or with the reason for the failure.
    pub(super) async fn answer(mut self, started: Result<u32, String>) {
        let answer = started.map_or_else(|refusal| refusal, |pid| pid.to_string());
        // Ignore errors, because the client may have disconnected.
        let _ = self.stream.write_all(answer.as_bytes()).await;
        let _ = self.stream.shutdown().await;
    }
}

/// Sends a start request to the running `dev --nodes`. Returns the process id, or the reason for the failure.
pub(super) fn request_start(data: &Path, node: u8) -> io::Result<Result<u32, String>> {
    let mut stream = with_short_path(data, |data| std::os::unix::net::UnixStream::connect(data.join(SOCKET)))?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.write_all(&[node])?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.parse().map_err(|_| answer))
}
