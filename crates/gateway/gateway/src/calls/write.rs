//! `InitWriter` and `Write`: the node chooses partitions, builds batches and takes them to their leaders.
//!
//! The node keeps nothing between two calls. The same request makes the same batches on every node, except for default
//! timestamps, so that the partitions recognize a retry.

mod append_batches;
mod delivery;
mod outcome;
mod partition_batches;
mod token;
mod topic_write;

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{BrokerError, TopicRef, WriteTarget};
use highwater_proto::v1;
use highwater_types::limits::ELECTION_PATIENCE;
use highwater_types::{ErrorCode, PartitionIndex};
use prost::Message as _;
use tokio::time::timeout;

pub use self::outcome::WriteOutcome;
use self::token::Token;
pub use self::topic_write::TopicWrite;
use crate::compute::sized;
use crate::{Session, to};

/// Short, because a request holds its memory while it waits for the quota. The write must also end within a usual
/// deadline of 5 s: otherwise its retry pays the quota again, and can be just as late.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(3);

/// What a client does after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resend {
    /// It repeats the request. An invalid batch therefore fails all others, and the node waits for elections.
    WholeRequest,
    /// It sends the records again that have no offset. Each partition gets one attempt, whatever becomes of the others.
    MissingRecords,
}

impl Session {
    /// Returns the first token of a new writer.
    pub fn init_writer(
        &self,
        request: v1::InitWriterRequest,
    ) -> BoxFuture<'_, Result<v1::InitWriterResponse, BrokerError>> {
        Box::pin(async move {
            let topic = TopicRef::named(&request.topic);
            self.rights.require(to::Produce, &topic.name)?;
            let target = self.find_target(&topic, Resend::WholeRequest, |_| true).await?;
            let producer = self.broker.producer_ids().allocate().await?.id;
            let token = Token::first(&target, producer, self.broker.random().next_u64());
            let can_split = self.broker.cluster().all_nodes_pipeline_calls();
            let leader = |index| self.broker.partitions().known_leader(&topic.name, PartitionIndex(index));
            let partitions = 0..if can_split { token.partitions } else { 0 };
            let leaders = partitions.map(|index| leader(index).map_or(0, |(node, _)| node.0)).collect();
            Ok(v1::InitWriterResponse { token: token.encode(), can_split, leaders })
        })
    }

    /// Returns once all records are committed. After an error, or if the future is dropped, some partitions may have
    /// theirs.
    pub fn write(&self, request: v1::WriteRequest) -> BoxFuture<'_, Result<v1::WriteResponse, BrokerError>> {
        Box::pin(async move {
            let write = self.begin_write(request, Resend::WholeRequest).await?;
            // If the time is up, `finish` refuses the records.
            let _ = timeout(QUOTA_WAIT_MAX, self.until_within_quota()).await;
            write.finish().await.and_then(WriteOutcome::into_response)
        })
    }

    /// Like [`Session::write`], for a caller that adds further records one by one, or needs the outcome of each.
    pub fn begin_write(
        &self,
        request: v1::WriteRequest,
        resend: Resend,
    ) -> BoxFuture<'_, Result<TopicWrite, BrokerError>> {
        Box::pin(async move {
            let mut topic = TopicRef::named(&request.topic);
            self.rights.require(to::Produce, &topic.name)?;
            let token = if request.token.is_empty() { None } else { Some(Token::decode(&request.token)?) };
            if let Some(handle) = &request.transaction {
                if token.is_none() || handle.transactional_id.is_empty() {
                    let message = "a write in a transaction needs a token from InitWriter, and a handle from InitTransactions";
                    return Err(BrokerError::invalid_request(message));
                }
                self.rights.require(to::Transact, &handle.transactional_id)?;
            }
            check_options(&request)?;
            topic.id = token.map(|token| token.topic);
            let named = request.records.iter().filter_map(|record| record.partition).max();
            let highest = named.max(token.map(|token| token.partitions - 1)).unwrap_or(0);
            let target =
                self.find_target(&topic, resend, move |target| highest < target.partition_count()).await?;
            if request.per_key {
                target.require_keyed()?;
            }
            if token.is_some_and(|token| token.partitions > target.partition_count()) {
                let message = "the token is from before a restore, when the topic had more partitions: get a new one from InitWriter";
                return Err(BrokerError::invalid_request(message));
            }
            sized(request.encoded_len(), || TopicWrite::new(self.clone(), target, token, request, resend))
        })
    }

    /// Refreshes the metadata unless it `suffices`. Behind a load balancer, the client may know more than this node.
    async fn find_target(
        &self,
        topic: &TopicRef,
        resend: Resend,
        suffices: impl Fn(&WriteTarget) -> bool,
    ) -> Result<WriteTarget, BrokerError> {
        match self.broker.partitions().write_target(topic) {
            Ok(target) if suffices(&target) => return Ok(target),
            Err(error) if !is_unknown_topic(&error) => return Err(error),
            _ => {}
        }
        let refreshed = timeout(ELECTION_PATIENCE, self.broker.cluster().refresh()).await;
        if resend == Resend::WholeRequest && !matches!(refreshed, Ok(Ok(()))) {
            let message =
                format!("this node cannot get the current metadata of topic '{}'; try again", topic.name);
            return Err(BrokerError::new(ErrorCode::Unavailable, message));
        }
        self.broker.partitions().write_target(topic).map_err(|mut error| {
            if error.code == ErrorCode::UnknownTopicId {
                error.message += ", or the token is for another topic; get a new one from InitWriter";
            }
            error
        })
    }

    async fn until_within_quota(&self) {
        loop {
            let meter = self.meter(Transfer::Produce);
            if meter.is_ready() || self.broker.partitions().is_stopping() {
                return;
            }
            meter.ready().await;
        }
    }
}

/// Returns whether a text is a writer's token. For fuzzers.
pub fn is_token(text: &str) -> bool {
    Token::decode(text).is_ok()
}

fn check_options(request: &v1::WriteRequest) -> Result<(), BrokerError> {
    let is_plain = !request.token.is_empty() && request.expected_offset.is_none();
    let problem = if request.may_split && !is_plain {
        "'may_split' needs a token from InitWriter, and cannot be combined with 'expected_offset'"
    } else if request.may_postpone && (!is_plain || request.transaction.is_some()) {
        "'may_postpone' needs a token from InitWriter, and cannot be combined with 'expected_offset' or a transaction"
    } else if !request.skipped_partitions.is_empty() && !request.may_postpone {
        "'skipped_partitions' needs 'may_postpone'"
    } else {
        return Ok(());
    };
    Err(BrokerError::invalid_request(problem))
}

fn is_unknown_topic(error: &BrokerError) -> bool {
    matches!(error.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
}
