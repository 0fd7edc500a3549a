//! Reads a topic backward, the newest record first. A log can only be read forward, so this fetches one [`Window`] after
//! the other from the partitions that [`Merge`] asks for.
//!
//! Memory depends only on the size of a page, and the cursor holds all progress. A page can therefore end after any
//! round of fetches, however many partitions, gaps or records without a match there are.

mod merge;
mod window;

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::{BoxFuture, join_all};
use highwater_access::Transfer;
use highwater_broker::{BrokerError, OutboundBytes, StartAt};
use highwater_types::{ErrorCode, Gather as _, Offset, TimestampMs};
use prost::Message as _;
use tokio::time::Instant;

use self::merge::{Merge, Place};
use self::window::Window;
use super::cursor::{BackwardCursor, from_steps, to_steps};
use super::lost_records::{Reliance, epoch_or_0};
use super::page_reader::SEARCH_TIME;
use super::topic_reader::{check_size, find_again};
use super::{Page, PageOptions, Topic, TopicReader};
use crate::ReadSession;
use crate::start_offset::place;
use highwater_gateway::convert::record_format::FetchedRecords;
use highwater_gateway::forward::missing_result;
use highwater_gateway::leader_calls::PartitionFetch;
use highwater_gateway::to;

/// Hides the time of a round trip to a leader. Each of the fetches can take a megabyte.
const FETCHES_AT_ONCE: usize = 8;

/// Reads a topic backward, page by page, with the rights and the quota of a session.
pub struct NewestFirstReader {
    session: ReadSession,
    topic: Topic,
    places: Vec<Place>,
    leader_epochs: Epochs,
    /// The reader never returns to what was held back, so each later page must report it too.
    held_back: u64,
}

/// By partition, the epoch in which its place was last valid.
type Epochs = BTreeMap<u32, u32>;

/// The outcome of one fetch.
struct Fetched {
    lane: usize,
    offsets: Range<Offset>,
    data: Result<FetchedRecords, BrokerError>,
    memory: OutboundBytes,
}

impl NewestFirstReader {
    /// Reads the records before the position of a forward reader.
    pub fn before(session: &ReadSession, forward: &TopicReader) -> Self {
        let place =
            |partition, offset| Place { time_max: TimestampMs(i64::MAX), end: Offset(offset), partition };
        let places = forward.positions().iter().map(|at| place(at.partition, at.offset));
        let leader_epochs = forward.positions().iter().map(|at| (at.partition, at.leader_epoch)).gather();
        Self::new(session, forward.topic().clone(), places.collect(), leader_epochs)
    }

    /// Continues at the [`NewestFirstReader::cursor`] of an earlier reader, from any node.
    pub fn resume<'a>(
        session: &'a ReadSession,
        name: &'a str,
        cursor: &'a str,
    ) -> BoxFuture<'a, Result<Self, BrokerError>> {
        Box::pin(async move {
            let BackwardCursor {
                topic_id,
                partitions,
                ends,
                time_steps_ms,
                held_back,
                restored_at_ms,
                epoch_steps,
                ..
            } = BackwardCursor::parse(cursor)?;
            check_size(partitions.len())?;
            let topic = Topic { name: name.to_owned(), id: topic_id };
            find_again(session, &topic, partitions.iter().copied().max().unwrap_or(0)).await?;
            let epochs = from_steps(epoch_steps).map(|epoch| u32::try_from(epoch).unwrap_or(0));
            let leader_epochs = partitions.iter().copied().zip(epochs).gather();
            let mut places = Vec::new();
            for ((partition, end), time_ms) in partitions.into_iter().zip(ends).zip(from_steps(time_steps_ms)) {
                places.push(Place { time_max: TimestampMs(time_ms), end: Offset(end), partition });
            }
            let reader = Self { held_back, ..Self::new(session, topic, places, leader_epochs) };
            let reliances = reader.places.iter().map(|place| reader.reliance(place)).collect();
            session.check_restore(&reader.topic, restored_at_ms, reliances).await?;
            Ok(reader)
        })
    }

    fn new(session: &ReadSession, topic: Topic, mut places: Vec<Place>, leader_epochs: Epochs) -> Self {
        // A client can name a partition twice.
        places.sort_by_key(|place| place.partition);
        places.dedup_by_key(|place| place.partition);
        Self { session: session.clone(), topic, places, leader_epochs, held_back: 0 }
    }

    /// Returns the next older records. The error of a partition fails the call only if there is no progress in another
    /// one, or if its log has lost records that are still to be read. Cancel-safe.
    pub fn next_page<'a>(&'a mut self, options: &'a PageOptions) -> BoxFuture<'a, Result<Page, BrokerError>> {
        Box::pin(async move {
            let mut page = Page::default();
            let mut merge = Merge::new(&self.places, options.records_max as usize);
            let leader_epochs = self.find_bounds(&mut merge, &mut page).await?;
            self.fill(&mut merge, options, &mut page).await;
            // The client might have lost access while the page was waiting for its quota.
            self.session.rights().require(to::Consume, &self.topic.name)?;
            self.places = merge.finish(&self.topic.name, &mut page);
            self.leader_epochs.extend(leader_epochs);
            // The order keeps the steps between the times in the cursor small.
            self.places.sort();
            self.held_back = self.held_back.max(page.held_back);
            page.held_back = self.held_back;
            page.unless_stuck()
        })
    }

    /// Returns the position after the latest page.
    pub fn cursor(&self) -> String {
        let cursor = BackwardCursor {
            topic_id: self.topic.id.clone(),
            partitions: self.places.iter().map(|place| place.partition).collect(),
            ends: self.places.iter().map(|place| place.end.0).collect(),
            time_steps_ms: to_steps(self.places.iter().map(|place| place.time_max.0)),
            is_backward: true,
            held_back: self.held_back,
            restored_at_ms: Some(self.session.restored_at_ms(&self.topic)),
            epoch_steps: to_steps(self.places.iter().map(|place| i64::from(self.reliance(place).leader_epoch))),
        };
        cursor.to_text()
    }

    fn reliance(&self, place: &Place) -> Reliance {
        let leader_epoch = self.leader_epochs.get(&place.partition).copied().unwrap_or(0);
        Reliance { partition: place.partition, offset: place.end.0, leader_epoch }
    }

    /// Asks the leaders where the logs begin and end, because retention goes on between the pages. Returns their epochs.
    async fn find_bounds(&self, merge: &mut Merge, page: &mut Page) -> Result<Epochs, BrokerError> {
        let partitions: Vec<u32> = self.places.iter().map(|place| place.partition).collect();
        let all = self.session.look_up_bounds(&self.topic, &partitions, StartAt::Earliest).await;
        let (mut logs, mut in_doubt) = (Vec::new(), Vec::new());
        for (lane, bounds) in all.into_iter().enumerate() {
            let found = bounds.and_then(|bounds| {
                let first = place(None, StartAt::Earliest, &bounds)?;
                Ok((first, bounds[1].ends.ok_or_else(missing_result)?, bounds[1].leader_epoch))
            });
            let at = self.reliance(&self.places[lane]);
            if at.is_in_doubt(found.as_ref().map(|(_, _, epoch)| *epoch)) {
                in_doubt.push(at);
            }
            logs.push(found);
        }
        let mut unchecked = self.session.check_logs(&self.topic, in_doubt).await?;
        let mut leader_epochs = Epochs::new();
        for (lane, found) in logs.into_iter().enumerate() {
            match unchecked.remove(&partitions[lane]).map_or(found, Err) {
                Ok((first, ends, epoch)) => {
                    merge.limit(lane, first.offset..ends.readable_records_end());
                    page.held_back = page.held_back.saturating_add(ends.held_back());
                    leader_epochs.insert(partitions[lane], epoch_or_0(epoch));
                }
                Err(error) => {
                    merge.leave_out(lane);
                    page.errors.push(error);
                }
            }
        }
        Ok(leader_epochs)
    }

    async fn fill(&self, merge: &mut Merge, options: &PageOptions, page: &mut Page) {
        let deadline = Instant::now() + SEARCH_TIME;
        let mut meter = self.session.meter(Transfer::Consume);
        let budget = self.session.outbound();
        let earlier_errors = page.errors.len();
        let mut windows = vec![Window::first(options, self.places.len()); self.places.len()];
        loop {
            let lanes = merge.lanes_to_read(FETCHES_AT_ONCE);
            let Some(&newest) = lanes.first() else { break };
            meter.ready().await;
            let fetches: Vec<_> = lanes.iter().map(|&lane| self.fetch(merge, lane, windows[lane])).collect();
            let round = tokio::select! {
                biased;
                round = join_all(fetches) => round,
                () = budget.wanted_back(), if page.has_advanced => break,
            };
            for fetched in round {
                meter.count(fetched.memory.bytes());
                let lane = fetched.lane;
                match Self::add(merge, fetched, &mut windows[lane], options, deadline).await {
                    // Only progress in the newest lane is sure to last beyond this page.
                    Ok(is_added) => page.has_advanced |= is_added && lane == newest,
                    Err(error) => {
                        page.errors.push(self.session.read_error(
                            &self.topic,
                            self.places[lane].partition,
                            error,
                        ));
                        merge.leave_out(lane);
                    }
                }
            }
            page._memory = Some(budget.count(merge.bytes()));
            let would_wait = budget.is_exhausted() || !meter.is_ready();
            let has_news = page.has_advanced || page.errors.len() > earlier_errors;
            if has_news && (would_wait || Instant::now() >= deadline) {
                break;
            }
            tokio::task::yield_now().await;
        }
    }

    fn fetch(&self, merge: &Merge, lane: usize, window: Window) -> BoxFuture<'_, Fetched> {
        let Self { session, topic, places, .. } = self;
        let partition = places[lane].partition;
        let offsets = window.last_of(merge.unread(lane));
        let fetch = PartitionFetch::records(offsets.start, window.fetch_bytes());
        Box::pin(async move {
            let data =
                async { session.leader_calls().fetch_once(&topic.partition(partition)?, fetch).await }.await;
            let memory = session.outbound().count(data.as_ref().map_or(0, |fetched| fetched.size_bytes));
            Fetched { lane, offsets, data, memory }
        })
    }

    /// Returns whether the fetch has covered its window. If not, its records are of no use.
    async fn add(
        merge: &mut Merge,
        Fetched { lane, offsets: Range { start, end }, data, memory }: Fetched,
        window: &mut Window,
        options: &PageOptions,
        deadline: Instant,
    ) -> Result<bool, BrokerError> {
        let moved =
            || BrokerError::new(ErrorCode::Unavailable, "the ends of the log have just moved: try again");
        let data =
            data.map_err(|error| if error.code == ErrorCode::OffsetOutOfRange { moved() } else { error })?;
        if data.next_offset <= start {
            return Err(moved());
        }
        if data.next_offset < end {
            window.note_too_wide(data.next_offset.0.abs_diff(start.0), memory.bytes());
            return Ok(false);
        }
        let mut records = data.records;
        records.retain(|record| (start..end).contains(&Offset(record.offset())));
        records.reverse();
        window.note_covered(records.iter().map(|record| record.encoded_len()).sum());
        let count = records.len();
        let (records, verdicts) = match &options.judge {
            Some(judge) if count > 0 => judge(records, deadline).await,
            _ => (records, vec![true; count]),
        };
        merge.add(lane, start, records, &verdicts);
        Ok(true)
    }
}
