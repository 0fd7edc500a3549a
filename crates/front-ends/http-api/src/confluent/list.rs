//! Sends a list of any length as one JSON array, with one page of the service in memory at a time.
//!
//! If a later page fails, the connection breaks off, so that a client cannot take a part for the whole.

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use highwater_proto::v1;
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use serde::Serialize;
use tonic::Status;
use tonic::body::Body;

use super::call::Call;
use super::{MEDIA_TYPE, Outcome, shapes};
use crate::caller::Caller;
use crate::response;

/// Keeps the conversion of a page short enough for an async worker.
const PAGE_ITEMS_MAX: usize = 5000;

/// The part of a list that a client still wants.
pub(super) struct Window {
    pub(super) offset: usize,
    pub(super) limit: usize,
}

/// A request for a list, which moves on with each page.
pub(super) trait Pages: Send + 'static {
    type Item: Message;

    fn next(
        &mut self,
        caller: &Caller,
        limit: u32,
    ) -> impl Future<Output = Result<Page<Self::Item>, Status>> + Send;
}

pub(super) struct Page<T> {
    items: Vec<T>,
    has_more: bool,
}

/// `show` converts an item, or leaves it out.
pub(super) async fn answer<P: Pages, T: Serialize + Send + 'static>(
    call: Call,
    pages: P,
    show: impl FnMut(P::Item) -> Option<T> + Send + 'static,
) -> Outcome {
    let window = call.query.window()?;
    let mut listing = Listing { caller: call.caller, pages, show, window, progress: Progress::NotBegun };
    let first = listing.next_part().await?;
    if listing.progress == Progress::Complete {
        return Ok(response::with_json(first));
    }
    let later = stream::try_unfold(listing, |mut listing| async move {
        if listing.progress == Progress::Complete {
            return Ok::<_, Status>(None);
        }
        Ok(Some((Frame::data(listing.next_part().await?), listing)))
    });
    let parts = stream::iter([Ok(Frame::data(first))]).chain(later);
    Ok(response::with_body(MEDIA_TYPE, Body::new(StreamBody::new(parts))))
}

struct Listing<P, F> {
    caller: Caller,
    pages: P,
    show: F,
    window: Window,
    progress: Progress,
}

#[derive(PartialEq, Eq)]
enum Progress {
    NotBegun,
    AfterItem,
    Complete,
}

impl<P: Pages, T: Serialize + Send + 'static, F: FnMut(P::Item) -> Option<T>> Listing<P, F> {
    /// Returns text with at least one item, or with the end of the array.
    async fn next_part(&mut self) -> Result<Bytes, Status> {
        loop {
            // Waits for room, but holds none while the registry may be waiting for its leader.
            drop(self.caller.api.budgets.outbound.admit(1).await);
            let wanted = self.window.offset.saturating_add(self.window.limit).min(PAGE_ITEMS_MAX);
            let Page { items, has_more } = self.pages.next(&self.caller, wanted as u32).await?;
            let bytes = items.iter().map(Message::encoded_len).sum();
            let items = self.window.take(items.into_iter().filter_map(&mut self.show).collect());
            let is_last = !has_more || self.window.limit == 0;
            if items.is_empty() && !is_last {
                continue;
            }
            let start = match self.progress {
                Progress::NotBegun => "[",
                _ if items.is_empty() => "",
                _ => ",",
            };
            self.progress = if is_last { Progress::Complete } else { Progress::AfterItem };
            let to_text = move || {
                let mut array = shapes::to_json(&items);
                array.replace_range(..1, start);
                if !is_last {
                    array.pop();
                }
                array
            };
            return Ok(response::print(&self.caller, bytes, to_text).await);
        }
    }
}

impl Window {
    /// Returns those of the next items that are in the window, and moves it past them.
    pub(super) fn take<T>(&mut self, mut items: Vec<T>) -> Vec<T> {
        self.offset -= items.drain(..self.offset.min(items.len())).count();
        items.truncate(self.limit);
        self.limit -= items.len();
        items
    }
}

impl Pages for v1::ListSubjectsRequest {
    type Item = v1::SubjectSummary;

    async fn next(&mut self, caller: &Caller, limit: u32) -> Result<Page<Self::Item>, Status> {
        let page = caller.schemas().list_subjects(Self { limit, ..self.clone() }).await?.into_inner();
        if let Some(last) = page.subjects.last() {
            self.after_subject.clone_from(&last.name);
        }
        Ok(Page { items: page.subjects, has_more: page.has_more })
    }
}

impl Pages for v1::ListSchemaVersionsRequest {
    type Item = v1::SchemaVersion;

    async fn next(&mut self, caller: &Caller, limit: u32) -> Result<Page<Self::Item>, Status> {
        let page = caller.schemas().list_schema_versions(Self { limit, ..self.clone() }).await?.into_inner();
        if let Some(last) = page.versions.last() {
            self.after_subject.clone_from(&last.subject);
            self.after_version = last.version;
        }
        Ok(Page { items: page.versions, has_more: page.has_more })
    }
}
