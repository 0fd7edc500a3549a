//! `ListBindings`: the ways by which messages reach a queue.

use highwater_gateway::admin::{AdminCall, Call, Reply, Scope};
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_routing::Argument;

use crate::QueueSession;
use crate::rights::{OnQueue, any_queue_of};

/// Nobody reads more, and the response stays small.
const LISTED_MAX: usize = 1000;

/// Returns the bindings of a queue to the exchanges that the client may see.
impl AdminCall<QueueSession> for v1::ListBindingsRequest {
    type Right = OnQueue<to::DescribeTopic>;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.name)
    }

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        any_queue_of(call).await?;
        let mut all = queues.queues().bindings_of(&self.name);
        all.retain(|binding| queues.lists_exchange(&binding.exchange));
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
