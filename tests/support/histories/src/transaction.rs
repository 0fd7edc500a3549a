//! Checks what readers of committed records find against what producers know about their transactions. As in Kafka, the records
//! of two transactions may interleave.

use highwater_checker::Violation;

/// What a producer knows about its transaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TransactionOutcome {
    /// It has not asked for a commit, or was told that the commit has failed.
    #[default]
    Uncommitted,
    /// It has asked for a commit.
    Unknown,
    /// The commit was acknowledged.
    Committed,
}

/// Identifies a record within a [`TransactionHistory`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionRecord {
    /// From [`TransactionHistory::begin`].
    pub transaction: usize,
    /// Counts the records of this transaction.
    pub index: usize,
}

/// The transactions of all producers.
#[derive(Default)]
pub struct TransactionHistory(Vec<Written>);

#[derive(Default)]
struct Written {
    outcome: TransactionOutcome,
    records: usize,
    was_read: bool,
}

impl TransactionHistory {
    /// Returns the number of a new transaction.
    pub fn begin(&mut self) -> usize {
        self.0.push(Written::default());
        self.0.len() - 1
    }

    /// Returns a new record, which a commit must include.
    pub fn write(&mut self, transaction: usize) -> TransactionRecord {
        self.0[transaction].records += 1;
        TransactionRecord { transaction, index: self.0[transaction].records - 1 }
    }

    /// Call this before a commit is sent, and again after a definite answer.
    pub fn set_outcome(&mut self, transaction: usize, outcome: TransactionOutcome) {
        self.0[transaction].outcome = outcome;
    }

    /// Checks a record as soon as a reader has got it.
    ///
    /// # Errors
    /// Returns a violation if the record cannot be committed yet.
    pub fn read(&mut self, record: TransactionRecord) -> Result<(), (Violation, String)> {
        let written = self.0.get_mut(record.transaction).filter(|written| record.index < written.records);
        let written = written.ok_or_else(|| (Violation::Corrupted, format!("nobody wrote {record:?}")))?;
        written.was_read = true;
        match written.outcome {
            TransactionOutcome::Uncommitted => {
                Err((Violation::UncommittedRead, format!("{record:?} is open or aborted")))
            }
            _ => Ok(()),
        }
    }

    /// Checks a whole topic, or its copy, after all transactions have ended. Returns the number of committed ones.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn read_all(&mut self, mut records: Vec<TransactionRecord>) -> Result<usize, (Violation, String)> {
        records.sort_unstable();
        if let Some(twice) = records.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err((Violation::Duplicated, format!("{:?} was committed twice", twice[0])));
        }
        let mut counts = vec![0; self.0.len()];
        for record in records {
            self.read(record)?;
            counts[record.transaction] += 1;
        }
        for (number, (written, &count)) in self.0.iter().zip(&counts).enumerate() {
            let violation = match count {
                _ if count == written.records => continue,
                1.. => Violation::Torn,
                0 if written.outcome == TransactionOutcome::Committed => Violation::Lost,
                0 if written.was_read => Violation::Vanished,
                0 => continue,
            };
            return Err((
                violation,
                format!("transaction {number} has {count} of its {} records", written.records),
            ));
        }
        Ok(counts.iter().filter(|count| **count > 0).count())
    }
}

#[cfg(test)]
mod tests {
    use super::TransactionOutcome::{Committed, Uncommitted, Unknown};
    use super::*;

    #[test]
    fn a_topic_has_all_records_of_a_transaction_or_none_as_its_producer_was_told() {
        for (outcome, reads, expected) in [
            (Committed, &[&[1, 0][..]][..], None),
            (Committed, &[&[]], Some(Violation::Lost)),
            (Committed, &[&[0, 1, 0]], Some(Violation::Duplicated)),
            (Unknown, &[&[]], None),
            (Unknown, &[&[1]], Some(Violation::Torn)),
            (Unknown, &[&[0, 1], &[]], Some(Violation::Vanished)),
            (Uncommitted, &[&[0, 1]], Some(Violation::UncommittedRead)),
        ] {
            let mut history = TransactionHistory::default();
            let transaction = history.begin();
            let records = [(); 2].map(|()| history.write(transaction));
            history.set_outcome(transaction, outcome);
            let broken = reads
                .iter()
                .find_map(|read| history.read_all(read.iter().map(|index| records[*index]).collect()).err());
            assert_eq!(broken.map(|(violation, _)| violation), expected, "{outcome:?} {reads:?}");
        }
    }
}
