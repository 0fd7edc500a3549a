//! The `TransactionService`: the API for ending and administering transactions.

use highwater_gateway::convert::broker_error::{detail, hint, status};
use highwater_gateway::{convert, to};
use highwater_proto::v1;
use highwater_proto::v1::transaction_service_server::TransactionService;
use highwater_transactions::{End, Init, Outcome, Phase, Producer, Transaction, TransactionFilter};
use highwater_types::TransactionNumber;
use tonic::{Request, Response, Status};

use crate::Api;

/// Keeps a page below the 4 MiB that gRPC clients accept by default.
const PAGE_BYTES_MAX: usize = 3 << 20;
/// An encoded summary has at most this many bytes besides its id.
const SUMMARY_BYTES: usize = 64;

#[highwater_macros::grpc_service]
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

    async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Result<Response<v1::ListTransactionsResponse>, Status> {
        let session = self.session(&request);
        let request = request.into_inner();
        let filter =
            if request.include_finished { TransactionFilter::All } else { TransactionFilter::Unfinished };
        let list = session.transactions(filter).await;
        let mut page = v1::ListTransactionsResponse::default();
        page.errors.extend(list.errors.into_iter().map(detail));
        let mut bytes = 0;
        for transaction in list.transactions.iter().filter(|transaction| transaction.id > request.page_token) {
            page.transactions.push(self.summary(transaction));
            bytes += transaction.id.len() + SUMMARY_BYTES;
            if bytes >= PAGE_BYTES_MAX {
                page.next_page_token.clone_from(&transaction.id);
                break;
            }
        }
        Ok(Response::new(page))
    }

    async fn describe_transaction(
        &self,
        request: Request<v1::DescribeTransactionRequest>,
    ) -> Result<Response<v1::DescribeTransactionResponse>, Status> {
        let session = self.session(&request);
        let grant =
            session.grant(to::DescribeTransaction, &request.get_ref().transactional_id).map_err(status)?;
        let (transaction, partitions) = grant.describe().await.map_err(status)?;
        let partitions =
            partitions.into_iter().map(|(topic, index)| v1::TransactionPartition { topic, partition: index.0 });
        Ok(Response::new(v1::DescribeTransactionResponse {
            transaction: Some(self.summary(&transaction)),
            partitions: partitions.collect(),
        }))
    }

    async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Result<Response<v1::AbortTransactionResponse>, Status> {
        let session = self.session(&request);
        let request = request.into_inner();
        let grant = session.grant(to::Transact, &request.transactional_id).map_err(status)?;
        grant.abort(TransactionNumber(request.number)).await.map_err(status)?;
        Ok(Response::new(v1::AbortTransactionResponse {}))
    }
}

impl Api {
    fn summary(&self, Transaction { id, status, .. }: &Transaction) -> v1::TransactionSummary {
        let state = match status.phase {
            Phase::Empty => v1::TransactionState::Empty,
            Phase::Ongoing => v1::TransactionState::Open,
            Phase::Prepare(Outcome::Commit) => v1::TransactionState::Committing,
            Phase::Prepare(Outcome::Abort) => v1::TransactionState::Aborting,
            Phase::Complete(Outcome::Commit) => v1::TransactionState::Committed,
            Phase::Complete(Outcome::Abort) => v1::TransactionState::Aborted,
        };
        v1::TransactionSummary {
            transactional_id: id.clone(),
            state: state.into(),
            number: status.number.0,
            producer_id: status.producer.id().0,
            producer_epoch: status.producer.epoch().0.into(),
            timeout_ms: status.timeout_ms,
            age_ms: status.age_ms(self.gateway.clock().now()),
        }
    }
}

fn handle(transactional_id: String, producer: Producer) -> v1::TransactionHandle {
    v1::TransactionHandle {
        transactional_id,
        producer_id: producer.id().0,
        producer_epoch: producer.epoch().0.into(),
    }
}
