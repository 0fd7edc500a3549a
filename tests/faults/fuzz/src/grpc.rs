//! Fuzz targets for gRPC requests: a body with gzip, and the token of `Write`.

use bytes::Bytes;
use futures_util::stream;
use highwater_gateway::calls::write::is_token;
use highwater_gateway::inbound_body::gzip;
use highwater_gateway::inbound_budget::InboundBudget;
use highwater_records::gzip_member;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tonic::Status;
use tonic::body::Body;

const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// Parses the input as a token.
pub fn writer_token(input: &[u8]) {
    is_token(&String::from_utf8_lossy(input));
}

/// Returns a valid token.
pub fn token_seeds() -> Vec<Vec<u8>> {
    let seed = "AQAAAAAAAAAAAAAAAAAAAAcAAAAAAAAAAwAAA-gAAAAM3vusIQ";
    assert!(is_token(seed));
    vec![Vec::from(seed)]
}

/// Checks that a body is refused or becomes whole plain messages within the limit. The first byte sets the frame size.
pub fn gzip_request(input: &[u8]) {
    let Some((&frame_bytes, wire)) = input.split_first() else { return };
    let frames: Vec<Result<Frame<Bytes>, Status>> = wire
        .chunks(usize::from(frame_bytes) + 1)
        .map(Bytes::copy_from_slice)
        .map(Frame::data)
        .map(Ok)
        .collect();
    let body = Body::new(StreamBody::new(stream::iter(frames)));
    let request = http::Request::builder().header(gzip::ENCODING, "gzip").body(body).expect("a request");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let collected = runtime.block_on(async {
        gzip::decompressed(request, &InboundBudget::new(1 << 30), MESSAGE_BYTES_MAX).into_body().collect().await
    });
    let Ok(collected) = collected else { return };
    let mut plain = collected.to_bytes();
    while !plain.is_empty() {
        let bytes = u32::from_be_bytes([plain[1], plain[2], plain[3], plain[4]]) as usize;
        assert!(plain[0] == 0 && bytes <= MESSAGE_BYTES_MAX);
        plain = plain.slice(5 + bytes..);
    }
}

/// Returns bodies with a compressed message and a plain one.
pub fn gzip_seeds() -> Vec<Vec<u8>> {
    let seed = |bytes: u8| {
        let member = gzip_member(&vec![7; usize::from(bytes)]).expect("compressed");
        let mut input = vec![bytes, 1];
        input.extend(u32::try_from(member.len()).expect("small").to_be_bytes());
        input.extend(member);
        input.extend([0, 0, 0, 0, 1, 7]);
        input
    };
    vec![seed(0), seed(200)]
}
