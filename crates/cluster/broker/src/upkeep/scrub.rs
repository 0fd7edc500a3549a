//! The scrub continuously reads all segments on this node, at a limited rate, to find corruption while other
//! replicas still have an intact copy.

use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::Throttle;
use highwater_storage::disk::blocking;
use highwater_storage::segment::{ScrubStep, SegmentScrub, SegmentedLog};
use highwater_types::{Offset, PartitionId};
use tokio::time::sleep;

use crate::replicas::LocalReplicas;

/// Maximum number of bytes to read before waiting for the throttle again.
const TURN_BYTES: u64 = 256 << 10;
/// Delay between two passes over all segments.
const PASS_PAUSE: Duration = Duration::from_secs(60);

/// Repeatedly scrubs all segments.
pub(super) async fn scrub(replicas: Arc<LocalReplicas>, bytes_per_second: u64) {
    let throttle = Throttle::new(bytes_per_second);
    loop {
        for (id, _) in replicas.groups() {
            scrub_history(&replicas, id, &throttle).await;
            scrub_partition(&replicas, id, &throttle).await;
        }
        replicas.damage().add_scrub_round();
        sleep(PASS_PAUSE).await;
    }
}

/// Every read of a history file verifies it.
async fn scrub_history(replicas: &LocalReplicas, id: PartitionId, throttle: &Throttle) {
    let mut from = Offset::ZERO;
    while let Some(group) = replicas.group(id).filter(|group| from < group.log().history().end()) {
        let (log, turn) = (Arc::clone(group.log()), throttle.turn().await);
        match blocking(group.log().disk(), move || log.read_records(from, TURN_BYTES as usize)).await {
            Ok(read) => {
                turn.used(read.bytes as u64);
                replicas.damage().add_scrubbed(read.bytes as u64, false);
                from = read.next_offset;
            }
            Err(_) => {
                let Some(file) = group.log().history().damaged().into_iter().find(|file| file.next > from)
                else {
                    return;
                };
                replicas.damage().add_scrubbed(0, true);
                from = file.next;
            }
        }
    }
}

async fn scrub_partition(replicas: &LocalReplicas, id: PartitionId, throttle: &Throttle) {
    let mut from = Offset::ZERO;
    loop {
        // The replica is looked up again for each segment, because it may have been removed from this node.
        let group = replicas.group(id);
        let Some(segments) = group.and_then(|group| group.log().segments().cloned()) else { return };
        let Some(scrub) = segments.scrub(from) else { return };
        from = scrub.next();
        scrub_segment(replicas, id, &segments, scrub, throttle).await;
    }
}

async fn scrub_segment(
    replicas: &LocalReplicas,
    id: PartitionId,
    segments: &Arc<SegmentedLog>,
    mut scrub: SegmentScrub,
    throttle: &Throttle,
) {
    loop {
        let turn = throttle.turn().await;
        let stepped = blocking(&**segments.disk(), move || {
            let step = scrub.step(TURN_BYTES);
            (scrub, step)
        });
        let (stepped, step) = stepped.await;
        scrub = stepped;
        match step {
            Ok(ScrubStep { bytes, is_done, is_damaged }) => {
                turn.used(bytes);
                replicas.damage().add_scrubbed(bytes, is_damaged);
                if is_done {
                    return;
                }
            }
            Err(error) => {
                tracing::warn!(partition = %id, segment = %scrub.base(), %error, "a segment could not be scrubbed; the next round tries again");
                return;
            }
        }
    }
}
