//! Applies a [`Filter`] to the records that a reader fetches, off the async workers.
//!
//! Invariant: a search never passes a record silently whose JSON it should have seen. If the registry may answer later,
//! the page fails. Otherwise, it has a warning.

use std::sync::Arc;

use futures_util::FutureExt as _;
use highwater_gateway::BrokerError;
use highwater_proto::v1;
use highwater_readers::read::Judge;
use highwater_schemas::Part;
use highwater_types::ErrorCode;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::decoder::{Decoder, Purpose, Undecoded};
use super::decoder_choice::Choices;
use super::filter::{Candidate, Filter};
use crate::caller::Caller;
use crate::failure::Failure;

pub(super) struct Search {
    caller: Caller,
    filter: Filter,
    decoders: Option<Choices>,
    gaps: Mutex<Gaps>,
}

/// What the search could not see since its last page.
#[derive(Default)]
struct Gaps {
    outage: Option<BrokerError>,
    warning: Option<String>,
}

impl Search {
    /// Returns `None` if the request has no condition.
    pub(super) async fn of(
        caller: &Caller,
        request: &v1::ReadRecordsRequest,
        decoders: Option<Choices>,
    ) -> Result<Option<Arc<Self>>, Failure> {
        let search = |filter| Self { caller: caller.clone(), filter, decoders, gaps: Mutex::default() };
        Ok(Filter::of(request).await?.map(search).map(Arc::new))
    }

    pub(super) fn into_judge(self: Arc<Self>) -> Judge {
        Box::new(move |records, deadline| Arc::clone(&self).judge(records, deadline).boxed())
    }

    /// Returns the page's warning. After a failure, the page and the reader's position must be discarded.
    pub(super) fn end_page(&self) -> Result<Option<String>, Failure> {
        let Gaps { outage, warning } = std::mem::take(&mut *self.gaps.lock());
        let Some(outage) = outage else { return Ok(warning) };
        let message = format!("the search needs a schema that cannot be looked up now: {}", outage.message);
        Err(Failure::new(ErrorCode::Unavailable, message))
    }

    /// Returns the records, and whether each one matches. After the deadline, judges no more than the first.
    async fn judge(
        self: Arc<Self>,
        records: Vec<v1::Record>,
        deadline: Instant,
    ) -> (Vec<v1::Record>, Vec<bool>) {
        let mut decoder = None;
        if let Some(choices) = self.decoders.filter(|_| self.gaps.lock().outage.is_none()) {
            let decoder = decoder.insert(Decoder::for_records(&self.caller, choices, &records).await);
            self.gaps.lock().outage = decoder.outage.take();
        }
        if self.gaps.lock().outage.is_some() {
            // Matches make the reader end its page, which `end_page` then rejects.
            let verdicts = vec![true; records.len()];
            return (records, verdicts);
        }
        let turn = Arc::clone(&self.caller.api.searches).acquire_owned().await;
        let judging = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let covered = records.iter().take(decoder.as_ref().map_or(usize::MAX, |decoder| decoder.covered));
            let in_time =
                covered.enumerate().take_while(|(number, _)| *number == 0 || Instant::now() < deadline);
            let verdicts = in_time.map(|(_, record)| self.matches(record, decoder.as_ref())).collect();
            (records, verdicts)
        });
        match judging.await.map_err(tokio::task::JoinError::try_into_panic) {
            Ok(judged) => judged,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and drops this task too.
            Err(Err(_)) => std::future::pending().await,
        }
    }

    fn matches(&self, record: &v1::Record, decoder: Option<&Decoder>) -> bool {
        let [key, value] = [Part::Key, Part::Value].map(|part| {
            let decoded =
                decoder.filter(|_| self.filter.looks_at(part))?.decode(record, part, Purpose::Search)?;
            decoded.inspect_err(|reason| self.warn(part, reason)).ok()
        });
        self.filter.matches(&Candidate { record, key, value })
    }

    fn warn(&self, part: Part, reason: &Undecoded<'_>) {
        let describe = || format!("at least one {part} was searched only as bytes: {reason}");
        self.gaps.lock().warning.get_or_insert_with(describe);
    }
}
