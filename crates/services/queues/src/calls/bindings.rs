//! `ListBindings`: the ways by which messages reach a queue.

use highwater_broker::BrokerError;
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_routing::Argument;

use super::broker_error;
use crate::QueueSession;

/// Nobody reads more, and the response stays small.
const LISTED_MAX: usize = 1000;

impl QueueSession {
    /// Returns the bindings of a queue to the exchanges that the client may see.
    pub async fn bindings(&self, queue: &str) -> Result<v1::ListBindingsResponse, BrokerError> {
        self.find_any(to::DescribeTopic, queue).await.map_err(broker_error)?;
        let mut all = self.queues().bindings_of(queue);
        all.retain(|binding| self.lists_exchange(&binding.exchange));
        let bindings = all.iter().take(LISTED_MAX).map(|binding| v1::QueueBinding {
            exchange: binding.exchange.to_string(),
            routing_key: binding.routing_key.to_string(),
            arguments: binding.arguments.iter().map(|(name, value)| (name.clone(), text(value))).collect(),
        });
        Ok(v1::ListBindingsResponse {
            bindings: bindings.collect(),
            total: all.len().try_into().unwrap_or(u32::MAX),
        })
    }
}

fn text(argument: &Argument) -> String {
    match argument {
        Argument::Void => String::new(),
        Argument::Boolean(value) => value.to_string(),
        Argument::Integer(number) => number.to_string(),
        Argument::Float(bits) => f64::from_bits(*bits).to_string(),
        Argument::Timestamp(seconds) => seconds.to_string(),
        Argument::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Argument::Encoded(bytes) => bytes.escape_ascii().to_string(),
    }
}
