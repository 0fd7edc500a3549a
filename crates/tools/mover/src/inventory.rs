//! Decides which queues are moved, and how each one can be read without harm.
//!
//! AMQP cannot list queues. Without RabbitMQ's management API, the imported queues in Highwater stand for them.

use std::collections::BTreeMap;
use std::fmt;

use highwater_client::{Admin, v1};
use highwater_https::{JsonApi, Method};
use serde_json::Value;
use tokio::time::timeout;

use crate::connection::ANSWER_TIMEOUT;
use crate::{MoveError, MoveOptions};

/// A queue and its virtual host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueueName {
    /// Never empty.
    pub virtual_host: String,
    /// The same on both brokers.
    pub queue: String,
}

impl fmt::Display for QueueName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "queue '{}' in virtual host '{}'", self.queue, self.virtual_host)
    }
}

/// What is known about one of RabbitMQ's queues.
#[derive(Clone, Copy, Default)]
pub(crate) struct Kind {
    pub(crate) is_stream: bool,
    /// Whether it is certain that the queue outlives a consumer. Consuming is faster than `basic.get`.
    pub(crate) outlives_consumers: bool,
    pub(crate) has_single_delivery: bool,
    /// Whether its namesake in Highwater may have messages.
    pub(crate) is_target_used: bool,
}

pub(crate) type Inventory = BTreeMap<QueueName, Kind>;

/// Leaves out exclusive queues, which only their own connection can read.
pub(crate) async fn list(options: &MoveOptions, target: &Admin) -> Result<Inventory, MoveError> {
    let mut queues: Inventory =
        target.list_queues_of_all_hosts("").await?.into_iter().filter_map(imported).collect();
    if let Some(api) = &options.source.api {
        // Both lists count: the API hides the hosts to which its user has no access.
        let listed = list_source(api).await.map_err(|reason| MoveError::Api { reason })?;
        for queue in listed.iter().filter(|queue| queue["exclusive"] != true) {
            let text = |field: &str| queue[field].as_str().unwrap_or_default().to_owned();
            let kind =
                queues.entry(QueueName { virtual_host: text("vhost"), queue: text("name") }).or_default();
            kind.is_stream = queue["type"] == "stream";
            kind.outlives_consumers = queue["auto_delete"] == false;
            kind.has_single_delivery |= queue["arguments"]["x-delivery-limit"] == 0;
        }
    }
    let host = options.source.virtual_host.as_ref();
    queues.retain(|name, _| {
        host.is_none_or(|host| *host == name.virtual_host)
            && (options.queues.is_empty() || options.queues.contains(&name.queue))
    });
    let place = host.map(|host| format!(" in virtual host '{host}'")).unwrap_or_default();
    match options.queues.iter().find(|wanted| !queues.keys().any(|name| name.queue == **wanted)) {
        Some(missing) => Err(MoveError::NotImported { what: format!("queue '{missing}'{place}") }),
        None if queues.is_empty() => Err(MoveError::NotImported { what: format!("queues{place}") }),
        None => Ok(queues),
    }
}

fn imported(queue: v1::Queue) -> Option<(QueueName, Kind)> {
    let kind = Kind {
        is_stream: queue.queue_type() == v1::QueueType::Stream,
        outlives_consumers: false,
        has_single_delivery: queue.delivery_limit == Some(0),
        is_target_used: queue.waiting > 0 || queue.error.is_some(),
    };
    let virtual_host = if queue.virtual_host.is_empty() { "/".to_owned() } else { queue.virtual_host };
    (!queue.is_exclusive).then_some((QueueName { virtual_host, queue: queue.name }, kind))
}

async fn list_source(api: &JsonApi) -> Result<Vec<Value>, String> {
    let path = "/api/queues?disable_stats=true&columns=vhost,name,type,auto_delete,exclusive,arguments";
    let answer = timeout(ANSWER_TIMEOUT, api.call(Method::GET, path, String::new())).await;
    let answer = answer.map_err(|_| format!("{} does not answer", api.address()))?;
    let (status, body) = answer.map_err(|error| error.to_string())?;
    serde_json::from_slice(&body).map_err(|_| {
        format!(
            "{} answers {status} without a list; check the address, the password and the user's tags",
            api.address()
        )
    })
}
