//! Lists, describes and aborts transactions.

use highwater_broker::TransactionFilter;
use highwater_proto::v1;
use highwater_transactions::{Outcome, Phase, Transaction};
use highwater_types::TransactionNumber;

use super::{AdminCall, AnyUser, Call, Reply, Scope};
use crate::convert::broker_error::detail;
use crate::{Gateway, to};

/// Keeps a page below the 4 MiB that gRPC clients accept by default.
const PAGE_BYTES_MAX: usize = 3 << 20;
/// An encoded summary has at most this many bytes besides its id.
const SUMMARY_BYTES: usize = 64;

impl AdminCall for v1::ListTransactionsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let filter = if self.include_finished { TransactionFilter::All } else { TransactionFilter::Unfinished };
        let list = call.session.transactions(filter).await;
        let mut page = v1::ListTransactionsResponse::default();
        page.errors.extend(list.errors.into_iter().map(detail));
        let mut bytes = 0;
        for transaction in list.transactions.iter().filter(|transaction| transaction.id > self.page_token) {
            page.transactions.push(summary(transaction, call.service));
            bytes += transaction.id.len() + SUMMARY_BYTES;
            if bytes >= PAGE_BYTES_MAX {
                page.next_page_token.clone_from(&transaction.id);
                break;
            }
        }
        Ok(page)
    }
}

impl AdminCall for v1::DescribeTransactionRequest {
    type Right = to::DescribeTransaction;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.transactional_id)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let (transaction, partitions) = call.describe().await?;
        let partitions =
            partitions.into_iter().map(|(topic, index)| v1::TransactionPartition { topic, partition: index.0 });
        Ok(v1::DescribeTransactionResponse {
            transaction: Some(summary(&transaction, call.service)),
            partitions: partitions.collect(),
        })
    }
}

impl AdminCall for v1::AbortTransactionRequest {
    type Right = to::Transact;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.transactional_id)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.abort(TransactionNumber(self.number)).await?;
        Ok(v1::AbortTransactionResponse {})
    }
}

fn summary(Transaction { id, status, .. }: &Transaction, gateway: &Gateway) -> v1::TransactionSummary {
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
        age_ms: status.age_ms(gateway.clock().now()),
    }
}
