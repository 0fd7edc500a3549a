//! The token of `PutMessages`, with which a queue's leader recognizes a request that is repeated.
//!
//! ```text
//! 63     52                        12          0
//! | zeros | producer id, less 2^62  | epoch    |     the next token is this one plus 1
//! ```
//!
//! Each request is the only batch of its epoch, and its first sequence is a hash of the request. The leader thus tells
//! a retry from other messages without reading the log. That matters, because finished messages are deleted, and
//! because the records of two attempts can differ: a delayed one has its due time.

use bytes::Bytes;
use highwater_broker::{BrokerError, Condition};
use highwater_gateway::leader_calls::BatchTerms;
use highwater_proto::v1;
use highwater_records::murmur2;
use highwater_types::{ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence};
use prost::Message as _;

use crate::ordered::Stamp;
use crate::{QueueEngine, QueueTopic};

/// Leaves 39 random bits for the producer id. Writers that draw the same one refuse each other, and lose nothing.
const EPOCH_BITS: u32 = 12;
/// A first token is at least this and less than twice this, so a number that a program makes up is hardly ever a token.
const TOKEN_MIN: u64 = 1 << 51;
/// JavaScript's numbers are exact up to here.
const TOKEN_MAX: u64 = (1 << 53) - 1;

/// Returns the token of a new writer. Ids are not consecutive, because all clients share the topic of delayed messages,
/// where one could otherwise guess the token of another and use it up.
pub(crate) fn first_token(random: u64) -> u64 {
    TOKEN_MIN + random % TOKEN_MIN
}

/// Returns the stamp for the batch of a request, or `None` if it has no token.
pub(crate) fn stamp_of(request: &v1::PutMessagesRequest) -> Result<Option<Stamp>, BrokerError> {
    let token = match request.token {
        0 => return Ok(None),
        token @ TOKEN_MIN..=TOKEN_MAX => token,
        _ => {
            let message =
                "the token is not a writer's: pass that of InitQueueWriter or of the last PutMessages";
            return Err(BrokerError::invalid_request(message));
        }
    };
    let mut hashed = (request.queue.clone() + "\0").into_bytes();
    hashed.extend(request.delay_ms.to_le_bytes());
    // Hashes message by message, so that a large request is not copied as a whole.
    hashed.extend(request.messages.iter().flat_map(|message| murmur2(&message.encode_to_vec()).to_le_bytes()));
    Ok(Some(Stamp {
        id: ProducerId(ProducerId::FIRST_OF_QUEUE_WRITERS.0 + (token >> EPOCH_BITS).cast_signed()),
        epoch: ProducerEpoch(i16::try_from(token % (1 << EPOCH_BITS)).expect("it has 12 bits")),
        sequence: Sequence(murmur2(&hashed).cast_signed() & i32::MAX),
    }))
}

impl QueueEngine {
    /// Appends the records of a writer's request, unless an earlier attempt has. Waits for a change of leader.
    pub(crate) async fn append_stamped(
        &self,
        topic: &QueueTopic,
        records: Vec<v1::Record>,
        stamp: Stamp,
    ) -> Result<(), BrokerError> {
        self.send_stamped(topic, stamp.encode(records, self.0.broker.clock().latest())?, None).await
    }

    /// Returns whether an earlier attempt has appended a stamped batch. Waits for one that is under way, and appends nothing.
    pub(crate) async fn has_batch(&self, topic: &QueueTopic, batch: Bytes) -> Result<bool, BrokerError> {
        // No log ends at this offset, and a leader looks for a duplicate before it checks that.
        match self.send_stamped(topic, batch, Some(Condition::EndsAt(Offset(i64::MAX)))).await {
            Err(error) if error.code == ErrorCode::OffsetMismatch => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }

    async fn send_stamped(
        &self,
        topic: &QueueTopic,
        batch: Bytes,
        condition: Option<Condition>,
    ) -> Result<(), BrokerError> {
        let terms = BatchTerms { topic: topic.partition_ref().topic, condition, transaction: None };
        match self.0.calls.leader_calls().append_stamped(&terms, topic.partition, batch).await {
            Err(error) if error.code == ErrorCode::OutOfOrderSequence => Err(token_used()),
            outcome => outcome.map(drop),
        }
    }
}

fn token_used() -> BrokerError {
    let message = "the token is outdated, or was used for other messages: pass the token of the last response, or get \
                   a new one from InitQueueWriter; threads cannot share a writer";
    BrokerError::new(ErrorCode::OutOfOrderSequence, message)
}
