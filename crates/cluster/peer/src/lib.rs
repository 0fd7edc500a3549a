//! Connections between the nodes of a cluster, and the consensus crate's [`Transport`] on top of them.
//!
//! A node opens one connection per peer and [`Lane`] for its own requests. It serves the peer's requests on the
//! connections that the peer opens. Record batches are not re-encoded: the bytes sent by a producer go straight
//! to the socket, and the receiver reads them directly into the buffers that its log keeps.
//!
//! ```text
//! consensus ─▶ PeerTransport ─▶ Link (per node and lane) ─▶ WriteQueue ═══▶ server ─▶ RequestHandler ─▶ consensus
//!                                  ▲  one task each                            │  a task per request
//!                                  └───────────────── replies ═════════════════┘
//! ```
//!
//! This crate does not interpret requests, with one exception: it handles appends to the same Raft group on the same
//! connection in order. Sockets, randomness and addresses are passed in.
//!
//! Invariants:
//! - Every length received from the network is checked against a named limit before use.
//! - Every queue is bounded. A full queue returns an error immediately instead of blocking.
//! - Every call returns by its deadline, no matter what the peer does.
//! - An unreachable node costs one connection attempt per backoff interval, regardless of the number of
//!   pending calls.
//!
//! [`Transport`]: highwater_consensus::Transport

mod admission;
mod certified_stream;
mod codec;
mod dialer;
mod error;
mod frame;
mod frame_reader;
mod handshake;
mod identity;
mod lane;
mod limits;
mod request;
mod request_handler;
mod server;
mod transport;
mod wire;
mod write_queue;

pub use admission::{Admission, AdmitAll, NotAdmitted};
pub use certified_stream::CertifiedStream;
pub use codec::decode_frame;
pub use dialer::{Dialer, PeerStream, TcpDialer, accepted};
pub use error::{PeerError, RefusalCode};
pub use identity::{PeerIdentity, PeerOptions};
pub use lane::Lane;
pub use limits::PeerLimits;
pub use request_handler::RequestHandler;
pub use server::{AppendRuntime, serve};
pub use transport::PeerTransport;

/// Versions of the node-to-node protocol supported by this build.
pub const PROTOCOL_VERSIONS: std::ops::RangeInclusive<u32> = wire::VERSION_MIN..=wire::VERSION_MAX;
