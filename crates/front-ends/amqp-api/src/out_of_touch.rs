//! Sends clients to other nodes while this one is out of touch with its cluster, as RabbitMQ does with
//! `pause_minority`.
//!
//! A client stays with its node for as long as the connection lives, although none of its messages can be stored there.

use std::time::Duration;

use highwater_gateway::Gateway;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// A closed connection costs a client its exclusive queues, so a short outage must not cause one.
const LOOKS_MAX: u32 = 5;

pub(crate) const REASON: &str = "this node is cut off from its cluster, or its disk hangs; use another node";

/// Tells whether the node has been out of touch for too long.
pub(crate) fn watch(gateway: Gateway, stopping: CancellationToken) -> watch::Receiver<bool> {
    let (sender, receiver) = watch::channel(false);
    tokio::spawn(stopping.run_until_cancelled_owned(keep_looking(gateway, sender)));
    receiver
}

async fn keep_looking(gateway: Gateway, sender: watch::Sender<bool>) {
    let mut looks = 0_u32;
    loop {
        sleep(LOOK_INTERVAL).await;
        looks = if gateway.cluster().is_out_of_touch() { looks.saturating_add(1) } else { 0 };
        if looks == LOOKS_MAX {
            tracing::warn!("disconnecting AMQP clients: {REASON}");
        }
        let is_out = looks >= LOOKS_MAX;
        sender.send_if_modified(|known| std::mem::replace(known, is_out) != is_out);
    }
}
