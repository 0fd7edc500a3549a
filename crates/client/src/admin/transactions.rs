//! Lists, describes and aborts the transactions of any program.

use highwater_proto::v1::{
    AbortTransactionRequest, DescribeTransactionRequest, DescribeTransactionResponse, ListTransactionsRequest,
    ListTransactionsResponse, TransactionSummary,
};

use super::Admin;
use crate::connections::Server;
use crate::error::ClientError;

impl Admin {
    /// Lists the transactions that hold readers back or, with `include_finished`, all transactional ids. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if no node answers. The result names the coordinators that did not.
    pub async fn list_transactions(
        &self,
        include_finished: bool,
    ) -> Result<ListTransactionsResponse, ClientError> {
        let mut list = ListTransactionsResponse::default();
        loop {
            let call = |server: Server| {
                let request =
                    ListTransactionsRequest { include_finished, page_token: list.next_page_token.clone() };
                async move { server.transactions().list_transactions(request).await }
            };
            let page = self.group_call(call).await?;
            list.transactions.extend(page.transactions);
            list.errors.extend(page.errors);
            list.errors.dedup();
            list.next_page_token = page.next_page_token;
            if list.next_page_token.is_empty() {
                return Ok(list);
            }
        }
    }

    /// Returns the latest transaction of an id. Cancel-safe.
    ///
    /// # Errors
    /// Returns `UNKNOWN_TRANSACTIONAL_ID` if the id is not in use.
    pub async fn describe_transaction(
        &self,
        transactional_id: &str,
    ) -> Result<DescribeTransactionResponse, ClientError> {
        let call = |server: Server| {
            let request = DescribeTransactionRequest { transactional_id: transactional_id.to_owned() };
            async move { server.transactions().describe_transaction(request).await }
        };
        self.group_call(call).await
    }

    /// Aborts this transaction as its timeout would, and never a later one of the same id. May be repeated.
    ///
    /// # Errors
    /// Returns `INVALID_TRANSACTION_STATE` if it has been committed, or if another one has begun.
    pub async fn abort_transaction(&self, transaction: &TransactionSummary) -> Result<(), ClientError> {
        let call = |server: Server| {
            let request = AbortTransactionRequest {
                transactional_id: transaction.transactional_id.clone(),
                number: transaction.number,
            };
            async move { server.transactions().abort_transaction(request).await }
        };
        self.group_call(call).await.map(drop)
    }
}
