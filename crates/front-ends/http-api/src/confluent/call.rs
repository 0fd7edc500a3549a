//! One request to Confluent's API: the variables of its path, and its body within the node's memory budgets.

use bytes::Bytes;
use highwater_gateway::BytesPermit;
use highwater_gateway::compute::Effort;
use highwater_types::ErrorCode;
use http::HeaderMap;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::body::Body;

use super::query::Query;
use super::refusal::{Code, Refusal};
use super::shapes::{self, LATEST};
use super::{Outcome, names};
use crate::binding::{decode, json_text, parse_with};
use crate::caller::Caller;
use crate::failure::Failure;
use crate::schema::{PARSERS, SMALL_BYTES_MAX};
use crate::{request_body, response};

/// The shortest reference has 24 bytes in JSON. It takes 64 when parsed, and 56 in the request to the service.
const MEMORY_PER_BYTE: usize = 6;
/// Earlier versions of that client name only their HTTP library.
const JAVASCRIPT_HEADERS: [(&str, &str); 2] =
    [("confluent-client-version", "javascript/"), ("user-agent", "axios/")];

pub(super) struct Call {
    pub(super) caller: Caller,
    pub(super) query: Query,
    /// Confluent's serializer for JavaScript sends the same descriptor as Python's, but writes other indexes.
    pub(super) is_from_javascript: bool,
    /// The segments of the route's path, each with its value in the request.
    segments: Vec<(&'static str, String)>,
    body: Bytes,
    memory: Option<BytesPermit>,
}

impl Call {
    pub(super) async fn receive(
        caller: Caller,
        template: &'static str,
        path: &str,
        query: Query,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<Self, Failure> {
        let values = path.split('/').map(decode).collect::<Result<Vec<_>, _>>()?;
        let budgets = &caller.api.budgets;
        // The reservation for receiving ends here, because the service reserves its own memory from the same budget.
        let (body, _received) = request_body::receive(body, budgets).await?;
        let memory = match body.len() {
            ..=SMALL_BYTES_MAX => None,
            bytes => Some(request_body::reserve(&budgets.http_parsed, bytes * MEMORY_PER_BYTE).await?),
        };
        let is_from_javascript = JAVASCRIPT_HEADERS.iter().any(|(name, start)| {
            headers.get(*name).is_some_and(|value| value.as_bytes().starts_with(start.as_bytes()))
        });
        Ok(Self {
            caller,
            query,
            is_from_javascript,
            segments: template.split('/').zip(values).collect(),
            body,
            memory,
        })
    }

    pub(super) async fn take_body<T: DeserializeOwned + Send + 'static>(&mut self) -> Result<T, Failure> {
        let (body, memory) = (std::mem::take(&mut self.body), self.memory.take());
        let effort = Effort::long_if(body.len() > SMALL_BYTES_MAX);
        let parse = move || {
            (
                json_text(&body)
                    .and_then(|json| parse_with(std::marker::PhantomData::<T>, json.as_bytes(), "")),
                memory,
            )
        };
        let (parsed, memory) = PARSERS.run(effort, parse).await;
        self.memory = memory;
        parsed
    }

    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.segments.iter().find(|(own, _)| *own == name).map(|(_, value)| value.as_str())
    }

    /// Returns an empty name for the whole registry.
    pub(super) fn subject_or_registry(&self) -> Result<String, Failure> {
        names::subject(self.variable("{subject}").unwrap_or_default())
    }

    pub(super) fn subject(&self) -> Result<String, Failure> {
        let subject = self.subject_or_registry()?;
        if subject.is_empty() {
            return Err(Failure::new(
                ErrorCode::InvalidSubject,
                "the path has only a context: add the subject",
            ));
        }
        Ok(subject)
    }

    /// Returns `None` if the route has no version.
    pub(super) fn version(&self) -> Result<Option<u32>, Refusal> {
        let Some(text) = self.variable("{version}") else { return Ok(None) };
        match text.parse::<i32>() {
            Ok(number @ 1..) => Ok(Some(number.unsigned_abs())),
            _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(Some(LATEST)),
            _ => {
                let message = format!("a version is 'latest' or a number from 1 to {}, not '{text}'", i32::MAX);
                Err(Refusal::new(Code::InvalidVersion, message))
            }
        }
    }

    /// `bytes` is the size of the service's response from which the answer was made.
    pub(super) async fn answer(&self, bytes: usize, answer: impl Serialize + Send + 'static) -> Outcome {
        Ok(response::with_json(response::print(&self.caller, bytes, move || shapes::to_json(&answer)).await))
    }

    pub(super) async fn answer_text(&self, text: String) -> Outcome {
        Ok(response::with_json(response::print(&self.caller, text.len(), move || text).await))
    }
}
