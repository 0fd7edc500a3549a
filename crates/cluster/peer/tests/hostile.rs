//! Tests that malformed input on one connection does not affect any other connection.

use std::time::Duration;

use highwater_consensus::PeerReply;
use highwater_peer::{Dialer as _, PeerLimits};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::messages::{append, group, heartbeat, snapshot};
use crate::support::{PATIENCE, Pair};

/// Returns the bytes of a bulk lane with an append and a two-chunk snapshot. The append is a small one from its own lane,
/// because the tests visit each byte.
async fn recorded(limits: PeerLimits) -> Vec<u8> {
    let pair = Pair::with(limits, Default::default());
    pair.call(group(1), append(1, 5)).await.unwrap();
    pair.call(group(1), snapshot(limits.chunk_bytes + 1)).await.unwrap();
    let (small, bulk) = (pair.network.valve(0).written(), pair.network.valve(1).written());
    let (hello, snapshot) = bulk.split_at(hello_len(&bulk));
    [hello, &small[hello_len(&small)..], snapshot].concat()
}

fn hello_len(bytes: &[u8]) -> usize {
    28 + u32::from_le_bytes(bytes[8..12].try_into().unwrap()) as usize
}

/// Sends `bytes` to the server and returns everything it writes before closing the connection.
async fn answers_to(pair: &Pair, bytes: &[u8]) -> Vec<u8> {
    let mut io = pair.network.connect("memory").await.unwrap();
    let mut answers = Vec::new();
    // Ignore write errors, because the server may close the connection early.
    let _ = io.write_all(bytes).await;
    let _ = io.shutdown().await;
    tokio::time::timeout(PATIENCE, io.read_to_end(&mut answers)).await.expect("it ends").unwrap();
    answers
}

/// Returns whether the server still responds to requests.
async fn is_well(pair: &Pair) -> bool {
    pair.call(group(1), heartbeat()).await.is_ok_and(|reply| matches!(reply, PeerReply::AppendEntries(_)))
}

#[tokio::test(start_paused = true)]
async fn a_stream_cut_at_any_length_affects_no_other_connection() {
    let limits = PeerLimits { chunk_bytes: 32, ..PeerLimits::default() };
    let bytes = recorded(limits).await;
    let pair = Pair::with(limits, Default::default());
    for len in 0..bytes.len() {
        answers_to(&pair, &bytes[..len]).await;
    }
    assert!(is_well(&pair).await);
}

#[tokio::test(start_paused = true)]
async fn a_stream_with_any_flipped_bit_affects_no_other_connection() {
    let limits = PeerLimits { chunk_bytes: 32, ..PeerLimits::default() };
    let bytes = recorded(limits).await;
    let pair = Pair::with(limits, Default::default());
    for bit in 0..bytes.len() * 8 {
        let mut damaged = bytes.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        answers_to(&pair, &damaged).await;
    }
    assert!(is_well(&pair).await);
}

#[tokio::test(start_paused = true)]
async fn silent_and_foreign_connections_are_closed() {
    let pair = Pair::new();
    assert!(answers_to(&pair, b"GET / HTTP/1.1\r\nhost: example\r\n\r\n").await.is_empty());
    let mut silent = pair.network.connect("memory").await.unwrap();
    let mut answers = Vec::new();
    tokio::time::timeout(Duration::from_secs(4), silent.read_to_end(&mut answers)).await.unwrap().unwrap();
    assert!(answers.is_empty());
    assert!(is_well(&pair).await);
}

#[tokio::test(start_paused = true)]
async fn a_frame_of_an_unknown_kind_gets_an_error_and_the_connection_continues() {
    let mut bytes = recorded(PeerLimits::default()).await;
    let hello_len = hello_len(&bytes);
    // The frame after the hello is the append. Change its kind and update its checksum, which covers the header
    // and meta.
    let meta_len = u32::from_le_bytes(bytes[hello_len + 8..hello_len + 12].try_into().unwrap()) as usize;
    let frame = &mut bytes[hello_len..];
    frame[4] = 200;
    let crc = crc32c::crc32c_append(crc32c::crc32c(&frame[..24]), &frame[28..28 + meta_len]);
    frame[24..28].copy_from_slice(&crc.to_le_bytes());

    let pair = Pair::new();
    let mut io = pair.network.connect("memory").await.unwrap();
    io.write_all(&bytes).await.unwrap();
    pair.receiver.has_seen(1).await;
    let seen = pair.receiver.seen();
    assert!(!seen[0].all.contains("entries"), "the snapshot after it was taken: {:?}", seen[0]);
    io.shutdown().await.unwrap();
    let mut answers = Vec::new();
    io.read_to_end(&mut answers).await.unwrap();
    let reason = b"does not know frames of kind 200";
    assert!(answers.windows(reason.len()).any(|window| window == reason));
}
