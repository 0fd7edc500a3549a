//! `InitProducerId`: assigns an id to an idempotent or transactional producer.

use highwater_gateway::to;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use highwater_transactions::Init;
use highwater_types::ErrorCode;

use crate::errors;
use crate::handler::{Call, Handler};
use crate::transactions::producer;

impl Handler {
    pub(crate) async fn init_producer_id(
        &self,
        call: &Call,
        request: InitProducerIdRequest,
    ) -> InitProducerIdResponse {
        let failed = |error: Kafka| InitProducerIdResponse {
            error_code: error.code(),
            producer_epoch: -1,
            ..Default::default()
        };
        if let Some(id) = &request.transactional_id {
            let current =
                (request.producer_id >= 0).then(|| producer(request.producer_id, request.producer_epoch));
            let init = Init { timeout_ms: request.transaction_timeout_ms.try_into().unwrap_or(0), current };
            let assigned =
                async { call.session.grant(to::Transact, id)?.init(init, Some(call.connection)).await };
            return match assigned.await {
                Ok(producer) => InitProducerIdResponse {
                    producer_id: producer.id().0,
                    producer_epoch: producer.epoch().0,
                    ..Default::default()
                },
                Err(error) => failed(errors::transaction_code(call, &error)),
            };
        }
        // A producer can send its current id to request a higher epoch. A new id has the same effect, so always
        // assign one.
        match call.session.new_producer().await {
            Ok(producer) => InitProducerIdResponse {
                producer_id: producer.id.0,
                producer_epoch: producer.epoch.0,
                ..Default::default()
            },
            // On this error, clients retry without looking up a transaction coordinator.
            Err(error) if error.code.is_retriable() => failed(Kafka::CoordinatorLoadInProgress),
            Err(error) if error.code == ErrorCode::Unsupported => failed(Kafka::UnsupportedVersion),
            Err(error) if error.denied.is_some() => failed(errors::code(&error)),
            Err(_) => failed(Kafka::UnknownServerError),
        }
    }
}
