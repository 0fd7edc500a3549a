//! Encodes and decodes pings and pongs.

use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::{ClientPort, Fitness, Ping, Pong, Vitals};
use highwater_types::{Incarnation, NodeId, ProcessEpoch, TimestampMs};
use prost::Message;

use super::no_payload;
use crate::error::PeerError;
use crate::frame::{Arrived, Correlation, Frame, FrameKind};
use crate::wire;

/// Fills several packets of an ordinary network.
static PADDING: [u8; 4096] = [0; _];

/// Encodes a ping.
///
/// # Errors
/// Never fails, because the frame is small.
pub(super) fn ping_frame(correlation: Correlation, ping: Ping) -> Result<Frame, PeerError> {
    let Ping { epoch, sent_at_us, is_heard, is_padded, vitals } = ping;
    let padding = if is_padded { Bytes::from_static(&PADDING) } else { Bytes::new() };
    let meta = wire::Ping { epoch: epoch.0, sent_at_us, is_heard, vitals: vitals.map(encode_vitals), padding };
    Frame::new(FrameKind::Ping, correlation, &meta, Vec::new())
}

/// Decodes a ping. The caller must check the frame's kind first.
///
/// # Errors
/// Returns an error if the message is malformed or the frame has a payload.
pub(crate) fn decode_ping(frame: &Arrived) -> Result<Ping, PeerError> {
    no_payload(frame)?;
    let wire::Ping { epoch, sent_at_us, is_heard, vitals, padding } = wire::Ping::decode(frame.meta.clone())?;
    Ok(Ping {
        epoch: ProcessEpoch(epoch),
        sent_at_us,
        is_heard,
        is_padded: !padding.is_empty(),
        vitals: vitals.map(decode_vitals),
    })
}

/// Encodes a pong.
///
/// # Errors
/// Never fails, because the frame is small.
pub(crate) fn pong_frame(correlation: Correlation, pong: Pong) -> Result<Frame, PeerError> {
    let Pong { epoch, sent_at_us, run, vitals } = pong;
    Frame::new(
        FrameKind::Pong,
        correlation,
        &wire::Pong { epoch: epoch.0, sent_at_us, run, vitals: vitals.map(encode_vitals) },
        Vec::new(),
    )
}

/// Decodes a pong. The caller must check the frame's kind first.
///
/// # Errors
/// Returns an error if the message is malformed.
pub(super) fn decode_pong(frame: &Arrived) -> Result<Pong, PeerError> {
    let wire::Pong { epoch, sent_at_us, run, vitals } = wire::Pong::decode(frame.meta.clone())?;
    Ok(Pong { epoch: ProcessEpoch(epoch), sent_at_us, run, vitals: vitals.map(decode_vitals) })
}

fn encode_vitals(vitals: Vitals) -> wire::Vitals {
    let ids = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| node.0).collect();
    let port = |port: ClientPort| wire::ClientPort { node: port.node.0, number: port.number.into() };
    let millis = |time: Duration| time.as_millis().try_into().unwrap_or(u64::MAX);
    wire::Vitals {
        incarnation: vitals.incarnation.0,
        durable_lsn: vitals.durable_lsn,
        machine_time_ms: vitals.machine_time.0,
        agreed_time_ms: vitals.agreed_time.map(|time| time.0),
        disk_wait_ms: millis(vitals.disk_wait),
        replication_wait_ms: millis(vitals.replication_wait),
        fitness: match vitals.fitness {
            Fitness::Fit => 0,
            Fitness::OnProbation => 1,
            Fitness::Impaired => 2,
            Fitness::Unfit => 3,
        },
        reached: ids(vitals.reached),
        unreached: ids(vitals.unreached),
        unreached_ports: vitals.unreached_ports.into_iter().map(port).collect(),
    }
}

fn decode_vitals(vitals: wire::Vitals) -> Vitals {
    let nodes = |ids: Vec<u64>| ids.into_iter().map(NodeId).collect();
    let port = |port: wire::ClientPort| {
        Some(ClientPort { node: NodeId(port.node), number: port.number.try_into().ok()? })
    };
    Vitals {
        incarnation: Incarnation(vitals.incarnation),
        durable_lsn: vitals.durable_lsn,
        machine_time: TimestampMs(vitals.machine_time_ms),
        agreed_time: vitals.agreed_time_ms.map(TimestampMs),
        disk_wait: Duration::from_millis(vitals.disk_wait_ms),
        replication_wait: Duration::from_millis(vitals.replication_wait_ms),
        fitness: match vitals.fitness {
            0 => Fitness::Fit,
            1 => Fitness::OnProbation,
            2 => Fitness::Impaired,
            _ => Fitness::Unfit,
        },
        reached: nodes(vitals.reached),
        unreached: nodes(vitals.unreached),
        unreached_ports: vitals.unreached_ports.into_iter().filter_map(port).collect(),
    }
}
