//! A page of records, and the limits that decide when it is full.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, OutboundBytes};
use highwater_proto::{EncodedFields, v1};
use highwater_types::{ErrorCode, PartitionIndex, limits};
use prost::Message as _;
use tokio::time::Instant;

use super::{PAGE_RECORDS_DEFAULT, PAGE_RECORDS_MAX, at_most};
use highwater_gateway::MessageLimit;
use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::convert::encoded_records;
use highwater_gateway::convert::record_format::detach;

/// What gRPC's clients accept by default. Under a higher limit, a page takes no record once it has this size.
pub(super) const PAGE_BYTES: usize = limits::GRPC_CLIENT_MESSAGE_BYTES;
/// The tag and the length in front of a record or an error.
const FIELD_BYTES: usize = 5;
/// A full page leaves room for an error.
const ERROR_BYTES: usize = 512;

/// Returns the records, and whether each one matches a search. After the given time, it may judge only the first ones.
pub type Judge =
    Box<dyn Fn(Vec<v1::Record>, Instant) -> BoxFuture<'static, (Vec<v1::Record>, Vec<bool>)> + Send + Sync>;

/// What a page may contain.
pub struct PageOptions {
    /// At least 1.
    pub records_max: u32,
    /// Size of all records. A larger record stops its partition with an error.
    pub bytes_max: usize,
    /// Which leaders are asked.
    pub survey: Survey,
    /// `None` if all records are wanted.
    pub judge: Option<Judge>,
}

/// Which leaders a page asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Survey {
    /// As few as fill the page.
    UntilFull,
    /// All, so that `remaining`, `held_back` and `errors` cover every partition.
    AllLeaders,
}

/// Records, in order within each partition.
#[derive(Default)]
pub struct Page {
    /// The records that match.
    pub records: Vec<v1::StoredRecord>,
    /// Number of records that were examined.
    pub scanned: u64,
    /// Number of readable offsets after this page.
    pub remaining: u64,
    /// Number of further offsets behind open transactions.
    pub held_back: u64,
    /// Whether all readable records have been examined.
    pub is_at_end: bool,
    /// Why partitions could not be read.
    pub errors: Vec<BrokerError>,
    /// Whether a position has moved, if only past offsets without a record.
    pub(crate) has_advanced: bool,
    /// Instead of `records`, if the reader has asked for [`encoded_records`].
    pub(crate) encoded: EncodedFields,
    /// Number of records that the page has taken, in either form.
    pub(crate) count: usize,
    pub(super) bytes: usize,
    /// Only the first record may exceed this size.
    pub(super) bytes_wanted: Option<usize>,
    pub(super) is_full: bool,
    pub(super) _memory: Option<OutboundBytes>,
}

/// The offset of the first record that a page has not examined, and an error if it fits into no page.
type LeftOver = (i64, Option<BrokerError>);

/// What became of a record that was offered to a page.
pub(super) enum Offer {
    Taken,
    /// It fits into a later page.
    NoRoom,
    /// It fits into no page.
    TooLarge(BrokerError),
}

impl Page {
    /// Turns a page without progress into the error of one of its partitions. A lasting error comes first.
    pub(super) fn unless_stuck(self) -> Result<Self, BrokerError> {
        let worst = self.errors.iter().min_by_key(|error| error.code.is_retriable());
        match worst.filter(|_| !self.has_advanced).cloned() {
            Some(error) => Err(error),
            None => Ok(self),
        }
    }

    pub(super) fn offer(&mut self, record: v1::StoredRecord, options: &PageOptions) -> Offer {
        let bytes = record.encoded_len() + FIELD_BYTES;
        if bytes > options.bytes_max {
            return Offer::TooLarge(too_large(record, bytes, options));
        }
        if !self.make_room(bytes, options) {
            return Offer::NoRoom;
        }
        self.records.push(record);
        Offer::Taken
    }

    /// Takes the records of a partition that match, until there is no room, or a search has no time left.
    pub(super) async fn take_records(
        &mut self,
        (topic, partition): (&str, u32),
        records: Vec<v1::Record>,
        options: &PageOptions,
        deadline: Instant,
    ) -> Option<LeftOver> {
        let count = records.len();
        let (records, verdicts) = match &options.judge {
            Some(judge) if count > 0 && !self.is_full => judge(records, deadline).await,
            _ => (records, vec![true; count]),
        };
        let mut verdicts = verdicts.into_iter();
        for mut record in records {
            let offset = record.offset();
            let Some(matches) = verdicts.next().filter(|_| !self.is_full) else { return Some((offset, None)) };
            if matches {
                if options.judge.is_some() {
                    detach(&mut record);
                }
                match self.offer(encoded_records::stored(topic, partition, record), options) {
                    Offer::Taken => {}
                    Offer::NoRoom => return Some((offset, None)),
                    Offer::TooLarge(error) => return Some((offset, Some(error))),
                }
            }
            self.scanned += 1;
        }
        None
    }

    /// Moves records from the front of `encoded` into the page, until it is full or one fits into no page.
    pub(super) fn take_encoded(&mut self, encoded: &mut Bytes, options: &PageOptions) {
        let before = self.bytes;
        for bytes in encoded_records::sizes(encoded) {
            if self.is_full || bytes > options.bytes_max || !self.make_room(bytes, options) {
                break;
            }
        }
        if self.bytes > before {
            self.encoded.0.push(encoded.split_to(self.bytes - before));
        }
    }

    /// Returns how many more bytes the page takes.
    pub(super) fn room(&self, options: &PageOptions) -> usize {
        options.bytes_max.min(self.bytes_wanted.unwrap_or(usize::MAX)).saturating_sub(self.bytes)
    }

    /// Counts a record of at most `bytes_max`, if it fits.
    fn make_room(&mut self, bytes: usize, options: &PageOptions) -> bool {
        if self.bytes > 0 && bytes > self.room(options) {
            self.is_full = true;
            return false;
        }
        (self.count, self.bytes) = (self.count + 1, self.bytes + bytes);
        self.is_full = self.count >= options.records_max as usize || self.bytes >= PAGE_BYTES;
        true
    }
}

/// Returns the error for a record that takes `bytes`, and therefore fits into no page.
pub(super) fn too_large(record: v1::StoredRecord, bytes: usize, options: &PageOptions) -> BrokerError {
    let v1::StoredRecord { topic, partition, offset, .. } = record;
    let message = format!(
        "the record at offset {offset} in partition {partition} of '{topic}' has {bytes} bytes, but a response has \
         room for {}: raise max_message_bytes, and the client's limit for received messages",
        options.bytes_max
    );
    let error = BrokerError::new(ErrorCode::MessageTooLarge, message);
    error.with_topic(topic).with_partition(PartitionIndex(partition))
}

/// The size of the largest response with a page that a client accepts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PageLimit(usize);

impl PageLimit {
    /// Every client of a page knows the field, so one that leaves it out has gRPC's default.
    pub(crate) fn of(max_message_bytes: u32) -> Self {
        Self(MessageLimit::of(max_message_bytes).safe_bytes().min(limits::GRPC_MESSAGE_BYTES_MAX))
    }

    /// `other_bytes` is the most that the response takes without records and errors.
    pub(crate) fn page_options(self, max_records: u32, other_bytes: usize) -> Result<PageOptions, BrokerError> {
        let records_max = match max_records {
            0 => PAGE_RECORDS_DEFAULT,
            given => at_most("max_records", given, PAGE_RECORDS_MAX)?,
        };
        let needed = other_bytes + ERROR_BYTES;
        let Some(bytes_max) = self.0.checked_sub(needed) else {
            let message = format!("'max_message_bytes' is {}, but must be above {needed}", self.0);
            return Err(BrokerError::invalid_request(message));
        };
        Ok(PageOptions { records_max, bytes_max, survey: Survey::UntilFull, judge: None })
    }

    /// Lasting errors come first. `response_bytes` measures the rest of the response.
    pub(crate) fn errors_that_fit(
        self,
        errors: Vec<BrokerError>,
        response_bytes: impl FnOnce() -> usize,
    ) -> Vec<v1::ErrorDetail> {
        if errors.is_empty() {
            return Vec::new();
        }
        let (transient, lasting): (Vec<_>, Vec<_>) = errors.into_iter().partition(|it| it.code.is_retriable());
        let mut bytes = response_bytes();
        let fits = |error: &v1::ErrorDetail| {
            bytes += error.encoded_len() + FIELD_BYTES;
            bytes <= self.0
        };
        lasting.into_iter().chain(transient).map(detail).take_while(fits).collect()
    }
}
