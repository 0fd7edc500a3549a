//! Decides when the metadata leader takes a restore point: after the interval, when an operator asks, or when access
//! has been withdrawn, which a restore must not undo.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_archive::{Call, PointKind, PointRequest};
use highwater_controller::{ClaimId, MetadataImage};
use highwater_node_runtime::error::BrokerError;
use highwater_types::dynamic_settings::BACKUP_INTERVAL;
use highwater_types::{RestorePointId, TimestampMs};
use tokio::time::timeout;

use super::check_bucket::is_needed;
use super::draft::Draft;
use super::{Backups, RETRY_PAUSE, Work};

/// The answer to a request for a restore point. The caller repeats the request with `since` until it has the point.
#[derive(Debug, Clone, Copy)]
pub struct RequestedPoint {
    /// The earliest time that the point may have, by the metadata leader's clock.
    pub since: TimestampMs,
    /// `None` while the point is under way.
    pub point: Option<RestorePointId>,
}

/// A point that an operator waits for. Of two, the greater one serves both.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WantedPoint {
    pub(crate) kind: PointKind,
    /// The earliest time that the point may have, by the metadata leader's clock.
    pub(crate) since: TimestampMs,
}

impl WantedPoint {
    /// Returns the claim that a full point has yet to make. It comes from the request, so that a later leader of the
    /// metadata sees that the partitions have dropped their objects, and keeps the new ones.
    pub(crate) fn new_claim(self, current: Option<ClaimId>) -> Option<ClaimId> {
        let claim = ClaimId(self.since.0.unsigned_abs());
        (self.kind == PointKind::Full && current != Some(claim)).then_some(claim)
    }

    fn exists(self, image: &MetadataImage) -> bool {
        let records = image.backup();
        let at = match self.kind {
            PointKind::Incremental => records.newest.map(|newest| newest.at),
            PointKind::Full => records.full_at,
        };
        at >= Some(self.since)
    }
}

impl Backups {
    /// Asks for a point that begins at `since` or later, by default now.
    ///
    /// # Errors
    /// Returns an error if backup is off, or the metadata has no leader.
    pub fn create_point(
        &self,
        since: Option<TimestampMs>,
        kind: PointKind,
    ) -> BoxFuture<'_, Result<RequestedPoint, BrokerError>> {
        Box::pin(async move {
            self.require_bucket()?;
            self.cluster.refresh().await?;
            let image = self.cluster.image();
            // A cluster with only tiered topics needs a full point too, after it has lost its bucket.
            let renews_claim = kind == PointKind::Full && image.backup().claim.is_some();
            if !image.settings().is_backup_enabled() && !renews_claim {
                return Err(BrokerError::invalid_request(
                    "backup is off: `highwater cluster set backup.enable=true` turns it on",
                ));
            }
            // Between nodes, the time 0 stands for now.
            let request = PointRequest { since: since.filter(|since| *since != TimestampMs(0)), kind };
            let since: TimestampMs = self.call_metadata_leader(Call::WantPoint(request)).await?;
            let exists = WantedPoint { kind, since }.exists(&image);
            Ok(RequestedPoint { since, point: if exists { image.backup().newest } else { None } })
        })
    }

    /// Returns the earliest time that the point will have.
    pub(crate) fn want_point(&self, request: PointRequest) -> TimestampMs {
        let since = request.since.unwrap_or_else(|| self.time_after_newest_point());
        let wanted = WantedPoint { kind: request.kind, since };
        let mut known = self.wanted.lock();
        let image = self.cluster.image();
        // A lesser request does not replace one that is under way. Its caller repeats the call.
        if known.is_none_or(|known| known.exists(&image) || known < wanted) {
            *known = Some(wanted);
            self.point_wanted.notify_one();
        }
        since
    }

    /// Returns a time that no recorded point has reached, even if the previous leader's clock was ahead.
    fn time_after_newest_point(&self) -> TimestampMs {
        let newest = self.cluster.image().backup().newest.map_or(TimestampMs(0), |newest| newest.at);
        TimestampMs(newest.max(self.clock.now()).0 + 1)
    }

    pub(crate) fn time_to_next_point(&self) -> Duration {
        let image = self.cluster.image();
        // An inventory cannot be restored, so a point is due at once when backup is turned on.
        let newest =
            image.backup().newest.filter(|newest| newest.is_restorable == image.settings().is_backup_enabled());
        newest.map_or(Duration::ZERO, |newest| {
            let age = Duration::from_millis(newest.at.0.abs_diff(self.clock.now().0));
            image.settings().duration_of_cluster(BACKUP_INTERVAL).saturating_sub(age)
        })
    }

    /// Returns whether an operator has asked for a full point, for which the partitions have yet to drop their objects.
    pub(crate) fn must_start_over(&self) -> bool {
        let wanted = self.wanted.lock().filter(|wanted| !wanted.exists(&self.cluster.image()));
        wanted.is_some_and(|wanted| wanted.new_claim(self.cluster.image().backup().claim).is_some())
    }

    pub(crate) async fn take_points(&self, every: Duration) {
        let mut draft: Option<Draft> = None;
        let mut known = self.cluster.image();
        loop {
            let image = self.cluster.image();
            let before = std::mem::replace(&mut known, Arc::clone(&image));
            if image.settings().is_backup_enabled() && self.leads_metadata() && before.loses_access_by(&image) {
                self.want_point(PointRequest { since: None, kind: PointKind::Incremental });
            }
            let left = self.time_to_next_point();
            let wanted = self.wanted.lock().filter(|wanted| !wanted.exists(&image));
            let takes_points = self.archive().is_ok()
                && self.leads_metadata()
                && (image.backup().claim.is_some() || is_needed(&image));
            let mut pause = left.min(every);
            if !takes_points {
                self.note(Work::RestorePoint, None);
                // Another leader may go on with the draft in the bucket.
                draft = None;
                pause = every;
            } else if left.is_zero() || wanted.is_some() {
                let taken = self.take_point(wanted, &mut draft).await;
                pause = if taken.is_ok() { RETRY_PAUSE } else { every };
                self.note(
                    Work::RestorePoint,
                    taken.err().map(|error| format!("the last attempt at a restore point failed: {error}")),
                );
            }
            let _ = timeout(pause, self.point_wanted.notified()).await;
        }
    }
}
