//! Writes records and offsets so that all or none of them take effect.
//!
//! Each transaction has an epoch of its own, so none of its requests can affect another one. Invariant: once a commit may have
//! been sent, the producer only repeats it, until the cluster has said how the transaction ended.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::{EndTransactionRequest, InitTransactionsRequest, TransactionHandle};
use highwater_types::ErrorCode;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::connections::Server;
use crate::group::CoordinatorClient;
use crate::{ClientError, Delivery, GroupConsumer, Producer, ProducerConfig, ProducerRecord};

/// Configuration of a [`TransactionalProducer`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct TransactionConfig {
    /// Use the same id after a restart: that aborts the old process's transaction at once, and fences the process if it still
    /// runs. Producers that run at the same time need different ids.
    pub transactional_id: String,
    /// The cluster aborts a transaction that is open for longer. Until it ends, readers of its partitions get no newer records.
    pub timeout: Duration,
    /// Its `delivery_timeout` also limits the retries of a commit. It must keep `idempotence`.
    pub producer: ProducerConfig,
}

impl TransactionConfig {
    /// Creates a configuration with a timeout of one minute.
    pub fn new(transactional_id: impl Into<String>) -> Self {
        Self {
            transactional_id: transactional_id.into(),
            timeout: Duration::from_secs(60),
            producer: ProducerConfig::default(),
        }
    }
}

/// Runs one [`Transaction`] at a time.
///
/// ```no_run
/// # async fn example(client: highwater_client::Client) -> Result<(), highwater_client::ClientError> {
/// use highwater_client::{ProducerRecord, TransactionConfig};
///
/// let mut producer = client.transactional_producer(TransactionConfig::new("checkout-1")).await?;
/// let mut transaction = producer.begin().await?;
/// transaction.send("orders", ProducerRecord::value("2 chairs")).await?;
/// transaction.send("invoices", ProducerRecord::value("180 EUR")).await?;
/// transaction.commit().await
/// # }
/// ```
pub struct TransactionalProducer {
    cluster: Arc<Cluster>,
    calls: Arc<CoordinatorClient>,
    config: ProducerConfig,
    handle: TransactionHandle,
    /// An abort drops it, together with the records that it has not sent.
    records: Option<Producer>,
    /// What the cluster has yet to confirm for the transaction of `handle`. An empty transaction needs no ending.
    ending: Option<Ending>,
}

/// How a transaction ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// Holds from the first record or offset on, so that a transaction that is dropped takes no effect.
    Abort,
    /// The cluster may have got the commit, so only its answer can turn this into an abort.
    Commit,
}

/// An open transaction. Dropping it aborts it, in the background. After any error, it can only be aborted.
#[must_use = "a transaction that is dropped is aborted"]
pub struct Transaction<'a> {
    producer: &'a mut TransactionalProducer,
    failure: Option<ClientError>,
}

impl TransactionalProducer {
    pub(crate) async fn start(cluster: Arc<Cluster>, config: TransactionConfig) -> Result<Self, ClientError> {
        let TransactionConfig { transactional_id, timeout, producer: config } = config;
        config.check()?;
        if !config.idempotence {
            return Err(ClientError::InvalidTransaction {
                reason: "a transactional producer needs idempotence",
            });
        }
        let config = config.bounded();
        let calls = Arc::new(CoordinatorClient::new(Arc::clone(&cluster)));
        let request = InitTransactionsRequest {
            transactional_id,
            timeout_ms: timeout.as_millis().try_into().unwrap_or(u32::MAX),
        };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.transactions().init_transactions(request).await }
        };
        let handle = calls.call_until(Instant::now() + config.delivery_timeout, call).await?.next;
        let handle = handle.ok_or_else(|| cluster.protocol("no first transaction"))?;
        Ok(Self { cluster, calls, config, handle, records: None, ending: None })
    }

    /// Begins a transaction. Calls the cluster only if the end of the previous one is not confirmed. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the previous transaction cannot be ended. After `PRODUCER_FENCED`, the producer is of no further use.
    pub async fn begin(&mut self) -> Result<Transaction<'_>, ClientError> {
        if let Err(error) = self.end().await {
            if error.code() != Some(ErrorCode::TransactionAborted) {
                return Err(error);
            }
            // The cluster has refused the commit, so this call sends an abort.
            self.end().await?;
        }
        match &self.records {
            Some(records) => records.continue_in(self.handle.clone()),
            None => {
                self.records = Some(Producer::new(
                    Arc::clone(&self.cluster),
                    self.config.clone(),
                    Some(self.handle.clone()),
                )?)
            }
        }
        Ok(Transaction { producer: self, failure: None })
    }

    /// Ends the transaction of `handle`, and moves on to the next one. After an error, the ending is still due.
    async fn end(&mut self) -> Result<(), ClientError> {
        let Some(ending) = self.ending else { return Ok(()) };
        let ended = self.end_call(ending).await;
        if ended.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::TransactionAborted)) {
            // Only an abort tells the next epoch.
            self.ending = Some(Ending::Abort);
        }
        self.handle = ended?.ok_or_else(|| self.cluster.protocol("no next transaction"))?;
        self.ending = None;
        Ok(())
    }

    /// Returns a call that yields the next handle. It borrows nothing, because a dropped [`Transaction`] spawns it.
    fn end_call(
        &self,
        ending: Ending,
    ) -> impl Future<Output = Result<Option<TransactionHandle>, ClientError>> + use<> {
        let calls = Arc::clone(&self.calls);
        let deadline = Instant::now() + self.config.delivery_timeout;
        let request =
            EndTransactionRequest { transaction: Some(self.handle.clone()), commit: ending == Ending::Commit };
        let call = move |server: Server| {
            let request = request.clone();
            async move { server.transactions().end_transaction(request).await }
        };
        async move {
            let ended = calls.call_until(deadline, call).await?;
            calls.set_coordinator(ended.coordinator.as_ref());
            Ok(ended.next)
        }
    }
}

impl Transaction<'_> {
    /// Adds a record, like [`Producer::send`]. You need not await the [`Delivery`], because [`Transaction::commit`] does.
    ///
    /// # Errors
    /// Returns the same errors as [`Producer::send`], or the error of an earlier record.
    pub async fn send(&mut self, topic: &str, record: ProducerRecord) -> Result<Delivery, ClientError> {
        self.check()?;
        let sent = self.records().send(topic, record).await;
        self.producer.ending = Some(Ending::Abort);
        self.failure = sent.as_ref().err().cloned();
        sent
    }

    /// Adds the offset after the record or batch that the consumer has returned last. Call this before you ask it for the next
    /// one. The consumer needs [`CommitMode::ByHand`](crate::CommitMode::ByHand).
    ///
    /// Unless the transaction commits, replace the consumer. It would not return these records again.
    ///
    /// # Errors
    /// Returns an error if the partition has moved to another member, which will process the records instead. If the future is
    /// dropped, the transaction fails too.
    pub async fn send_offset(&mut self, consumer: &mut GroupConsumer) -> Result<(), ClientError> {
        self.check()?;
        self.producer.ending = Some(Ending::Abort);
        // This failure stays only if the future is dropped during the call.
        self.failure = Some(ClientError::InvalidTransaction { reason: "`send_offset` was cancelled" });
        self.failure = consumer.committer().stage_last(self.producer.handle.clone()).await.err();
        self.check()
    }

    /// Waits until all records are stored, and commits. The outcome is durable on a majority on return.
    ///
    /// # Errors
    /// After [`ClientError::CommitUnknown`], or if the future is dropped, the transaction may be committed. The next
    /// [`TransactionalProducer::begin`] completes it. After any other error, nothing of it takes effect.
    pub async fn commit(mut self) -> Result<(), ClientError> {
        let stored = async {
            self.check()?;
            self.records().flush().await
        };
        if let Err(error) = stored.await {
            // The program may exit at once. Without an abort, readers would wait for the timeout.
            let _ = self.abort().await;
            return Err(ClientError::TransactionFailed(Box::new(error)));
        }
        if self.producer.ending.is_some() {
            self.producer.ending = Some(Ending::Commit);
        }
        self.producer.end().await.map_err(|error| match error.code() {
            Some(ErrorCode::TransactionAborted) => ClientError::TransactionFailed(Box::new(error)),
            _ => ClientError::CommitUnknown(Box::new(error)),
        })
    }

    /// Aborts, and waits until that is durable.
    ///
    /// # Errors
    /// Returns an error if the cluster does not confirm it. The transaction then ends by its timeout.
    pub async fn abort(self) -> Result<(), ClientError> {
        self.producer.records = None;
        self.producer.end().await
    }

    fn records(&self) -> &Producer {
        self.producer.records.as_ref().expect("`begin` has started it")
    }

    fn check(&mut self) -> Result<(), ClientError> {
        self.failure = self.failure.take().or_else(|| self.records().take_failure());
        self.failure.clone().map_or(Ok(()), Err)
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if self.producer.ending == Some(Ending::Abort) {
            self.producer.records = None;
            if let Ok(runtime) = tokio::runtime::Handle::try_current() {
                runtime.spawn(self.producer.end_call(Ending::Abort));
            }
        }
    }
}
