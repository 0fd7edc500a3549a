//! Keeps a restore from a point whose objects are not all there. Readers would stop at the hole.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use highwater_archive::{Archive, Stock};
use highwater_node_runtime::error::BrokerError;
use highwater_types::wording::{STILL_LISTING, counted};
use highwater_types::{RestorePointId, TopicId};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{Backups, unavailable};

/// Leaves time within the caller's deadline. A longer listing goes on, and a further call gets its result.
const CHECK_WAIT: Duration = Duration::from_secs(5);
/// A result serves the call that follows a confirmation, but not a restore of another day.
const RESULT_LIFETIME: Duration = Duration::from_secs(10 * 60);

/// The checks that run or have passed, by their point and their topic, with the time at which they ended.
pub(crate) type Checks = Mutex<BTreeMap<(RestorePointId, Option<TopicId>), Check>>;
type Check = Shared<BoxFuture<'static, Result<Instant, BrokerError>>>;

impl Backups {
    /// Checks one topic of a point, or all.
    pub(crate) async fn require_complete(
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
    let missing = stock.missing(&point, topic).await?;
    let Some(example) = missing.first() else { return Ok(Instant::now()) };
    let mut earlier = archive.points(id.cluster).await?;
    earlier.retain(|other| other.number < id.number);
    let instead = match stock.newest_complete(&earlier, topic).await? {
        Some(point) => {
            let RestorePointId { number, at, .. } = point.id;
            format!("choose the complete one of {} with --point {number} --at {at}", at.date())
        }
        None => "choose a much earlier one with --at, if there is any".to_owned(),
    };
    Err(BrokerError::invalid_request(format!(
        "the restore point of {} is incomplete: the bucket lacks all or part of {}, such as {example}. Wait until they have arrived, or \
         {instead}. With --allow-incomplete, readers stop at each missing record",
        id.at.date(),
        counted(missing.len() as u64, "object"),
    )))
}
