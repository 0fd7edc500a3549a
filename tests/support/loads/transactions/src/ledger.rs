//! What all clients of the load share: the history, and the values that stand for its records.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_checker::Violation;
use highwater_client::Record;
use highwater_histories::{TransactionHistory, TransactionOutcome, TransactionRecord};
use parking_lot::Mutex;

/// A broken promise, with its description.
pub type Broken = (Violation, String);

/// A [`TransactionHistory`] for many tasks.
#[derive(Default)]
pub struct Ledger {
    history: Mutex<TransactionHistory>,
    broken: OnceLock<Broken>,
    is_settling: AtomicBool,
}

impl Ledger {
    /// Returns the number of a new transaction.
    pub fn begin(&self) -> usize {
        self.history.lock().begin()
    }

    /// Returns the value of the transaction's next record.
    pub fn value(&self, transaction: usize) -> String {
        format!("{transaction}.{}", self.history.lock().write(transaction).index)
    }

    /// See [`TransactionHistory::set_outcome`].
    pub fn set_outcome(&self, transaction: usize, outcome: TransactionOutcome) {
        self.history.lock().set_outcome(transaction, outcome);
    }

    pub(crate) fn read(&self, records: &[Record]) {
        if let Err(broken) = parse(records).try_for_each(|record| self.history.lock().read(record)) {
            self.broken.get_or_init(|| broken);
        }
    }

    pub(crate) fn read_all(&self, topic: &str, records: &[Record]) -> Result<usize, Broken> {
        if let Some(broken) = self.broken.get() {
            return Err(broken.clone());
        }
        self.history
            .lock()
            .read_all(parse(records).collect())
            .map_err(|(violation, what)| (violation, format!("{topic}: {what}")))
    }

    /// From now on, copiers no longer fail on purpose.
    pub(crate) fn settle(&self) {
        self.is_settling.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_settling(&self) -> bool {
        self.is_settling.load(Ordering::Relaxed)
    }
}

/// A record without a value only marks the end of a partition. Any other stranger, such as a marker, is in no history.
fn parse(records: &[Record]) -> impl Iterator<Item = TransactionRecord> {
    records.iter().filter_map(|record| record.value.as_deref()).map(|value| {
        let value = String::from_utf8_lossy(value);
        let (transaction, index) = value.split_once('.').unwrap_or_default();
        let number = |text: &str| text.parse().unwrap_or(usize::MAX);
        TransactionRecord { transaction: number(transaction), index: number(index) }
    })
}
