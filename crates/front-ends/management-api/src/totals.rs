//! The counts and rates of one queue, or their sums over several. A sum is unknown if one of its parts is.

use std::sync::Arc;
use std::time::Duration;

use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_monitor::{Flow, QueueActivity, QueueLength};
use highwater_routing::Queue;
use highwater_types::ErrorCode;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::call::Call;
use crate::reply::{Outcome, Reply};

/// A queue that was declared a moment ago has no leader yet, and should not fail a list. Flower waits only 2 s.
const RETRY_TIME: Duration = Duration::from_millis(500);
const LENGTHS: [&str; 3] = ["messages", "messages_ready", "messages_unacknowledged"];
const FLOWS: [&str; 4] = ["publish", "deliver_get", "ack", "redeliver"];

/// Stands for a figure in a response that must not fail. Unlike `null`, no decoder turns it into 0.
pub(crate) const UNKNOWN: &str = "unknown";

pub(crate) type Measured = (Arc<Queue>, QueueActivity);

pub(crate) struct Totals {
    pub(crate) length: Outcome<QueueLength>,
    flows: [Flow; 4],
}

impl Totals {
    pub(crate) fn of(queues: &[Measured]) -> Self {
        let (mut length, mut flows) = (Ok(QueueLength::default()), [Flow::ZERO; 4]);
        for (queue, activity) in queues {
            match (&mut length, &activity.length) {
                (Ok(sum), Ok(part)) => {
                    sum.waiting += part.waiting;
                    sum.held += part.held;
                    sum.consumers += part.consumers;
                }
                (Ok(_), Err(error)) => {
                    length = Err(Reply::unavailable(format!(
                        "queue '{}' in vhost '{}' cannot be counted now ({error}): try again, or leave out the \
                         counts with disable_stats=true",
                        queue.name, queue.host
                    )));
                }
                (Err(_), _) => {}
            }
            let parts = [activity.published, activity.delivered, activity.acknowledged, activity.redelivered];
            flows = std::array::from_fn(|index| flows[index] + parts[index]);
        }
        Self { length, flows }
    }

    /// With `must_respond`, unknown figures become [`UNKNOWN`] instead of an error.
    pub(crate) fn lengths(&self, call: &Call, must_respond: bool) -> Outcome<Value> {
        let QueueLength { waiting, held, .. } = match self.length.clone() {
            Err(_) if must_respond => return Ok(LENGTHS.into_iter().map(|name| (name, UNKNOWN)).collect()),
            length => length?,
        };
        let mut fields = json!({});
        for (name, count) in LENGTHS.into_iter().zip([waiting + held, waiting, held]) {
            fields[name] = count.into();
            if call.query.get("lengths_age").is_some() {
                let sample = json!({ "sample": count, "timestamp": call.api.clock.now().0 });
                fields[format!("{name}_details")] = json!({ "samples": [sample] });
            }
        }
        Ok(fields)
    }

    pub(crate) fn message_stats(&self, must_respond: bool) -> Outcome<Value> {
        message_stats(&FLOWS, &self.flows, must_respond)
    }
}

pub(crate) fn message_stats(names: &[&str], flows: &[Flow], must_respond: bool) -> Outcome<Value> {
    let mut fields = json!({});
    for (name, flow) in names.iter().zip(flows) {
        let (total, rate): (Value, Value) = match flow.per_second {
            Some(rate) => (flow.total.into(), rate.into()),
            None if must_respond => (UNKNOWN.into(), UNKNOWN.into()),
            None => {
                return Err(Reply::unavailable(
                    "the rates are unknown, because a node does not answer: try again, or leave them out with \
                     disable_stats=true",
                ));
            }
        };
        fields[*name] = total;
        fields[format!("{name}_details")] = json!({ "rate": rate });
    }
    Ok(fields)
}

/// Keeps the order of the queues, and leaves out those that are deleted meanwhile.
pub(crate) async fn measure(call: &Call, queues: Vec<Arc<Queue>>) -> Vec<Measured> {
    let give_up_at = Instant::now() + RETRY_TIME;
    let activities = call.api.monitor.queues(&queues).await;
    let mut measured: Vec<Measured> = queues.into_iter().zip(activities).collect();
    loop {
        measured.retain(|(_, activity)| {
            !activity.length.as_ref().is_err_and(|error| error.code == ErrorCode::UnknownQueue)
        });
        let unknown: Vec<_> = measured.iter_mut().filter(|(_, activity)| activity.length.is_err()).collect();
        if unknown.is_empty() || Instant::now() >= give_up_at {
            return measured;
        }
        sleep(RETRY_INTERVAL).await;
        let queues: Vec<_> = unknown.iter().map(|(queue, _)| Arc::clone(queue)).collect();
        let again = call.api.monitor.queues(&queues).await;
        for ((_, activity), newer) in unknown.into_iter().zip(again) {
            *activity = newer;
        }
    }
}
