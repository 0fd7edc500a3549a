//! Decides which records match a search. There are no scripts, and a pattern takes linear time.

use std::sync::Arc;

use highwater_gateway::compute::{ComputeThreads, Effort};
use highwater_proto::v1;
use regex::bytes::{Regex, RegexBuilder};
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::binding::{count_values, punctuation};
use crate::failure::Failure;

/// Searches take turns on this many threads, so that they leave the cores to producers and consumers.
pub(crate) const SEARCH_THREADS_MAX: usize = 2;
/// Size of a compiled pattern. Each `\w` takes about 50 KiB, because it covers Unicode.
const PATTERN_BYTES_MAX: usize = 2 << 20;
/// The tree of a JSON text can take a hundred times its size.
const PARSED_BYTES_MAX: usize = 64 << 10;

static COMPILERS: ComputeThreads = ComputeThreads::new(SEARCH_THREADS_MAX);

/// Conditions that must all hold.
pub(super) struct Filter {
    patterns: Vec<Regex>,
    /// A JSON pointer, and the text of the value there.
    field: Option<(String, String)>,
}

impl Filter {
    /// Returns `None` if the request has no condition.
    pub(super) async fn of(request: &v1::ReadRecordsRequest) -> Result<Option<Arc<Self>>, Failure> {
        let effort = Effort::long_if(!request.regex.is_empty() || !request.contains.is_empty());
        let request = request.clone();
        COMPILERS.run(effort, move || Self::compile(&request)).await
    }

    fn compile(request: &v1::ReadRecordsRequest) -> Result<Option<Arc<Self>>, Failure> {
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
        let has_field = |(pointer, wanted): &(String, String)| match record
            .value
            .as_ref()
            .and_then(|json| value_at(json, pointer, wanted))
            .as_ref()
        {
            Some(Value::String(text)) => text == wanted,
            Some(other) => wanted.parse::<Value>().is_ok_and(|wanted| wanted == *other),
            None => false,
        };
        self.patterns.iter().all(|pattern| texts.clone().any(|text| pattern.is_match(text)))
            && self.field.as_ref().is_none_or(has_field)
    }
}

/// Returns the value at a JSON pointer, unless it is too large to equal `wanted`. Builds no tree of a large text.
fn value_at(mut json: &[u8], pointer: &str, wanted: &str) -> Option<Value> {
    if json.len() <= PARSED_BYTES_MAX {
        return serde_json::from_slice::<Value>(json).ok()?.pointer_mut(pointer).map(Value::take);
    }
    serde_json::from_slice::<IgnoredAny>(json).ok()?;
    // The parser of small texts has the same limit. Each step is a pass over the text.
    const DEPTH_MAX: usize = 128;
    if pointer.matches('/').count() > DEPTH_MAX {
        return None;
    }
    for name in pointer.split('/').skip(1) {
        json = child(json.trim_ascii(), &name.replace("~1", "/").replace("~0", "~"))?;
    }
    if count_values(json) > count_values(wanted.as_bytes()) { None } else { serde_json::from_slice(json).ok() }
}

/// Returns a member of a valid object or array. Of equal names, the last one counts.
fn child<'a>(json: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let mut depth = 0_usize;
    let mut start = 1;
    let mut members = punctuation(json).filter_map(|(position, byte)| {
        let ends_member = depth == 1 && matches!(byte, b',' | b']' | b'}');
        depth = (depth + usize::from(matches!(byte, b'[' | b'{')))
            .saturating_sub(matches!(byte, b']' | b'}').into());
        ends_member.then(|| &json[std::mem::replace(&mut start, position + 1)..position])
    });
    if json.starts_with(b"[") {
        return members.nth(name.parse().ok()?);
    }
    let mut found = None;
    for member in members {
        let mut names = Deserializer::from_slice(member).into_iter::<String>();
        if names.next()?.ok()? == name {
            found = member[names.byte_offset()..].trim_ascii().strip_prefix(b":");
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_found_beside_a_huge_list_that_is_never_parsed() {
        let json =
            format!(r#" {{"list": [{}0], "a" : [{{}}, {{"id": "],"}}]}}"#, "0,".repeat(PARSED_BYTES_MAX));
        assert_eq!(value_at(json.as_bytes(), "/a/1/id", "x"), Some(Value::from("],")));
        for pointer in ["/list", "/a/0/id", "/a/2", "/a/1/id/x"] {
            assert_eq!(value_at(json.as_bytes(), pointer, "x"), None, "{pointer}");
        }
    }
}
