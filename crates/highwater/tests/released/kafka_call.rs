//! Sends one request to a node's Kafka listener.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use highwater_kafka_wire::{Api, Frame, Message, RequestHeader};

/// Sends a request in the given version, and returns the response.
pub(crate) fn call<A: Message>(node: &mut TcpStream, api: Api, version: i16, request: &impl Message) -> A {
    let header = RequestHeader { api, version, correlation_id: 0, client_id: None };
    node.write_all(&Frame::request(&header, request).0.concat()).expect("the node reads");
    let mut length = [0; 4];
    node.read_exact(&mut length).expect("a response");
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    node.read_exact(&mut response).expect("a complete response");
    let version = api.version(version).expect("a supported version");
    Frame::read_response(api, version, response.into()).expect("a valid response").1
}
