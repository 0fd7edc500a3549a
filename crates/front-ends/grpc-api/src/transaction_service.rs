//! The `TransactionService`: the API for ending and administering transactions.

use highwater_gateway::convert::broker_error::{hint, status};
use highwater_gateway::{convert, to};
use highwater_proto::v1;
use highwater_proto::v1::transaction_service_server::TransactionService;
use highwater_transactions::{End, Init, Outcome, Producer};
use tonic::{Request, Response, Status};

use crate::Api;

#[highwater_macros::grpc_service(list_transactions, describe_transaction, abort_transaction)]
impl TransactionService for Api {
    async fn init_transactions(
        &self,
        request: Request<v1::InitTransactionsRequest>,
    ) -> Result<Response<v1::InitTransactionsResponse>, Status> {
        let session = self.session(&request);
        let request = request.into_inner();
        let grant = session.grant(to::Transact, &request.transactional_id).map_err(status)?;
        let init = Init { timeout_ms: request.timeout_ms, current: None };
        let producer = grant.init(init, None).await.map_err(status)?;
        Ok(Response::new(v1::InitTransactionsResponse {
            next: Some(handle(request.transactional_id, producer)),
        }))
    }

    async fn end_transaction(
        &self,
        request: Request<v1::EndTransactionRequest>,
    ) -> Result<Response<v1::EndTransactionResponse>, Status> {
        let session = self.session(&request);
        let request = request.into_inner();
        let ended = request.transaction.unwrap_or_default();
        let grant = session.grant(to::Transact, &ended.transactional_id).map_err(status)?;
        let end = End {
            producer: convert::producer(&ended),
            outcome: Outcome::from_commit_flag(request.commit),
            ends_epoch: true,
            awaits_markers: true,
        };
        let next = grant.end(end).await.map_err(status)?;
        let coordinator = grant.coordinator_hint().map(hint);
        Ok(Response::new(v1::EndTransactionResponse {
            next: Some(handle(ended.transactional_id, next)),
            coordinator,
        }))
    }
}

fn handle(transactional_id: String, producer: Producer) -> v1::TransactionHandle {
    v1::TransactionHandle {
        transactional_id,
        producer_id: producer.id().0,
        producer_epoch: producer.epoch().0.into(),
    }
}
