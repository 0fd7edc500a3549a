//! The AMQP connections of all nodes, with their channels and consumers. A user sees and closes its own connections.
//! The tag `monitoring` sees all, and `administrator` closes all.

use highwater_access::{Account, Role};
use highwater_monitor::{AmqpChannel, AmqpConnection, AmqpConsumer};
use highwater_types::NodeId;
use serde_json::{Value, json};

use crate::call::Call;
use crate::listing::{self, Listing};
use crate::nodes::node_name;
use crate::reply::{Outcome, Reply};

/// Programs compare this text.
const CLOSE_REASON: &str = "Closed via management plugin";

/// Returns the connections that the path selects. The client needs the role for those of other users.
pub(crate) async fn selected(call: &Call, role: Role) -> Outcome<Vec<AmqpConnection>> {
    let rights = call.session.rights();
    let (host, user, name) = (call.variable("vhost"), call.variable("user"), call.variable("connection"));
    if host.is_some() {
        call.host().await?;
    }
    let mut connections = call.api.monitor.amqp_connections().await?;
    connections.retain(|connection| {
        host.is_none_or(|host| host == connection.virtual_host)
            && user.is_none_or(|user| Account::stored_name(user) == Account::stored_name(&connection.user))
            && name.is_none_or(|name| name == connection.name)
    });
    let owner = match name {
        Some(_) => Some(connections.first().ok_or_else(Reply::not_found)?.user.as_str()),
        None => user.map(Account::stored_name),
    };
    if owner.is_some() && owner != rights.user() {
        rights.require_role(role)?;
    }
    if !rights.has_role(role) {
        connections.retain(|connection| rights.user() == Some(&connection.user));
    }
    Ok(connections)
}

pub(crate) async fn list(call: &Call) -> Outcome {
    let connections = selected(call, Role::Monitoring).await?;
    let names = connections.iter().map(|connection| connection.name.as_str()).collect();
    let listing = Listing::choose(&call.query, names).await?;
    listing.print(listing.chosen.len(), &|index| Ok(describe(call, &connections[listing.chosen[index]]))).await
}

pub(crate) async fn get(call: &Call) -> Outcome {
    call.show(describe(call, selected(call, Role::Monitoring).await?.first().ok_or_else(Reply::not_found)?))
}

pub(crate) async fn close(call: &Call) -> Outcome {
    let reason =
        call.request.headers().get("x-reason").map(|reason| String::from_utf8_lossy(reason.as_bytes()));
    for connection in selected(call, Role::Administrator).await? {
        call.session.rights().log_change(&format!("close the connection {}", connection.name));
        call.api.monitor.close_connection(&connection, reason.as_deref().unwrap_or(CLOSE_REASON)).await?;
    }
    Ok(Reply::done())
}

pub(crate) async fn channels(call: &Call) -> Outcome {
    let connections = selected(call, Role::Monitoring).await?;
    let channels = channels_of(&connections)
        .map(|(connection, channel)| describe_channel(call, connection, channel))
        .collect();
    listing::respond(&call.query, channels).await
}

pub(crate) async fn channel(call: &Call) -> Outcome {
    let connections = selected(call, Role::Monitoring).await?;
    let found = channels_of(&connections)
        .find(|(connection, channel)| channel_name(connection, channel) == call.name());
    let (connection, channel) = found.ok_or_else(Reply::not_found)?;
    let mut json = describe_channel(call, connection, channel);
    let consumers =
        channel.consumers.iter().map(|consumer| describe_consumer(call, connection, channel, consumer));
    json["consumer_details"] = consumers.collect::<Outcome<Value>>()?;
    call.show(json)
}

pub(crate) async fn consumers(call: &Call) -> Outcome {
    listing::respond(&call.query, consumers_of(call, None).await?).await
}

/// A client that sees a queue sees all of its consumers.
pub(crate) async fn consumers_of(call: &Call, queue: Option<&str>) -> Outcome<Vec<Value>> {
    let (hosts, connections) = (call.hosts().await?, call.api.monitor.amqp_connections().await?);
    let mut found = Vec::new();
    for (connection, channel) in channels_of(&connections) {
        let Some(host) = hosts.iter().find(|host| host.name.as_str() == connection.virtual_host) else {
            continue;
        };
        for consumer in &channel.consumers {
            if queue.is_none_or(|queue| queue == consumer.queue)
                && call.queues_in(host).lists_queue(&consumer.queue)
            {
                found.push(describe_consumer(call, connection, channel, consumer)?);
            }
        }
    }
    Ok(found)
}

pub(crate) fn channels_of(
    connections: &[AmqpConnection],
) -> impl Iterator<Item = (&AmqpConnection, &AmqpChannel)> {
    connections
        .iter()
        .flat_map(|connection| connection.channels.iter().map(move |channel| (connection, channel)))
}

fn describe(call: &Call, connection: &AmqpConnection) -> Value {
    json!({
        "name": connection.name,
        "node": node_name(NodeId(connection.node_id)),
        "vhost": connection.virtual_host,
        "user": call.management.shown_name(&connection.user),
        "auth_mechanism": connection.mechanism,
        "type": "network",
        "protocol": "AMQP 0-9-1",
        "state": "running",
        "host": connection.host,
        "port": connection.port,
        "peer_host": connection.peer_host,
        "peer_port": connection.peer_port,
        "ssl": connection.is_encrypted,
        "connected_at": connection.connected_ms,
        "timeout": connection.heartbeat_seconds,
        "frame_max": connection.frame_bytes_max,
        "channel_max": connection.channels_max,
        "channels": connection.channels.len(),
        "send_oct": connection.sent_bytes,
        "client_properties": parsed(&connection.client_properties_json),
    })
}

fn describe_channel(call: &Call, connection: &AmqpConnection, channel: &AmqpChannel) -> Value {
    json!({
        "name": channel_name(connection, channel),
        "number": channel.number,
        "node": node_name(NodeId(connection.node_id)),
        "vhost": connection.virtual_host,
        "user": call.management.shown_name(&connection.user),
        "state": "running",
        "confirm": channel.confirms,
        "transactional": channel.is_transactional,
        "prefetch_count": channel.prefetch,
        "global_prefetch_count": channel.shared_prefetch,
        "consumer_count": channel.consumers.len(),
        "messages_unacknowledged": channel.unacknowledged,
        "messages_unconfirmed": channel.unconfirmed,
        "connection_details": {
            "name": connection.name,
            "peer_host": connection.peer_host,
            "peer_port": connection.peer_port,
        },
    })
}

fn describe_consumer(
    call: &Call,
    connection: &AmqpConnection,
    channel: &AmqpChannel,
    consumer: &AmqpConsumer,
) -> Outcome<Value> {
    let status = match consumer.is_active {
        Some(true) if consumer.is_single => "single_active",
        Some(true) => "up",
        Some(false) => "waiting",
        None => {
            let reason = format!("queue '{}' cannot tell its active consumer now: try again", consumer.queue);
            return Err(Reply::unavailable(reason));
        }
    };
    Ok(json!({
        "consumer_tag": consumer.tag,
        "queue": { "name": consumer.queue, "vhost": connection.virtual_host },
        "active": consumer.is_active,
        "activity_status": status,
        "ack_required": consumer.is_acknowledging,
        "exclusive": consumer.is_exclusive,
        "prefetch_count": consumer.prefetch,
        "consumer_timeout": consumer.timeout_ms,
        "arguments": parsed(&consumer.arguments_json),
        "channel_details": {
            "name": channel_name(connection, channel),
            "number": channel.number,
            "connection_name": connection.name,
            "node": node_name(NodeId(connection.node_id)),
            "user": call.management.shown_name(&connection.user),
            "peer_host": connection.peer_host,
            "peer_port": connection.peer_port,
        },
    }))
}

fn channel_name(connection: &AmqpConnection, channel: &AmqpChannel) -> String {
    format!("{} ({})", connection.name, channel.number)
}

fn parsed(object: &str) -> Value {
    serde_json::from_str(object).unwrap_or_else(|_| json!({}))
}
