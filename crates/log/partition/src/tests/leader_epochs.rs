//! Tests leader epoch lookups.

use highwater_types::{ErrorCode, LeaderEpoch, Offset, Term};

use super::fake_replica::leader_of;
use super::*;
use crate::replica::RaftGroupStatus;
use crate::{DeleteBefore, OffsetQuery};

/// Creates a partition whose log has epoch 2 at offsets 0 to 3 and epoch 5 at offsets 4 and 5. The leader is in
/// term 7.
async fn two_epochs() -> Scenario {
    let scenario = Scenario::new(&[]);
    for (term, batches) in [(2, 2), (5, 1), (7, 0)] {
        scenario.replica.set_status(leader_of(Term(term)));
        for _ in 0..batches {
            scenario.append(batch_of(2)).await.unwrap();
        }
    }
    scenario
}

#[tokio::test(start_paused = true)]
async fn an_epoch_ends_where_the_next_one_begins() {
    let scenario = two_epochs().await;
    let end = |epoch| {
        let end = scenario.partition.end_offset_for_epoch(LeaderEpoch(epoch)).unwrap();
        end.map(|(epoch, offset)| (epoch.0, offset.0))
    };
    assert_eq!(end(2), Some((2, 4)));
    assert_eq!(end(3), Some((2, 4)), "the previous epoch stands in for one without records");
    assert_eq!(end(5), Some((5, 6)));
    assert_eq!(end(7), Some((7, 6)), "the current epoch ends at the high watermark");
    assert_eq!(end(1), Some((1, 0)), "older epochs end at the log start");
    assert_eq!((end(8), end(-1)), (None, None));
    let found = scenario.partition.list_offset(OffsetQuery::EndOfEpoch(LeaderEpoch(2)));
    assert_eq!(found, Ok(Some((Offset(4), TimestampMs::NONE))));

    let before = DeleteBefore::Offset(Offset(5));
    scenario.partition.delete_records(before, in_a_minute()).await.unwrap();
    assert_eq!(end(2), Some((2, 5)), "the epoch's records are deleted");
}

#[tokio::test(start_paused = true)]
async fn each_offset_has_the_epoch_of_its_record() {
    let scenario = two_epochs().await;
    let epochs = [0, 3, 4, 5, 6].map(|offset| scenario.partition.leader_epoch_at(Offset(offset)).0);
    assert_eq!(epochs, [2, 2, 5, 5, 7]);
    assert_eq!(scenario.partition.fetch(Offset(0), 1).await.unwrap().leader_epoch, LeaderEpoch(7));
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_does_not_say_where_an_epoch_ends() {
    let scenario = two_epochs().await;
    scenario.replica.set_status(RaftGroupStatus { is_serving: false, ..leader_of(Term(8)) });
    let error = scenario.partition.end_offset_for_epoch(LeaderEpoch(2)).unwrap_err();
    assert_eq!(error.code(), ErrorCode::OffsetNotAvailable);
}
