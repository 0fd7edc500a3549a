//! Keeps a restore from a point whose objects are not all there. Readers would stop at the hole.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use highwater_archive::{Archive, ArchiveError, ObjectRecord, PartitionEntry, RestorePoint, Stock};
use highwater_types::wording::{STILL_LISTING, counted};
use highwater_types::{RestorePointId, TopicId};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{Backups, unavailable};
use crate::error::BrokerError;

/// Leaves time within the caller's deadline. A longer listing goes on, and a further call gets its result.
const CHECK_WAIT: Duration = Duration::from_secs(5);
/// A result serves the call that follows a confirmation, but not a restore of another day.
const RESULT_LIFETIME: Duration = Duration::from_secs(10 * 60);
/// Each is a download. With a point every 10 s, this reaches over half an hour back.
const POINTS_TRIED_MAX: usize = 200;

/// The checks that run or have passed, by their point and their topic, with the time at which they ended.
pub(super) type Checks = Mutex<BTreeMap<(RestorePointId, Option<TopicId>), Check>>;
type Check = Shared<BoxFuture<'static, Result<Instant, BrokerError>>>;

impl Backups {
    /// Checks one topic of a point, or all.
    pub(super) async fn require_complete(
        &self,
        id: RestorePointId,
        topic: Option<TopicId>,
    ) -> Result<(), BrokerError> {
        let archive = Arc::clone(self.archive()?);
        let check = {
            let mut checks = self.checks.lock();
            let is_fresh =
                |ended: &Result<Instant, _>| !ended.as_ref().is_ok_and(|at| at.elapsed() > RESULT_LIFETIME);
            checks.retain(|_, check| check.peek().is_none_or(is_fresh));
            let check = checks.entry((id, topic)).or_insert_with(|| {
                let check = check(archive, id, topic).boxed().shared();
                tokio::spawn(check.clone());
                check
            });
            check.clone()
        };
        let Ok(outcome) = timeout(CHECK_WAIT, check).await else {
            return Err(unavailable(format!("{STILL_LISTING}; repeat the call")));
        };
        // The objects may arrive before the next attempt.
        outcome.map(drop).inspect_err(|_| drop(self.checks.lock().remove(&(id, topic))))
    }
}

async fn check(
    archive: Arc<Archive>,
    id: RestorePointId,
    topic: Option<TopicId>,
) -> Result<Instant, BrokerError> {
    let point = archive.point(id).await?;
    let mut stock = Stock::new(&archive);
    let missing = stock.missing(&objects_of(&point, topic)).await?;
    let Some(example) = missing.first() else { return Ok(Instant::now()) };
    let mut earlier = archive.points(id.cluster).await?;
    earlier.retain(|other| other.number < id.number);
    let instead = match newest_complete(&archive, &mut stock, &earlier, topic).await? {
        Some(point) => {
            let RestorePointId { number, at, .. } = point.id;
            format!("choose the complete one of {} with --point {number} --at {at}", at.date())
        }
        None => "choose a much earlier one with --at, if there is any".to_owned(),
    };
    Err(BrokerError::invalid_request(format!(
        "the restore point of {} is incomplete: the bucket lacks {}, such as {example}. Wait until they have arrived, or \
         {instead}. With --allow-incomplete, readers stop at each missing record",
        id.at.date(),
        counted(missing.len() as u64, "object"),
    )))
}

/// Returns the last of these points that tears no transaction and has all its objects.
pub(super) async fn newest_complete(
    archive: &Arc<Archive>,
    stock: &mut Stock<'_>,
    points: &[RestorePointId],
    topic: Option<TopicId>,
) -> Result<Option<Arc<RestorePoint>>, ArchiveError> {
    let newest: Vec<_> =
        points.iter().rev().filter(|id| id.is_restorable).take(POINTS_TRIED_MAX).copied().collect();
    for id in newest {
        let point = match archive.examine_point(id).await {
            Err(error) if error.lost_object().is_some() => continue,
            found => found?,
        };
        let has_topic = topic.is_none_or(|topic| !point.entries_of(topic).is_empty());
        if has_topic
            && !point.may_tear_transactions
            && stock.missing(&objects_of(&point, topic)).await?.is_empty()
        {
            return Ok(Some(point));
        }
    }
    Ok(None)
}

/// Leaves out the objects that the restore does not use, because all their records have expired.
fn objects_of(point: &RestorePoint, topic: Option<TopicId>) -> Vec<&ObjectRecord> {
    let entries = topic.map_or(&point.partitions[..], |topic| point.entries_of(topic));
    entries.iter().flat_map(PartitionEntry::live_objects).collect()
}
