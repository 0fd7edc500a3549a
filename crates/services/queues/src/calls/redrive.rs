//! `RedriveQueue`: moves dead letters back to the queues that they came from.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use highwater_broker::BrokerError;
use highwater_gateway::admin::{AdminCall, Call, Reply, Scope};
use highwater_gateway::convert::record_format::structured;
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_types::ErrorCode;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use super::broker_error;
use crate::api_messages::{has_upkeep, last_removal, restored};
use crate::publishing::is_fault_of_message;
use crate::rights::{OnQueue, queue_of};
use crate::{ConsumerOptions, Held, Message, QueueSession, QueueTopic};

/// Time after which the call returns, even if there are more messages. Shorter than the timeouts of clients.
const WORK_TIME: Duration = Duration::from_secs(2);
/// Time after which a message is no longer retried while its queue has no leader.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time without a message after which the remaining messages are left out, because other consumers took them or they
/// wait for their next delivery.
const IDLE_TIME: Duration = Duration::from_secs(1);
/// Maximum number of messages that are looked at or kept at a time.
const CAPACITY: u32 = 1000;
/// Maximum number of messages that are moved at the same time.
const MOVED_AT_ONCE: usize = 16;

/// Moves the dead letters in a queue back, for a few seconds. The response says whether more are left.
impl AdminCall<QueueSession> for v1::RedriveQueueRequest {
    type Right = OnQueue<to::Consume>;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.name)
    }

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        let queue = queue_of(call).await?.topic();
        queue.check_removable()?;
        let mut left = queues.engine.count(&queue).await?.waiting;
        let mut answer = v1::RedriveQueueResponse { moved: 0, kept: 0, is_done: true };
        if left == 0 {
            return Ok(answer);
        }
        let options = ConsumerOptions {
            capacity: CAPACITY,
            shared_places: std::sync::Arc::default(),
            priority: 0,
            is_exclusive: false,
            takes_one: false,
            // The administrator is no consumer. The messages that cannot be moved must stay.
            keeps_queue: true,
            reads_ahead: false,
        };
        let mut consumer =
            queues.engine.on_behalf_of("redrive", call.context.client).consume(&queue, options).await?;
        let deadline = Instant::now() + WORK_TIME;
        // Messages that stay in the queue. They are held until the end, so that they are not delivered again.
        let mut kept: Vec<Held> = Vec::new();
        let (settling, mut failure) = (TaskTracker::new(), None);
        while left > 0 && kept.len() < CAPACITY as usize {
            if Instant::now() > deadline {
                answer.is_done = false;
                break;
            }
            let Ok(first) = timeout(IDLE_TIME, consumer.next()).await else { break };
            let mut messages = vec![first?];
            while messages.len() < MOVED_AT_ONCE
                && let Some(next) = consumer.next().now_or_never()
            {
                messages.push(next?);
            }
            left = left.saturating_sub(messages.len() as u64);
            for moved in queues.move_all(messages, &settling).await {
                match moved {
                    Ok(None) => answer.moved += 1,
                    Ok(Some(held)) => kept.push(held),
                    Err(error) => failure = Some(error),
                }
            }
            if failure.is_some() {
                break;
            }
        }
        answer.kept = kept.len() as u64;
        // On return, the moved messages have left the queue.
        settling.close();
        settling.wait().await;
        failure.map_or(Ok(answer), Err)
    }
}

impl QueueSession {
    /// Moves dead letters back, and finishes them even if the client goes away, because they would then be in both queues.
    /// Returns those that have to stay.
    async fn move_all(
        &self,
        messages: Vec<Message>,
        settling: &TaskTracker,
    ) -> Vec<Result<Option<Held>, BrokerError>> {
        let bytes: usize =
            messages.iter().filter_map(|message| message.record.value.as_ref()).map(|body| body.len()).sum();
        let (queues, settling) = (self.clone(), settling.clone());
        let work = async move {
            let turn = Mutex::new(());
            let moves = messages.into_iter().map(|message| queues.move_back(message, &turn, &settling));
            join_all(moves).await
        };
        self.engine.detached().run_to_end(bytes, Box::pin(work)).await
    }

    /// Puts a dead letter back into the queue that it came from. Returns it if this queue is gone or does not accept it.
    /// Messages for ordered queues are stored one after the other, in the order in which they wait for `turn`.
    async fn move_back(
        &self,
        message: Message,
        turn: &Mutex<()>,
        settling: &TaskTracker,
    ) -> Result<Option<Held>, BrokerError> {
        let turn = turn.lock().await;
        let Message { record, mut held, .. } = message;
        let record = structured(record);
        let Some(removal) = last_removal(&record) else { return Ok(Some(held)) };
        let origin = match self.find_existing(to::Produce, &removal.queue).await.map_err(broker_error) {
            Ok(origin) if origin.queue.is_read_only() => return Ok(Some(held)),
            Ok(origin) => origin,
            Err(error) if error.code == ErrorCode::UnknownQueue => return Ok(Some(held)),
            Err(error) => return Err(error),
        };
        let (record, has_upkeep) = (&restored(record, &removal), has_upkeep(&origin.queue));
        let topic = &QueueTopic::from(origin);
        let _turn = topic.is_ordered.then_some(turn);
        match self
            .engine
            .0
            .calls
            .leader_calls()
            .repeat(STORE_TIMEOUT, move || self.engine.append(topic, vec![record.clone()], STORE_TIMEOUT))
            .await
        {
            Err(error) if is_fault_of_message(&error) => {
                tracing::warn!(queue = %topic.name, %error, "a dead letter was not moved back");
                return Ok(Some(held));
            }
            stored => stored?,
        }
        if has_upkeep {
            self.engine.note_growth(topic);
        }
        held.note_delivery(settling);
        held.finish();
        Ok(None)
    }
}
