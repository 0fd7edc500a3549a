//! Describes a client for the node's list of connections.

use std::net::SocketAddr;

use highwater_amqp_wire::Table;
use highwater_listener::connection::ConnectionInfo;
use highwater_proto::internal::v1::AmqpConnection;
use highwater_queues::table_as_json;

/// Libraries send about 500 bytes. The node keeps this text as long as the connection or the consumer.
const TABLE_BYTES_MAX: usize = 4096;

/// Returns what is known of a connection before its handshake.
pub(crate) fn endpoints(info: &ConnectionInfo, local: Option<SocketAddr>) -> AmqpConnection {
    let [(from, peer_host, peer_port), (to, host, port)] = [info.peer, local].map(|address| {
        let address = address.map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
        address
            .map(|address| (address.to_string(), address.ip().to_string(), u32::from(address.port())))
            .unwrap_or_default()
    });
    AmqpConnection {
        name: format!("{from} -> {to}"),
        peer_host,
        peer_port,
        host,
        port,
        ..AmqpConnection::default()
    }
}

/// Returns a table as JSON, or a note if that is too long.
pub(crate) fn shown(table: &Table) -> String {
    match table_as_json(table) {
        json if json.len() > TABLE_BYTES_MAX => format!(r#"{{"omitted_bytes":{}}}"#, json.len()),
        json => json,
    }
}
