//! Decides which records match a search. There are no scripts, and a pattern takes linear time.

use std::sync::Arc;

use highwater_proto::v1;
use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::failure::Failure;

/// Searches take turns on this many threads, so that they leave the cores to producers and consumers.
pub(crate) const SEARCH_THREADS_MAX: usize = 2;
/// Size of a compiled pattern. Each `\w` takes about 50 KiB, because it covers Unicode.
const PATTERN_BYTES_MAX: usize = 2 << 20;

/// Conditions that must all hold.
pub(super) struct Filter {
    patterns: Vec<Regex>,
    /// A JSON pointer, and the text of the value there.
    field: Option<(String, String)>,
}

impl Filter {
    /// Returns `None` if the request has no condition.
    pub(super) fn of(request: &v1::ReadRecordsRequest) -> Result<Option<Arc<Self>>, Failure> {
        let mut patterns = Vec::new();
        for pattern in [&regex::escape(&request.contains), &request.regex]
            .into_iter()
            .filter(|pattern| !pattern.is_empty())
        {
            let built = RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build();
            patterns.push(built.map_err(|error| Failure::invalid(format!("'regex' cannot be used: {error}")))?);
        }
        let pointer = |path: &str| format!("/{}", path.replace('~', "~0").replace('/', "~1").replace('.', "/"));
        let field = request.field.split_once('=').map(|(path, value)| (pointer(path), value.to_owned()));
        if field.is_none() && !request.field.is_empty() {
            return Err(Failure::invalid("'field' must be a path and a value, such as customer.id=42"));
        }
        Ok((field.is_some() || !patterns.is_empty()).then(|| Arc::new(Self { patterns, field })))
    }

    /// Returns the records, and whether each one matches. After the deadline, judges no more than the first.
    pub(super) async fn judge(
        self: Arc<Self>,
        records: Vec<v1::Record>,
        threads: &Arc<Semaphore>,
        deadline: Instant,
    ) -> (Vec<v1::Record>, Vec<bool>) {
        let turn = Arc::clone(threads).acquire_owned().await;
        let judging = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let in_time =
                records.iter().enumerate().take_while(|(number, _)| *number == 0 || Instant::now() < deadline);
            let verdicts = in_time.map(|(_, record)| self.matches(record)).collect();
            (records, verdicts)
        });
        match judging.await.map_err(tokio::task::JoinError::try_into_panic) {
            Ok(judged) => judged,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and drops this task too.
            Err(Err(_)) => std::future::pending().await,
        }
    }

    fn matches(&self, record: &v1::Record) -> bool {
        let headers =
            record.headers.iter().flat_map(|header| [Some(header.key.as_bytes()), header.value.as_deref()]);
        let texts = [record.key.as_deref(), record.value.as_deref()].into_iter().chain(headers).flatten();
        let has_field = |(pointer, wanted): &(String, String)| {
            let json: Option<Value> =
                record.value.as_ref().and_then(|value| serde_json::from_slice(value).ok());
            match json.as_ref().and_then(|json| json.pointer(pointer)) {
                Some(Value::String(text)) => text == wanted,
                Some(other) => wanted.parse::<Value>().is_ok_and(|wanted| wanted == *other),
                None => false,
            }
        };
        self.patterns.iter().all(|pattern| texts.clone().any(|text| pattern.is_match(text)))
            && self.field.as_ref().is_none_or(has_field)
    }
}
