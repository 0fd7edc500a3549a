//! Closes the connections for gRPC calls from nodes that are removed from the cluster. Their new calls are rejected
//! anyway, but streams that they have already opened would go on.
//!
//! Raft connections are not the concern of this module: `highwater_peer` closes them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use highwater_listener::connection::{ClientStream, Connection, ConnectionInfo};
use highwater_tls::CertificateOwner;
use highwater_types::NodeId;
use tokio::time::sleep;

use crate::node::Members;

/// Time from the removal of a node until its connections are closed. A node that removes itself still has to receive the
/// response.
const RESPONSE_TIME: Duration = Duration::from_secs(1);

/// Closes each connection once the node that its certificate names has been removed. Without certificates, it is unknown
/// which node has connected, and the connections stay open.
pub(crate) fn closing_removed_nodes<IO: ClientStream>(
    incoming: impl Stream<Item = io::Result<Connection<IO>>> + Send,
    members: Arc<Members>,
) -> impl Stream<Item = io::Result<Connection<IO>>> + Send {
    incoming.inspect(move |accepted| {
        let Ok(connection) = accepted else { return };
        let connection = connection.info();
        if let Some(&CertificateOwner::Node(node)) = connection.owner.certified() {
            tokio::spawn(close_after_removal(Arc::clone(&members), node, connection));
        }
    })
}

async fn close_after_removal(members: Arc<Members>, node: NodeId, connection: ConnectionInfo) {
    let issued_at = connection.owner.issued_at();
    loop {
        tokio::select! {
            () = connection.closed() => return,
            () = members.left(node, issued_at) => {}
        }
        sleep(RESPONSE_TIME).await;
        // This node's metadata may have been outdated.
        if !members.may_include(node, issued_at).await {
            tracing::info!(peer = ?connection.peer, %node, "closing the connection of a node that was removed from the cluster");
            connection.disconnect();
            return;
        }
    }
}
