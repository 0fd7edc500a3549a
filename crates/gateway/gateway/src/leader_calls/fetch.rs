//! Reads partitions that have the same leader, and decides where their records are converted: always at that leader.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_broker::{
    BatchCache, Broker, BrokerError, Fetch, FetchOutcome, FetchPartition, Isolation, LeaderHint, PartitionRef,
};
use highwater_proto::internal::v1::{FetchPageRequest, FetchPageResponse};
use highwater_proto::v1;
use highwater_proto::v1::fetch_result::Result as Outcome;
use highwater_types::{Offset, TopicId, limits};

use super::{Effect, LeaderCalls, Place, whole_ms};
use crate::convert::broker_error::from_detail;
use crate::convert::encoded_records::{self, Encoder};
use crate::convert::record_format::{self, FetchedRecords, RecordFormat};
use crate::convert::{bytes_or, id_text};
use crate::forward::{Within, missing_result};

/// Time for another node to read the records, on top of the wait in the request. It might have to read them from disk.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Which field of [`FetchedRecords`] gets the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchFormat {
    /// `batches`.
    Batches,
    /// `records`.
    Records,
    /// `encoded`.
    Page,
}

/// A fetch from one partition.
#[derive(Debug, Clone, Copy)]
pub struct PartitionFetch {
    /// The first offset to read (inclusive).
    pub offset: Offset,
    /// For the first record.
    pub wait: Duration,
    /// Only a first record may be larger.
    pub bytes_max: usize,
    /// Of the result.
    pub format: FetchFormat,
}

impl PartitionFetch {
    /// Returns a fetch of single records that does not wait.
    pub fn records(offset: Offset, bytes_max: u32) -> Self {
        Self { offset, wait: Duration::ZERO, bytes_max: bytes_max as usize, format: FetchFormat::Records }
    }
}

/// What this node has read from one partition.
pub(crate) struct LocalFetch {
    pub(crate) topic_id: Option<TopicId>,
    pub(crate) result: Result<FetchedRecords, BrokerError>,
}

/// One outcome for each partition, in order.
type Outcomes = Vec<Result<FetchedRecords, BrokerError>>;

impl<'a> LeaderCalls<'a> {
    /// Reads one partition, also through an election. Cancel-safe.
    pub async fn fetch(
        self,
        partition: &PartitionRef,
        fetch: PartitionFetch,
    ) -> Result<FetchedRecords, BrokerError> {
        let attempt =
            |leader: Option<LeaderHint>| async move { self.fetch_one(leader.as_ref(), partition, fetch).await };
        self.call(Place::Partition(&partition.topic.name, partition.index.0), Effect::Read, attempt).await
    }

    /// Like [`LeaderCalls::fetch_from`], for one partition at the node that leads it now.
    pub async fn fetch_once(
        self,
        partition: &PartitionRef,
        fetch: PartitionFetch,
    ) -> Result<FetchedRecords, BrokerError> {
        let leader = self.partition_leader(&partition.topic.name, partition.index.0);
        self.fetch_one(leader.as_ref(), partition, fetch).await
    }

    /// Like [`LeaderCalls::fetch_from`], for one partition.
    pub async fn fetch_one(
        self,
        leader: Option<&LeaderHint>,
        partition: &PartitionRef,
        PartitionFetch { offset, wait, bytes_max, format }: PartitionFetch,
    ) -> Result<FetchedRecords, BrokerError> {
        let wanted = vec![(partition.clone(), offset)];
        self.fetch_from(leader, wanted, wait, bytes_max, format).await?.pop().ok_or_else(missing_result)?
    }

    /// Makes one attempt to read partitions from these offsets on, as long as `leader` leads the first. Cancel-safe.
    ///
    /// # Panics
    /// Panics without a partition.
    pub fn fetch_from<'call>(
        self,
        leader: Option<&'call LeaderHint>,
        wanted: Vec<(PartitionRef, Offset)>,
        wait: Duration,
        bytes_max: usize,
        format: FetchFormat,
    ) -> BoxFuture<'call, Result<Outcomes, BrokerError>>
    where
        'a: 'call,
    {
        let max_bytes = bytes_max.clamp(1, limits::FETCH_BYTES_MAX);
        let max_wait = wait.min(Duration::from_millis(limits::FETCH_WAIT_MS_MAX));
        let partitions = wanted.into_iter().map(|(PartitionRef { topic, index }, offset)| FetchPartition {
            topic,
            partition: index,
            offset,
            max_bytes,
            leader_epoch: None,
        });
        let fetch = Fetch {
            isolation: Isolation::Filtered,
            partitions: partitions.collect(),
            min_bytes: 1,
            max_wait,
            max_bytes,
        };
        Box::pin(async move {
            let Some(node) = leader else {
                return Ok(fetch_here(self.broker, fetch, format, self.reads_followers)
                    .await?
                    .into_iter()
                    .map(|read| read.result)
                    .collect());
            };
            let first = &fetch.partitions[0];
            let place = Place::Partition(&first.topic.name, first.partition.0);
            self.while_leading(place, leader, Effect::Read, self.fetch_there(node, &fetch, format)).await
        })
    }

    /// Tells a leader that a member will wait for its records at a follower. Without that, they arrive up to 2 s later.
    pub async fn announce_follower_reader(
        self,
        leader: &LeaderHint,
        partitions: Vec<v1::FetchPartition>,
    ) -> Result<(), BrokerError> {
        let fetch = Some(v1::FetchRequest { partitions, ..Default::default() });
        let request = FetchPageRequest { fetch, announces_follower_reader: true };
        self.forwarding.read(leader, request, Within::work(READ_TIMEOUT)).await.map(drop)
    }

    async fn fetch_there(
        self,
        leader: &LeaderHint,
        fetch: &Fetch,
        format: FetchFormat,
    ) -> Result<Outcomes, BrokerError> {
        let as_page = format == FetchFormat::Page && self.broker.cluster().all_nodes_fetch_pages();
        let (response, _) = self.forward_fetch(leader, request(fetch, format), as_page).await?;
        let mut pages = response.records.into_iter();
        let outcomes = response.results.into_iter().map(|result| {
            let page = pages.next();
            let mut fetched = match result.result.ok_or_else(missing_result)? {
                Outcome::Data(data) => FetchedRecords::from(data),
                Outcome::Error(error) => return Err(from_detail(error)),
            };
            if format == FetchFormat::Page {
                let records = std::mem::take(&mut fetched.records);
                fetched.encoded =
                    page.unwrap_or_else(|| encoded_records::encode(&result.topic, result.partition, records));
                fetched.size_bytes = fetched.encoded.len();
            }
            Ok(fetched)
        });
        Ok(outcomes.collect())
    }

    /// Sends `FetchPage` or `Fetch` to another node. Returns a result for each partition, and the size of the records.
    ///
    /// The other node may wait for records, so no memory is reserved during the call. Records that arrive when the
    /// outbound budget has no room are dropped, and fetched again.
    pub(crate) async fn forward_fetch(
        self,
        leader: &LeaderHint,
        mut request: v1::FetchRequest,
        as_page: bool,
    ) -> Result<(FetchPageResponse, usize), BrokerError> {
        let (budget, max) = (self.broker.partitions().outbound(), limits::FORWARDED_FETCH_BYTES_MAX);
        loop {
            let share = budget.admit(bytes_or(request.max_bytes, max).min(max)).await.bytes();
            request.max_bytes = u32::try_from(share).unwrap_or(u32::MAX);
            let wait = Duration::from_millis(u64::from(request.max_wait_ms).min(limits::FETCH_WAIT_MS_MAX));
            let within = Within { work: READ_TIMEOUT, wait };
            let response = if as_page {
                self.forwarding
                    .read(
                        leader,
                        FetchPageRequest { fetch: Some(request.clone()), announces_follower_reader: false },
                        within,
                    )
                    .await?
            } else {
                let results = self.forwarding.read(leader, request.clone(), within).await?.results;
                FetchPageResponse { results, records: Vec::new() }
            };
            if response.results.len() != request.partitions.len() {
                return Err(missing_result());
            }
            let in_results: usize = response.results.iter().map(record_format::result_size_bytes).sum();
            let bytes = in_results + response.records.iter().map(Bytes::len).sum::<usize>();
            if bytes == 0 || budget.has_room() {
                return Ok((response, bytes));
            }
            request.max_wait_ms = 0;
        }
    }
}

impl FetchFormat {
    /// A page has the limits of single records.
    fn in_api(self) -> RecordFormat {
        if self == Self::Batches { RecordFormat::Batches } else { RecordFormat::Records }
    }
}

fn request(fetch: &Fetch, format: FetchFormat) -> v1::FetchRequest {
    let partitions = fetch.partitions.iter().map(|asked| v1::FetchPartition {
        topic: asked.topic.name.clone(),
        topic_id: id_text(asked.topic.id),
        partition: asked.partition.0,
        offset: asked.offset.0,
        max_bytes: 0,
    });
    let format =
        if format == FetchFormat::Batches { v1::RecordFormat::Batches } else { v1::RecordFormat::Records };
    v1::FetchRequest {
        partitions: partitions.collect(),
        max_wait_ms: whole_ms(fetch.max_wait),
        max_bytes: fetch.max_bytes.try_into().unwrap_or(u32::MAX),
        format: format.into(),
        // The caller applies its client's limit. A leader would measure its own response, and refuse what fits there.
        max_message_bytes: 0,
        min_bytes: 1,
    }
}

/// Reads partitions that this node leads, or with `reads_followers` also those that it follows.
pub(crate) async fn fetch_here(
    broker: &Broker,
    mut fetch: Fetch,
    format: FetchFormat,
    reads_followers: bool,
) -> Result<Vec<LocalFetch>, BrokerError> {
    let api_format = format.in_api();
    let max_bytes = api_format.limit(fetch.max_bytes);
    // Records grow when they are encoded. A batch that is cut for that reason is verified and copied once more.
    fetch.max_bytes = if format == FetchFormat::Page { max_bytes - max_bytes / 8 } else { max_bytes };
    let asked = fetch.partitions.clone();
    let near = reads_followers.then(|| broker.cluster().node());
    let outcomes = broker.partitions().fetch_near(fetch, near.as_slice()).await?;
    let (mut stored_bytes, mut converts) = (0, false);
    for fetched in outcomes.iter().filter_map(|outcome| outcome.result.as_ref().ok()) {
        stored_bytes += fetched.size_bytes();
        converts |= api_format.converts(fetched);
    }
    let cache = broker.partitions().batch_cache().clone();
    let convert = move |max_bytes| convert_all(&cache, format, &asked, outcomes, max_bytes);
    if !converts {
        return Ok(convert(max_bytes));
    }
    Ok(api_format.convert_within(broker.partitions().outbound(), stored_bytes, max_bytes, convert).await)
}

fn convert_all(
    cache: &BatchCache,
    format: FetchFormat,
    asked: &[FetchPartition],
    outcomes: Vec<FetchOutcome>,
    mut bytes_left: usize,
) -> Vec<LocalFetch> {
    let mut has_records = false;
    let convert = |(asked, outcome): (&FetchPartition, FetchOutcome)| {
        let result = outcome.result.and_then(|mut fetched| {
            // Each further partition would otherwise decompress a whole batch for one record.
            if bytes_left == 0 && format.in_api().converts(&fetched) {
                fetched.batches.clear();
                fetched.next_offset = asked.offset;
            }
            let converted = if format == FetchFormat::Page {
                // Small records grow, because each gets its whole offset, its time and the name of its topic.
                let encoder = Encoder::new(
                    &asked.topic.name,
                    asked.partition.0,
                    bytes_left.min(fetched.size_bytes() * 2),
                );
                record_format::decode(cache, fetched, asked.offset, bytes_left, encoder)?
            } else {
                format.in_api().render(cache, fetched, asked.offset, bytes_left)?
            };
            // Only the first record of a fetch may exceed the limit.
            let is_withheld =
                format != FetchFormat::Batches && has_records && converted.size_bytes > bytes_left;
            has_records |= converted.size_bytes > 0;
            bytes_left = bytes_left.saturating_sub(converted.size_bytes);
            if is_withheld {
                let next_offset = asked.offset;
                return Ok(FetchedRecords {
                    records: Vec::new(),
                    encoded: Bytes::new(),
                    size_bytes: 0,
                    next_offset,
                    ..converted
                });
            }
            Ok(converted)
        });
        let result =
            result.map_err(|error| error.with_topic(&asked.topic.name).with_partition(asked.partition));
        LocalFetch { topic_id: outcome.topic_id, result }
    };
    asked.iter().zip(outcomes).map(convert).collect()
}
