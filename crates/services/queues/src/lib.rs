//! Queues: topics whose records are delivered one at a time to consumers, which acknowledge each of them.
//!
//! ```text
//! Publisher ───────▶ produce stream ────────────▶ leader of the queue's partition
//! Consumer ◀─ messages ◀─ QueueLog ◀─ fetches ◀────────┘
//!     │                       └─ "the log grew" ─▶ coordinator of the queue's share group
//!     └─ join, take, settle ──────────────────────▶ (it decides who gets which record)
//! ```
//!
//! A queue is a topic with one partition, and a share group with the topic's name. This crate decides what
//! happens to a message, whichever protocol its clients use. It keeps the properties of a message in AMQP's encoding.
//!
//! A front end reaches a queue only through a [`QueueSession`] or a [`share_consumer`], which check the client's rights
//! and apply its quotas. A test in `tests/house` checks that this crate does not hand out the broker.

mod amqp_headers;
pub mod api_messages;
pub mod blocking;
pub mod calls;
pub mod carbon_copies;
mod cleanup;
pub mod confirms;
mod consumer;
mod consumer_timeout;
mod coordinator_calls;
mod coordinator_service;
mod copies;
mod dead_letters;
mod death_header;
mod declarations;
mod delayed;
mod deliverer;
mod detached_work;
mod engine;
mod expiry;
mod gap_check;
mod growth_reports;
mod inspect;
mod leader_calls;
mod length_limit;
pub mod message;
mod message_sizes;
mod offset_gaps;
mod oldest_messages;
mod ordered;
mod places;
mod publication;
mod publisher;
pub mod publishing;
mod queue_log;
mod queue_topic;
mod queue_writer;
mod recent_records;
mod record_source;
mod rejectable;
mod release_delayed;
mod replies;
pub mod return_delay;
mod rights;
mod rules_by_offset;
mod schema_check;
mod session;
mod settler;
pub mod share_consumer;
mod stragglers;
mod stream;
mod traffic;
mod unsent;
mod upkeep;
mod virtual_host;
mod when_to_dead_letter;
mod withdrawal;
mod work;

pub use self::amqp_headers::table_as_json;
pub use self::consumer::{Consumer, ConsumerOptions, Message};
pub use self::consumer_timeout::consumer_timeout;
pub use self::coordinator_service::add_coordinator_service;
pub use self::dead_letters::DeadLetters;
pub use self::declarations::QueueDeclaration;
pub(crate) use self::delayed::{Delay, may_wait_until};
pub use self::deliverer::{Deliverer, Delivery};
pub use self::detached_work::DetachedWork;
pub use self::engine::QueueEngine;
pub(crate) use self::inspect::Inspected;
pub(crate) use self::leader_calls::read_records;
pub(crate) use self::length_limit::Reservation;
pub(crate) use self::message_sizes::MessageSizes;
pub(crate) use self::oldest_messages::OldestMessage;
pub use self::oldest_messages::OldestMessages;
pub use self::places::SharedPlaces;
pub use self::publication::{MissingExchange, Publication};
pub use self::publisher::Published;
pub(crate) use self::publisher::{PublishResults, Publisher};
pub(crate) use self::queue_topic::QueueTopic;
pub(crate) use self::record_source::stored;
pub use self::rejectable::Rejectable;
pub(crate) use self::rules_by_offset::RulesByOffset;
pub use self::session::{QueueGrant, QueueSession};
pub use self::settler::{Confirmation, Held};
pub(crate) use self::stragglers::read_straggler;
pub use self::stream::{STREAM_OFFSET, StreamFilter, StreamStart};
pub use self::traffic::{ExchangeCounts, QueueCounts, QueueKey};
pub(crate) use self::withdrawal::Withdrawal;
pub use self::work::is_receipt;
