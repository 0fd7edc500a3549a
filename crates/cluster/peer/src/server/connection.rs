//! Serves an inbound connection.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::Server;
use super::append_runtime::AppendRuntime;
use super::connection_registry::Registration;
use super::inbound_requests::InboundRequests;
use crate::admission::Admission;
use crate::dialer::PeerStream;
use crate::error::PeerError;
use crate::frame_reader::{FrameReader, Unread};
use crate::handshake::{self, Local, Rejected};
use crate::identity::{PeerIdentity, PeerOptions};
use crate::lane::Lane;
use crate::write_queue::WriteQueue;

/// Interval between admission checks of a connected peer.
const ADMISSION_INTERVAL: Duration = Duration::from_secs(1);

/// A connection whose handshake is complete.
pub(super) struct Connection<IO> {
    pub(super) server: Arc<Server>,
    pub(super) io: IO,
    unread: Unread,
    peer: PeerIdentity,
    lane: Lane,
    registration: Registration,
}

/// Serves the connection until it ends.
pub(super) async fn run<IO: PeerStream>(
    server: Arc<Server>,
    mut io: IO,
    appends: Option<Arc<AppendRuntime<IO>>>,
) {
    let PeerOptions { identity, admission, limits } = &server.options;
    let (certified, is_outsider) = (io.certified_node(), io.is_outsider());
    let (read, mut writer) = tokio::io::split(&mut io);
    let mut reader = FrameReader::new(read, handshake::LIMITS, limits.silence);
    let local = Local { identity: *identity, admission: &**admission, certified, is_outsider };
    let accepting = handshake::accept(&mut reader, &mut writer, local);
    let accepted = tokio::time::timeout(limits.connect, accepting).await.unwrap_or_else(|_| {
        let error = PeerError::ConnectTimeout { waited_ms: limits.connect.as_millis() };
        Err(Rejected { who: None, error })
    });
    let (peer, lane) = match accepted {
        Ok(accepted) => accepted,
        Err(rejected) => return server.refusals.refused(&rejected),
    };
    server.refusals.admitted(peer.node);
    let Some(registration) = server.connections.register(&peer, lane) else { return };
    let unread = reader.into_unread();
    drop(writer);
    let connection = Connection { server, io, unread, peer, lane, registration };
    match appends.filter(|_| lane.has_entries()) {
        Some(runtime) => runtime.serve(connection).await,
        None => connection.serve().await,
    }
}

impl<IO: PeerStream> Connection<IO> {
    /// Handles requests until the connection ends.
    pub(super) async fn serve(self) {
        let Self { server, io, unread, peer, lane, registration } = self;
        let PeerOptions { admission, limits, .. } = &server.options;
        let (read, mut writer) = tokio::io::split(io);
        let mut reader = FrameReader::continued(read, unread, lane.frame_limits(), limits.silence);
        let write_queue = Arc::new(WriteQueue::default());
        let (handler, snapshots) = (Arc::clone(&server.handler), server.snapshots.clone());
        let mut requests = InboundRequests::new(peer, handler, limits, Arc::clone(&write_queue), snapshots);
        let error = tokio::select! {
            biased;
            () = registration.replaced() => PeerError::Ended,
            // Write replies before reading new requests. This cannot starve the reads, because there are never
            // more replies than requests.
            error = write_queue.write_to(&mut writer, limits.keepalive, limits.stall) => error,
            error = requests.serve(&mut reader) => error,
            error = until_not_admitted(&**admission, &peer) => error,
        };
        if matches!(error, PeerError::HandlerPanicked) {
            tracing::error!(peer = %peer.node, ?lane, %error, "a peer's connection was closed");
        } else {
            tracing::debug!(peer = %peer.node, ?lane, %error, "a peer's connection has ended");
        }
    }
}

/// Waits until the peer is no longer admitted, either because it was removed from the cluster or because its
/// data directory was replaced.
async fn until_not_admitted(admission: &dyn Admission, peer: &PeerIdentity) -> PeerError {
    loop {
        sleep(ADMISSION_INTERVAL).await;
        if let Err(refused) = admission.check(peer) {
            tracing::info!(peer = %peer.node, %refused, "the connection of a peer is closed, because the peer is no longer admitted");
            return refused.into();
        }
    }
}
