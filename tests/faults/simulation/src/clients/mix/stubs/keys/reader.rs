//! Reads the history or the latest value of a key, and tells the checker what it has got.

use highwater_checker::Violation;
use highwater_client::v1::{ReadRequest, StoredRecord};
use highwater_histories::{KeyRead, KeyRecord, Moment};
use highwater_types::{ErrorCode, Offset};
use tokio::time::sleep;

use super::{Cleanup, Keys, key_bytes};
use crate::clients::mix::stubs::reader::Place;
use crate::clients::mix::{Problem, RETRY_INTERVAL};
use crate::queue_checker::now;

pub(super) struct KeyReader<'a> {
    keys: &'a Keys<'a>,
    key: u64,
    request: ReadRequest,
    position: Offset,
    /// For a restored topic: a moment before its point.
    pub(super) copied_after: Option<Moment>,
}

impl<'a> KeyReader<'a> {
    pub(super) fn new(keys: &'a Keys<'a>, topic: &str, key: u64, only_latest: bool) -> Self {
        let request = ReadRequest {
            topic: topic.to_owned(),
            partition_of_key: Some(key_bytes(key)),
            only_key: true,
            only_latest,
            ..Default::default()
        };
        Self { keys, key, request, position: Offset::ZERO, copied_after: None }
    }

    /// Reads until nothing is held back. Returns the last read.
    pub(super) async fn read_all(&mut self) -> Result<KeyRead, Problem> {
        loop {
            let read = self.read_to_end(0).await?;
            if !read.is_held_back {
                return Ok(read);
            }
            self.keys.stub.calls.note(Problem::unavailable(format!("key {} is held back", self.key)));
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Goes on from where the reader stands. If those records are deleted, it begins anew.
    pub(super) async fn read_to_end(&mut self, wait_ms: u32) -> Result<KeyRead, Problem> {
        let (keys, key, only_latest) = (self.keys, self.key, self.request.only_latest);
        let who = format!(
            "{} of key {key} in {}",
            if only_latest { "latest" } else { "history" },
            self.request.topic
        );
        let (stub, since, mut records) = (keys.stub, now(), Vec::new());
        self.request.wait_ms = wait_ms;
        loop {
            // The small limits end a response within a batch.
            self.request.max_records = *stub.chance.pick(&[1, 5, 0, 0]);
            let loses_records = keys.settings.deletes || keys.settings.cleanup == Cleanup::Tombstones;
            let may_be_overtaken = loses_records && !self.request.cursor.is_empty();
            let refusals: &[_] = if may_be_overtaken { &[ErrorCode::OffsetOutOfRange] } else { &[] };
            let began = keys.history_of(key).now();
            let (page, attempt) = stub.try_call(&who, &self.request, refusals).await?;
            let Some(page) = page else {
                (self.request.cursor, self.position, records) = (String::new(), Offset::ZERO, Vec::new());
                continue;
            };
            let next = page.next_offsets.get(&keys.partition_of(&key_bytes(key)));
            let is_well_formed = page.only_key && (!only_latest || page.records.len() <= 1);
            let Some(&next) = next.filter(|_| is_well_formed) else {
                return Err(Problem(Violation::Corrupted, format!("{who}: read {attempt} got {page:?}")));
            };
            let (places, is_at_end, held_back) = (Place::of_all(&page.records), page.is_at_end, page.held_back);
            let what = format!(
                "{who}: read {attempt} {places:?} to {next}, at the end: {is_at_end}, held back: {held_back}"
            );
            for record in &page.records {
                let problem = || Problem(Violation::Corrupted, format!("{who}: nobody has sent {record:?}"));
                records.push(parse(record).ok_or_else(problem)?);
            }
            self.request.cursor = page.cursor;
            if !is_at_end {
                stub.calls.note(Problem::unavailable(what));
                continue;
            }
            stub.shared.trace.note(what);
            let read = KeyRead {
                key,
                only_latest,
                offsets: std::mem::replace(&mut self.position, Offset(next))..Offset(next),
                records,
                began: self.copied_after.unwrap_or(began),
                is_held_back: held_back > 0,
                is_slow: keys.is_slow(since),
                is_of_copy: self.copied_after.is_some(),
            };
            keys.history_of(key).read(read.clone());
            return Ok(read);
        }
    }
}

/// The header has the number of the write, because a tombstone has no value.
fn parse(record: &StoredRecord) -> Option<KeyRecord> {
    let (key, number) = (record.key.as_ref()?, record.headers.first()?.value.as_ref()?);
    let is_as_sent =
        *key == key_bytes(key.len() as u64) && record.value.as_ref().is_none_or(|value| value == number);
    let write = str::from_utf8(number).ok()?.parse().ok().filter(|_| is_as_sent)?;
    Some(KeyRecord {
        offset: Offset(record.offset),
        key: key.len() as u64,
        write,
        is_tombstone: record.value.is_none(),
    })
}
