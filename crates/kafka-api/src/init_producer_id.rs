//! `InitProducerId`: assigns an id to an idempotent producer.

use highwater_kafka::ErrorCode as Kafka;
use highwater_kafka::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use highwater_types::ErrorCode;

use crate::errors;
use crate::find_coordinator::NO_TRANSACTIONS;
use crate::handler::{Call, Handler};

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
        if request.transactional_id.is_some() {
            return failed(NO_TRANSACTIONS);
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
