//! Asks a node to add a member to a classic group, as Kafka's clients do.

use std::net::TcpStream;

use highwater_kafka_wire::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use highwater_kafka_wire::{Api, ErrorCode};

use crate::released::kafka_call;

/// The oldest version of JoinGroup in which a new member joins in two steps. The first response only assigns a
/// member id. The member then repeats the request with this id.
const JOIN_GROUP: i16 = 4;
/// Number of groups to try. With this many groups, each node coordinates at least one.
const GROUPS: usize = 64;

/// Tries to join groups until it finds one that the node coordinates. Returns whether it coordinates
/// any of them yet.
pub(crate) fn join(kafka_address: &str) -> bool {
    let Ok(mut node) = TcpStream::connect(kafka_address) else { return false };
    (0..GROUPS).any(|group| {
        let code = call(&mut node, format!("classic-{group}"));
        match code {
            code if code == ErrorCode::MemberIdRequired.code() => true,
            code => {
                let elsewhere = [
                    ErrorCode::NotCoordinator,
                    ErrorCode::CoordinatorNotAvailable,
                    ErrorCode::CoordinatorLoadInProgress,
                ];
                assert!(elsewhere.iter().any(|known| known.code() == code), "JoinGroup returned {code}");
                false
            }
        }
    })
}

/// Sends a JoinGroup request and returns the error code from the response.
fn call(node: &mut TcpStream, group_id: String) -> i16 {
    let protocol = JoinGroupRequestProtocol { name: "range".to_owned(), ..Default::default() };
    let request = JoinGroupRequest {
        group_id,
        session_timeout_ms: 10_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![protocol],
        ..Default::default()
    };
    let response: JoinGroupResponse = kafka_call::call(node, Api::JoinGroup, JOIN_GROUP, &request);
    response.error_code
}
