//! The Unix socket in the data directory. Clients that connect to it have full access without a login. Only root and
//! the node's own user can connect.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::{fs, io};

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _};
use highwater_listener::connection::{ClientStream, Connection, Entrance};
use highwater_listener::connection_limit::{self, Slots};
use highwater_storage::directory::layout::ADMIN_SOCKET;
use highwater_types::limits;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

/// The accepted connections.
pub(crate) type Incoming = BoxStream<'static, io::Result<Box<dyn ClientStream>>>;

/// User id of root.
const ROOT: u32 = 0;

/// Deletes the socket when it is dropped.
#[derive(Debug)]
pub(crate) struct AdminSocket(PathBuf);

impl Drop for AdminSocket {
    fn drop(&mut self) {
        // Ignore the error: the next start replaces the socket, as after a crash.
        let _ = fs::remove_file(&self.0);
    }
}

impl AdminSocket {
    /// Creates the socket in `directory`, which this node has locked, and listens on it. Returns `None` if this fails,
    /// because the node can serve all other clients without the socket.
    pub(crate) fn listen(directory: &Path) -> Option<(Self, Incoming)> {
        let path = directory.join(ADMIN_SOCKET);
        match bind(&path) {
            Ok((listener, owner)) => Some((Self(path), accepted(listener, owner).boxed())),
            Err(error) => {
                tracing::warn!(
                    path = %path.display(),
                    %error,
                    "root on this machine cannot use the node without a login, because its Unix socket cannot be created; \
                     if the path is too long, choose a shorter data.dir"
                );
                None
            }
        }
    }
}

/// Limits the number of connections, and marks them as administrator connections.
pub(crate) fn limited(
    incoming: Incoming,
    cut: CancellationToken,
) -> impl Stream<Item = io::Result<Connection<Box<dyn ClientStream>>>> + Send {
    connection_limit::limited(incoming, Slots::new(limits::ADMIN_CONNECTIONS_MAX), cut)
        .map(|accepted| accepted.map(|connection| connection.entered_by(Entrance::AdminSocket)))
}

/// Creates the socket. Returns the listener and the id of the node's user.
fn bind(path: &Path) -> io::Result<(UnixListener, u32)> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok((listener, fs::metadata(path)?.uid()))
}

/// Returns an endless stream of connections from root and the node's user.
fn accepted(
    listener: UnixListener,
    owner: u32,
) -> impl Stream<Item = io::Result<Box<dyn ClientStream>>> + Send {
    let accepted = stream::unfold(listener, |listener| async move {
        let accepted = match listener.accept().await {
            Ok((stream, _)) => Ok(stream),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection to the Unix socket");
                tokio::time::sleep(super::ACCEPT_PAUSE).await;
                Err(error)
            }
        };
        Some((accepted, listener))
    });
    accepted.map(move |accepted| {
        let stream = accepted?;
        check_user(&stream, owner)?;
        Ok(Box::new(stream) as Box<dyn ClientStream>)
    })
}

/// Checks that a client runs as root or as the node's user. Usually, the permissions of the data directory already
/// keep out everyone else.
fn check_user(stream: &UnixStream, owner: u32) -> io::Result<()> {
    let user = stream.peer_cred()?.uid();
    if user == ROOT || user == owner {
        return Ok(());
    }
    tracing::warn!(user, "closing a connection to the Unix socket: only root and the node's user may use it");
    Err(io::ErrorKind::PermissionDenied.into())
}
