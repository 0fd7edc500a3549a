//! The task that runs a link's connection: it opens the connection, writes queued frames and delivers replies.

use std::sync::Arc;

use tokio::io::{AsyncRead, ReadHalf, WriteHalf};

use super::link::Link;
use super::pending_call::CallOutcome;
use crate::codec::decode_reply;
use crate::dialer::PeerStream;
use crate::error::PeerError;
use crate::frame::FrameKind;
use crate::frame_reader::FrameReader;
use crate::handshake::{self, Local};
use crate::identity::PeerIdentity;

/// Opens a connection and uses it until it fails.
pub(super) async fn run(link: Arc<Link>) {
    let error = tokio::select! {
        biased;
        () = link.closed.cancelled() => PeerError::Ended,
        error = connect_and_serve(&link) => error,
    };
    link.ended(&error);
}

async fn connect_and_serve(link: &Link) -> PeerError {
    let limits = &link.context.options.limits;
    let (peer, mut reader, mut writer) = match tokio::time::timeout(limits.connect, connect(link)).await {
        Ok(Ok(connected)) => connected,
        Ok(Err(error)) => return error,
        Err(_) => return PeerError::ConnectTimeout { waited_ms: limits.connect.as_millis() },
    };
    link.connected(peer);
    tokio::select! {
        biased;
        // Read replies before writing requests. This cannot starve the writes, because there are never more
        // replies than requests.
        error = read_replies(link, &mut reader) => error,
        error = link.write_queue.write_to(&mut writer, limits.keepalive, limits.stall) => error,
    }
}

type Reader = FrameReader<ReadHalf<Box<dyn PeerStream>>>;
type Writer = WriteHalf<Box<dyn PeerStream>>;

async fn connect(link: &Link) -> Result<(PeerIdentity, Reader, Writer), PeerError> {
    let options = &link.context.options;
    let stream = link.context.dialer.connect(&link.address).await?;
    let certified = stream.certified_node();
    let (read, mut writer) = tokio::io::split(stream);
    let mut reader = FrameReader::new(read, handshake::LIMITS, options.limits.silence);
    let local =
        Local { identity: options.identity, admission: &*options.admission, certified, is_outsider: false };
    let peer = handshake::dial(&mut reader, &mut writer, local, link.to, link.lane).await?;
    reader.set_limits(link.lane.frame_limits());
    Ok((peer, reader, writer))
}

async fn read_replies<R: AsyncRead + Unpin>(link: &Link, reader: &mut FrameReader<R>) -> PeerError {
    let mut is_first = true;
    loop {
        let frame = match reader.frame().await {
            Ok(frame) => frame,
            Err(error) => return error,
        };
        if std::mem::take(&mut is_first) {
            link.heard();
        }
        match frame.kind {
            FrameKind::Reply | FrameKind::Error | FrameKind::Pong => {
                let outcome = match decode_reply(&frame) {
                    Ok(Ok(reply)) => CallOutcome::Answered(reply),
                    Ok(Err(reason)) => CallOutcome::Refused(reason),
                    Err(error) => CallOutcome::Broke(format!("its reply cannot be decoded: {error}")),
                };
                link.answered(frame.correlation, outcome);
            }
            FrameKind::KeepAlive => {}
            // An unsolicited frame from a peer that runs a newer version.
            kind => {
                tracing::debug!(node = %link.to, kind = kind.number(), "ignored a frame of an unexpected kind")
            }
        }
    }
}
