//! The connection handshake, in which each end identifies itself and checks the other.
//!
//! ```text
//!  dialer                                           acceptor
//!     ├── hello: versions, identity, target, lane ────▶│  checks the dialer
//!     │◀── welcome: version, identity ─────────────────┤  or refusal: code and reason, then close
//!    checks the acceptor
//!  ```
//!
//! During the handshake, only small frames are accepted, and only of the expected kinds.

use bytes::Bytes;
use highwater_types::limits::PEER_HANDSHAKE_BYTES_MAX;
use highwater_types::{ClusterId, Incarnation, NodeId, ProcessEpoch};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use uuid::Uuid;

use crate::admission::{Admission, NotAdmitted};
use crate::codec::shortened;
use crate::error::{PeerError, RefusalCode};
use crate::frame::{Arrived, Correlation, Frame, FrameKind};
use crate::frame_reader::{FrameLimits, FrameReader};
use crate::identity::PeerIdentity;
use crate::lane::Lane;
use crate::wire::{self, VERSION_MAX, VERSION_MIN};

/// Size limits for frames during the handshake.
pub(crate) const LIMITS: FrameLimits = FrameLimits { meta_max: PEER_HANDSHAKE_BYTES_MAX, payload_max: 0 };

/// Identity and admission rules of this node.
#[derive(Clone, Copy)]
pub(crate) struct Local<'a> {
    pub(crate) identity: PeerIdentity,
    pub(crate) admission: &'a dyn Admission,
    /// Node that the peer's certificate identifies, if the peer has one.
    pub(crate) certified: Option<NodeId>,
    /// Whether the certified node is known not to belong to the cluster.
    pub(crate) is_outsider: bool,
}

/// An inbound connection that failed the handshake.
pub(crate) struct Rejected {
    /// Node id claimed by the dialer, if it sent one.
    pub(crate) who: Option<NodeId>,
    pub(crate) error: PeerError,
}

/// Performs the dialer's side of the handshake. On success, the peer is node `to` of this cluster and is
/// admitted.
pub(crate) async fn dial<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    reader: &mut FrameReader<R>,
    writer: &mut W,
    local: Local<'_>,
    to: NodeId,
    lane: Lane,
) -> Result<PeerIdentity, PeerError> {
    let hello = wire::Hello {
        version_min: VERSION_MIN,
        version_max: VERSION_MAX,
        identity: Some(local.identity.into()),
        to: to.0,
        lane: lane.number(),
    };
    send(writer, FrameKind::Hello, &hello).await?;
    match decode_hello_reply(&reader.frame().await?)? {
        HelloReply::Refusal(code, reason) => {
            local.admission.refused(code, &reason);
            Err(PeerError::Refused { code, reason })
        }
        HelloReply::Welcome(welcome) => {
            common_version(welcome.version, welcome.version)?;
            let peer = identity(welcome.identity)?;
            check_certificate(local, &peer)?;
            same_cluster(local, &peer)?;
            if peer.node != to {
                return Err(PeerError::OtherNode { expected: to, found: peer.node });
            }
            local.admission.check(&peer)?;
            Ok(peer)
        }
    }
}

/// Performs the acceptor's side of the handshake. Replies with a welcome or a refusal. Sends no reply if the
/// other end does not seem to be a node.
pub(crate) async fn accept<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    reader: &mut FrameReader<R>,
    writer: &mut W,
    local: Local<'_>,
) -> Result<(PeerIdentity, Lane), Rejected> {
    let nobody = |error| Rejected { who: None, error };
    let frame = reader.frame().await.map_err(nobody)?;
    let mut who = None;
    let judged = decode_hello(&frame).and_then(|hello| {
        let version = common_version(hello.version_min, hello.version_max)?;
        let peer = identity(hello.identity)?;
        who = Some(peer.node);
        check_certificate(local, &peer)?;
        same_cluster(local, &peer)?;
        // Reject a hello that is addressed to another node, or whose sender claims this node's own id. Such a
        // sender is either a copy of this node or this node itself. A node connects to itself if its own
        // address is configured for another node.
        let ours = local.identity.node;
        if hello.to != ours.0 || peer.node == ours {
            return Err(PeerError::OtherNode { expected: NodeId(hello.to), found: ours });
        }
        let lane = Lane::from_number(hello.lane).ok_or(PeerError::UnknownLane { number: hello.lane })?;
        // Check admission before `is_outsider`, so that a removed node learns that it was removed.
        local.admission.check(&peer)?;
        if local.is_outsider {
            return Err(NotAdmitted::NoMember { node: peer.node }.into());
        }
        Ok((version, peer, lane))
    });
    let sent = match &judged {
        Ok((version, _, _)) => {
            let welcome = wire::Welcome { version: *version, identity: Some(local.identity.into()) };
            send(writer, FrameKind::Welcome, &welcome).await
        }
        Err(error) => match error.refusal() {
            Some(code) => {
                let refusal = wire::Refusal { code: code.number(), reason: shortened(&error.to_string()) };
                send(writer, FrameKind::Refusal, &refusal).await
            }
            None => Ok(()),
        },
    };
    match (judged, sent) {
        (Ok((_, peer, lane)), Ok(())) => Ok((peer, lane)),
        (Ok(_), Err(error)) | (Err(error), _) => Err(Rejected { who, error }),
    }
}

/// The acceptor's reply to a hello.
pub(crate) enum HelloReply {
    Welcome(wire::Welcome),
    Refusal(RefusalCode, String),
}

/// Decodes a hello without validating its fields.
pub(crate) fn decode_hello(frame: &Arrived) -> Result<wire::Hello, PeerError> {
    match frame.kind {
        FrameKind::Hello => Ok(wire::Hello::decode(frame.meta.clone())?),
        kind => Err(PeerError::Unexpected { kind: kind.number(), expected: "a hello" }),
    }
}

/// Decodes the reply to a hello without validating its fields.
pub(crate) fn decode_hello_reply(frame: &Arrived) -> Result<HelloReply, PeerError> {
    match frame.kind {
        FrameKind::Welcome => Ok(HelloReply::Welcome(wire::Welcome::decode(frame.meta.clone())?)),
        FrameKind::Refusal => {
            let refusal = wire::Refusal::decode(frame.meta.clone())?;
            Ok(HelloReply::Refusal(RefusalCode::from_number(refusal.code), refusal.reason))
        }
        kind => Err(PeerError::Unexpected { kind: kind.number(), expected: "a welcome" }),
    }
}

async fn send<W: AsyncWrite + Unpin>(
    writer: &mut W,
    kind: FrameKind,
    meta: &impl Message,
) -> Result<(), PeerError> {
    let frame = Frame::new(kind, Correlation::NONE, meta, Vec::new())?;
    for piece in frame.pieces() {
        writer.write_all(piece).await?;
    }
    Ok(writer.flush().await?)
}

/// Returns the newest protocol version supported by both ends.
fn common_version(min: u32, max: u32) -> Result<u32, PeerError> {
    let newest = max.min(VERSION_MAX);
    if newest < min.max(VERSION_MIN) {
        return Err(PeerError::Version { min, max, ours_min: VERSION_MIN, ours_max: VERSION_MAX });
    }
    Ok(newest)
}

/// Checks that the peer claims to be the node that its certificate identifies.
fn check_certificate(local: Local<'_>, peer: &PeerIdentity) -> Result<(), PeerError> {
    match local.certified {
        Some(certified) if certified != peer.node => {
            Err(PeerError::OtherCertificate { certified, claimed: peer.node })
        }
        _ => Ok(()),
    }
}

fn same_cluster(local: Local<'_>, peer: &PeerIdentity) -> Result<(), PeerError> {
    let (ours, found) = (local.identity.cluster, peer.cluster);
    if ours == found {
        return Ok(());
    }
    local.admission.check_stranger(peer)?;
    Err(PeerError::OtherCluster { ours, found })
}

impl From<PeerIdentity> for wire::Identity {
    fn from(identity: PeerIdentity) -> Self {
        Self {
            cluster: Bytes::copy_from_slice(identity.cluster.0.as_bytes()),
            node: identity.node.0,
            incarnation: identity.incarnation.0,
            process: identity.process.0,
            recovered_lsn: identity.recovered_lsn,
        }
    }
}

fn identity(message: Option<wire::Identity>) -> Result<PeerIdentity, PeerError> {
    let malformed = |problem: &str| PeerError::Malformed { problem: problem.to_owned() };
    let message = message.ok_or_else(|| malformed("it does not say whose it is"))?;
    let cluster = Uuid::from_slice(&message.cluster).map_err(|_| malformed("its cluster is no UUID"))?;
    Ok(PeerIdentity {
        cluster: ClusterId(cluster),
        node: NodeId(message.node),
        incarnation: Incarnation(message.incarnation),
        process: ProcessEpoch(message.process),
        recovered_lsn: message.recovered_lsn,
    })
}

#[cfg(test)]
mod tests;
