//! Lets groups continue after all their voters came back from snapshots of their disks. Works offline, on a stopped node.
//!
//! Each group goes on with the most up-to-date log of all voters. That log has each entry that was committed before the
//! first snapshot, which the log of any one node need not.

use std::sync::Arc;

use highwater_storage::{Store, Vote};
use highwater_types::{NodeId, ProcessEpoch, RaftGroupId, Term};

use crate::error::ConsensusError;
use crate::incarnation_generator::IncarnationGenerator;
use crate::unsafe_recovery::{TERMS_SKIPPED, save_vote, summarize_log};

/// Puts all replicas of a node in doubt (R20). The changes are durable on return. Safe to repeat.
///
/// # Errors
/// Returns an error if a log cannot be read or written.
pub async fn put_in_doubt(store: &Arc<Store>, node: NodeId, epoch: ProcessEpoch) -> Result<(), ConsensusError> {
    for log in store.groups().into_iter().filter_map(|id| store.group(id)) {
        let Some(vote) = log.vote().filter(|_| log.quarantine().is_none()) else { continue };
        if log.id() == RaftGroupId::Metadata
            && summarize_log(&log)?.voters.iter().all(|voter| voter.node != node)
        {
            // A learner's snapshot may be later than those of all voters. It could never take back what it has applied.
            store
                .reset_group(log.id(), log.options(), IncarnationGenerator::new(epoch).next(log.incarnation()))
                .await?;
            continue;
        }
        log.doubt_acked_entries();
        // Older snapshots may have forgotten this term's election, and could elect another leader in it.
        save_vote(&log, Vote { term: Term(vote.term.0 + TERMS_SKIPPED), node, committed: false }).await?;
    }
    store.checkpoint().await?;
    Ok(())
}
