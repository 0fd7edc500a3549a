//! Counts the records that were not delivered. Keeps the cause of the first failure, and the locations of the
//! first few failed records in the input.
//!
//! If an error affects only one record, the following records are still sent. After any other error, no more
//! input is sent.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use highwater_client::ClientError;
use highwater_types::ErrorCode;
use highwater_types::limits::BATCH_BYTES_MAX;

use super::input_location::{FileNames, InputLocation, LOCATIONS_MAX};
use crate::error::CliError;

#[derive(Debug, Clone)]
pub(super) enum Cause {
    Client(ClientError),
    /// The record exceeds the maximum size. It was not read completely.
    TooLong,
}

/// Error returned by `produce` if any record was not delivered.
#[derive(Debug)]
pub struct Undelivered {
    failed: u64,
    total: u64,
    /// Locations of the first undelivered records.
    locations: String,
    cause: String,
    /// Location of the last record that was sent before `produce` stopped early.
    stopped_after: Option<String>,
    /// The first cause, if it is a client error. It determines the hint to print.
    pub(crate) client: Option<ClientError>,
}

#[derive(Debug, Default)]
struct State {
    count: u64,
    /// Locations of the first failures.
    locations: Vec<InputLocation>,
    first: Option<Cause>,
    is_reported: bool,
}

#[derive(Debug)]
pub(crate) struct Failures {
    names: FileNames,
    state: Mutex<State>,
    /// True after an error that would also affect all following records.
    is_fatal: AtomicBool,
}

impl Failures {
    pub(super) fn new(names: FileNames) -> Self {
        Self { names, state: Mutex::default(), is_fatal: AtomicBool::new(false) }
    }

    pub(super) fn add(&self, location: InputLocation, cause: Cause) {
        let mut state = self.state();
        state.count += 1;
        if matches!(&cause, Cause::Client(error) if !is_of_one_record(error)) {
            self.is_fatal.store(true, Ordering::Relaxed);
        }
        if state.locations.len() < LOCATIONS_MAX {
            state.locations.push(location);
        }
        state.first.get_or_insert(cause);
    }

    pub(super) fn is_fatal(&self) -> bool {
        self.is_fatal.load(Ordering::Relaxed)
    }

    /// Returns a message about the failures, or `None` if there are none. Returns the message only once, even
    /// for a long input.
    pub(super) fn unreported(&self) -> Option<String> {
        let mut state = self.state();
        let cause = state.first.clone().filter(|_| !state.is_reported)?;
        state.is_reported = true;
        Some(format!("not delivered: {}: {cause}", self.names.locations(&state.locations, state.count)))
    }

    /// Returns the final error if any record failed. `delivered` is the number of delivered records.
    pub(super) fn error(&self, delivered: u64, stopped_after: Option<InputLocation>) -> Option<CliError> {
        let state = self.state();
        let cause = state.first.clone()?;
        let client = match &cause {
            Cause::Client(error) => Some(error.clone()),
            Cause::TooLong => None,
        };
        Some(CliError::InputUndelivered(Box::new(Undelivered {
            failed: state.count,
            total: state.count + delivered,
            locations: self.names.locations(&state.locations, state.count),
            cause: cause.to_string(),
            stopped_after: stopped_after.map(|location| self.names.location(location)),
            client,
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // A panic cannot leave the state partially updated, so poisoning is harmless.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Display for Undelivered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { failed, total, locations, cause, .. } = self;
        let were = if *failed == 1 { "was" } else { "were" };
        write!(f, "{failed} of {total} records {were} not delivered: {locations}: {cause}")?;
        self.stopped_after.iter().try_for_each(|location| write!(f, "; nothing after {location} was sent"))
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Client(error) => error.fmt(f),
            Self::TooLong => write!(f, "larger than the maximum size of a record, {BATCH_BYTES_MAX} bytes"),
        }
    }
}

/// Returns true if the error affects only this record. The following records can then still be delivered.
fn is_of_one_record(error: &ClientError) -> bool {
    match error {
        ClientError::RecordTooLarge { .. }
        | ClientError::InvalidRecords(_)
        | ClientError::NoSuchPartition { .. } => true,
        error => matches!(
            error.code(),
            Some(
                ErrorCode::MessageTooLarge
                    | ErrorCode::InvalidTimestamp
                    | ErrorCode::InvalidRecord
                    | ErrorCode::CorruptMessage
            )
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api(code: ErrorCode) -> Cause {
        Cause::Client(ClientError::from(highwater_client::v1::ErrorDetail::new(code, "told to")))
    }

    #[test]
    fn errors_of_single_records_do_not_stop_the_others() {
        let (failures, at) =
            (Failures::new(FileNames::new(&[])), |line| InputLocation { file: 0, line: Some(line) });
        assert!(failures.error(7, None).is_none() && failures.unreported().is_none());
        failures.add(at(2), api(ErrorCode::MessageTooLarge));
        failures.add(at(5), Cause::TooLong);
        assert!(!failures.is_fatal());
        assert!(
            failures
                .unreported()
                .is_some_and(|news| news.starts_with("not delivered: stdin, lines 2, 5: told to"))
        );
        assert_eq!(failures.unreported(), None, "once is enough");
        let error = failures.error(7, None).expect("two failed").to_string();
        assert_eq!(error, "2 of 9 records were not delivered: stdin, lines 2, 5: told to (MESSAGE_TOO_LARGE)");
    }

    #[test]
    fn errors_that_affect_all_records_stop_the_input() {
        let (failures, location) =
            (Failures::new(FileNames::new(&[])), InputLocation { file: 0, line: Some(3) });
        failures.add(location, api(ErrorCode::UnknownTopicId));
        assert!(failures.is_fatal());
        let error = failures.error(2, Some(location)).expect("one failed").to_string();
        assert!(
            error.starts_with("1 of 3 records was not delivered")
                && error.ends_with("; nothing after stdin, line 3 was sent"),
            "{error}"
        );
    }
}
