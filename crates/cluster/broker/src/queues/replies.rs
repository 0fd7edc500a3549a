//! Direct replies (RabbitMQ's `amq.rabbitmq.reply-to`): messages to a single client, which are never stored. The client's
//! node keeps them in memory until the client has received them.
//!
//! ```text
//! amq.rabbitmq.reply-to.3.17.1.5f0c…      node 3, connection 17, channel 1, and a secret
//! amq.rabbitmq.reply-to.3.17.1.5f0c….v7   the same in the virtual host with id 7
//! ```
//!
//! The secret is random, so only those who received the address from the client can reply.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_routing::{ConnectionId, HostId};
use highwater_types::limits::REPLIES_WAITING_BYTES_MAX;
use highwater_types::{NodeId, Random};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// Prefix of all addresses for direct replies.
pub const REPLY_ADDRESS_PREFIX: &str = "amq.rabbitmq.reply-to.";

/// Size that each reply counts in addition to its content, so that the number of empty replies has a limit too.
const REPLY_OVERHEAD_BYTES: usize = 128;

/// Mailboxes of this node's clients, by address.
type Mailboxes = Arc<Mutex<BTreeMap<String, Mailbox>>>;

/// Sending half of a mailbox.
struct Mailbox {
    replies: mpsc::UnboundedSender<Reply>,
    /// Room for further replies, in bytes.
    room: Arc<Semaphore>,
}

/// A reply that the client has not received yet.
struct Reply {
    content: Bytes,
    _room: OwnedSemaphorePermit,
}

/// Receives the replies for one client. Dropping it closes the address.
pub struct ReplyMailbox {
    address: String,
    replies: mpsc::UnboundedReceiver<Reply>,
    mailboxes: Mailboxes,
}

impl ReplyMailbox {
    /// Returns the address.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Waits for the next reply. Cancel-safe.
    pub async fn next(&mut self) -> Bytes {
        match self.replies.recv().await {
            Some(reply) => reply.content,
            // Never happens, because the sender exists until this value is dropped.
            None => std::future::pending().await,
        }
    }
}

impl Drop for ReplyMailbox {
    fn drop(&mut self) {
        self.mailboxes.lock().remove(&self.address);
    }
}

/// Direct replies to the clients of this node.
#[derive(Default)]
pub(super) struct Replies(Mailboxes);

impl Replies {
    /// Opens a mailbox for a client's channel.
    pub(super) fn open(
        &self,
        host: HostId,
        owner: ConnectionId,
        channel: u16,
        random: &dyn Random,
    ) -> ReplyMailbox {
        let (node, connection) = (owner.process.node, owner.number);
        let secret = u128::from(random.next_u64()) << 64 | u128::from(random.next_u64());
        let host = if host == HostId::default() { String::new() } else { format!(".v{host}") };
        let address = format!("{REPLY_ADDRESS_PREFIX}{node}.{connection}.{channel}.{secret:032x}{host}");
        let (sender, replies) = mpsc::unbounded_channel();
        let mailbox = Mailbox { replies: sender, room: Arc::new(Semaphore::new(REPLIES_WAITING_BYTES_MAX)) };
        self.0.lock().insert(address.clone(), mailbox);
        ReplyMailbox { address, replies, mailboxes: Arc::clone(&self.0) }
    }

    /// Returns whether a client of this node has this address.
    pub(super) fn contains(&self, address: &str) -> bool {
        self.0.lock().contains_key(address)
    }

    /// Delivers a reply. Returns false if there is no such client, or if too many replies are waiting for it.
    pub(super) fn deliver(&self, address: &str, content: Bytes) -> bool {
        let mailboxes = self.0.lock();
        let Some(mailbox) = mailboxes.get(address) else { return false };
        let bytes = u32::try_from(content.len() + REPLY_OVERHEAD_BYTES).unwrap_or(u32::MAX);
        let room = Arc::clone(&mailbox.room).try_acquire_many_owned(bytes);
        let sent = room.is_ok_and(|room| mailbox.replies.send(Reply { content, _room: room }).is_ok());
        if !sent {
            tracing::warn!("dropped a direct reply, because its client does not receive the earlier ones");
        }
        sent
    }
}

/// Returns the virtual host in an address.
pub(super) fn host_of(address: &str) -> Option<HostId> {
    address.rsplit_once(".v").map_or(Some(HostId::default()), |(_, id)| id.parse().ok().map(HostId))
}

/// Returns the node in an address.
pub(super) fn node_of(address: &str) -> Option<NodeId> {
    let (node, _) = address.strip_prefix(REPLY_ADDRESS_PREFIX)?.split_once('.')?;
    node.parse().ok().map(NodeId)
}

#[cfg(test)]
mod tests {
    use highwater_routing::NodeProcess;
    use highwater_types::{Incarnation, ProcessEpoch, SystemRandom};

    use super::*;

    #[tokio::test]
    async fn replies_reach_only_their_client_and_are_dropped_if_it_receives_none() {
        let replies = Replies::default();
        let process = NodeProcess { node: NodeId(3), incarnation: Incarnation(1), epoch: ProcessEpoch(1) };
        let open = |number| replies.open(HostId(7), ConnectionId { process, number }, 1, &SystemRandom);
        let (mut first, second) = (open(17), open(18));
        assert_eq!(node_of(first.address()), Some(NodeId(3)));
        assert_eq!(host_of(first.address()), Some(HostId(7)));
        assert!(replies.deliver(first.address(), "hello".into()));
        assert_eq!(first.next().await, "hello");
        let small = Bytes::from(vec![0; 10_000]);
        assert!((0..5000).all(|_| replies.deliver(second.address(), small.clone())), "a client may pause");
        let large = Bytes::from(vec![0; REPLIES_WAITING_BYTES_MAX / 2 + 1]);
        assert!(replies.deliver(second.address(), large.clone()));
        assert!(!replies.deliver(second.address(), large.clone()), "it receives nothing");
        assert!(replies.deliver(first.address(), large));
        let address = first.address().to_owned();
        drop(first);
        assert!(!replies.contains(&address) && !replies.deliver(&address, Bytes::new()));
    }
}
