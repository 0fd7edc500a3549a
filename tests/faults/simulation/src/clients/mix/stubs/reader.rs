//! Reads a topic with a cursor, and keeps the records for the checks.

use std::collections::BTreeSet;
use std::fmt;

use highwater_checker::{ReadBatch, Reader, RecordId, Violation};
use highwater_client::v1::{ReadRequest, ReadResponse, StoredRecord, WriteResponse};
use highwater_types::{Offset, PartitionIndex};
use tokio::time::sleep;

use super::stub::Stub;
use crate::clients::mix::{Problem, RETRY_INTERVAL};
use crate::partition::TopicPartition;

/// A reader that has started at the beginning of all partitions.
pub(super) struct Cursor {
    reader: Reader,
    request: ReadRequest,
    pub(super) records: Vec<StoredRecord>,
}

/// Where a record is in its topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) partition: u32,
    pub(super) offset: i64,
}

impl Cursor {
    pub(super) fn new(name: &'static str, number: u32, topic: &str) -> Self {
        let request = ReadRequest { topic: topic.to_owned(), ..Default::default() };
        Self { reader: Reader { name, number }, request, records: Vec::new() }
    }

    pub(super) async fn read(&mut self, stub: &Stub<'_>, wait_ms: u32) -> Result<ReadResponse, Problem> {
        // The small limits end a response within a batch.
        (self.request.max_records, self.request.wait_ms) = (*stub.chance.pick(&[1, 3, 0, 0]), wait_ms);
        let who = self.reader.to_string();
        let (response, attempt) = stub.call(&who, &self.request).await?;
        let (places, errors) = (Place::of_all(&response.records), &response.errors);
        stub.shared.trace.note(format_args!("{who}: read {attempt} {places:?}, errors {errors:?}"));
        self.request.cursor.clone_from(&response.cursor);
        self.records.extend_from_slice(&response.records);
        Ok(response)
    }

    /// Reads to the end, which must be past all `written` records. Returns the last response.
    pub(super) async fn read_to_end(
        &mut self,
        stub: &Stub<'_>,
        written: &[Place],
    ) -> Result<ReadResponse, Problem> {
        loop {
            let response = self.read(stub, 0).await?;
            let ReadResponse { next_offsets, errors, is_at_end, .. } = &response;
            let unread = written
                .iter()
                .find(|place| next_offsets.get(&place.partition).is_none_or(|next| *next <= place.offset));
            if *is_at_end && errors.is_empty() && unread.is_none() {
                return Ok(response);
            }
            if response.records.is_empty() {
                let (who, topic) = (self.reader, &self.request.topic);
                let what =
                    format!("{who} is not at the end of {topic}: it lacks {unread:?}, errors {errors:?}");
                stub.calls.note(Problem::unavailable(what));
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Reads the rest, and has the history check all. That must wait until the writers are done, because only a
    /// response tells to which partition a record was sent.
    pub(super) async fn check(mut self, stub: &Stub<'_>, written: &[Place]) -> Result<(), Problem> {
        self.read_to_end(stub, written).await?;
        let (mut history, topic) = (stub.shared.history.lock(), &self.request.topic);
        for record in &self.records {
            let offset = Offset(record.offset);
            let records = vec![(offset, Some(id_of(record)?))];
            // Read reports no high watermark.
            let batch = ReadBatch { records, next_offset: offset.next(), high_watermark: offset.next() };
            history.read(self.reader, &Place::of(record).partition_in(topic), &batch);
        }
        for partition in written.iter().map(|place| place.partition_in(topic)).collect::<BTreeSet<_>>() {
            history.check_complete_read(self.reader, &partition);
        }
        Ok(())
    }
}

pub(super) fn id_of(record: &StoredRecord) -> Result<RecordId, Problem> {
    let id = record.value.as_deref().and_then(RecordId::parse);
    id.ok_or_else(|| Problem(Violation::Corrupted, format!("nobody has sent {record:?}")))
}

impl Place {
    pub(super) fn of(record: &StoredRecord) -> Self {
        Self { partition: record.partition, offset: record.offset }
    }

    pub(super) fn of_all(records: &[StoredRecord]) -> Vec<Self> {
        records.iter().map(Self::of).collect()
    }

    pub(super) fn of_written(response: &WriteResponse) -> Vec<Self> {
        let pairs = response.partitions.iter().zip(&response.offsets);
        pairs.map(|(&partition, &offset)| Self { partition, offset }).collect()
    }

    pub(super) fn partition_in(self, topic: &str) -> TopicPartition {
        TopicPartition { topic: topic.to_owned(), partition: PartitionIndex(self.partition) }
    }
}

impl fmt::Debug for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.partition, self.offset)
    }
}
