//! What the list of connections shows of an AMQP client: its virtual host, its channels and its consumers.
//!
//! The client's tasks own the entries, and the list only refers to them. An entry therefore ends with what it
//! describes, and reading the list never waits for a busy channel.

use std::sync::{Arc, OnceLock, Weak};

use highwater_proto::internal::v1::{AmqpChannel, AmqpConnection, AmqpConsumer};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::connection::ConnectionInfo;

/// The entry of a connection.
pub struct AmqpListing {
    /// What was agreed at its start. Has no channels.
    pub opened: AmqpConnection,
    channels: Mutex<Vec<Weak<ChannelListing>>>,
    close_reason: OnceLock<String>,
    closing: CancellationToken,
}

/// The entry of a channel.
pub struct ChannelListing {
    state: Mutex<AmqpChannel>,
    consumers: Mutex<Vec<Weak<AmqpConsumer>>>,
}

impl ConnectionInfo {
    /// Lists this as an open AMQP connection until the result is dropped.
    pub fn list_amqp(&self, opened: AmqpConnection) -> Arc<AmqpListing> {
        let (close_reason, closing) = (OnceLock::new(), CancellationToken::new());
        let listing = Arc::new(AmqpListing { opened, channels: Mutex::default(), close_reason, closing });
        self.amqp.get_or_init(|| Arc::downgrade(&listing));
        listing
    }

    /// Returns the entry, if this is an open AMQP connection.
    pub fn amqp(&self) -> Option<Arc<AmqpListing>> {
        self.amqp.get()?.upgrade().filter(|listing| !listing.closing.is_cancelled())
    }
}

impl AmqpListing {
    /// Lists a channel until the result is dropped.
    pub fn add_channel(&self, number: u16) -> Arc<ChannelListing> {
        let state = Mutex::new(AmqpChannel { number: number.into(), ..AmqpChannel::default() });
        add(&self.channels, ChannelListing { state, consumers: Mutex::default() })
    }

    /// Returns the channels with their consumers, by number.
    pub fn channels(&self) -> Vec<AmqpChannel> {
        let open: Vec<_> = self.channels.lock().iter().filter_map(Weak::upgrade).collect();
        let mut channels: Vec<_> = open.iter().map(|channel| channel.describe()).collect();
        channels.sort_unstable_by_key(|channel| channel.number);
        channels
    }

    /// Takes the connection off the list, and asks its task to close it. The first reason counts.
    pub fn close(&self, reason: &str) {
        self.close_reason.get_or_init(|| reason.to_owned());
        self.closing.cancel();
    }

    /// Waits for [`AmqpListing::close`], and returns its reason. Cancel-safe.
    pub async fn close_requested(&self) -> &str {
        self.closing.cancelled().await;
        self.close_reason.get().map_or("", String::as_str)
    }
}

impl ChannelListing {
    /// Replaces everything but the consumers.
    pub fn update(&self, state: AmqpChannel) {
        *self.state.lock() = state;
    }

    /// Lists a consumer until the result is dropped.
    pub fn add_consumer(&self, consumer: AmqpConsumer) -> Arc<AmqpConsumer> {
        add(&self.consumers, consumer)
    }

    fn describe(&self) -> AmqpChannel {
        let mut channel = self.state.lock().clone();
        channel.consumers =
            self.consumers.lock().iter().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone).collect();
        channel.consumers.sort_unstable_by(|a, b| a.tag.cmp(&b.tag));
        channel
    }
}

/// Forgets ended entries before the list would grow.
fn add<T>(list: &Mutex<Vec<Weak<T>>>, entry: T) -> Arc<T> {
    let (mut list, entry) = (list.lock(), Arc::new(entry));
    if list.len() == list.capacity() {
        list.retain(|listed| listed.strong_count() > 0);
    }
    list.push(Arc::downgrade(&entry));
    entry
}
