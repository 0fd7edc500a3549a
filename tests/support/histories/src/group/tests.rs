//! Tests that every kind of group violation is detected, and that an orderly handover is not reported as a
//! violation.

use super::*;

type History = GroupHistory<&'static str>;

/// Returns the history of a group in which member "a" owns partition "p". The partition's committed offset is
/// `committed`.
fn owned_by_a(committed: i64) -> History {
    let mut history = History::default();
    history.committed(&"p", Offset(committed));
    history.assigned("a", &"p").expect("the partition is free");
    history
}

#[test]
fn an_orderly_handover_breaks_nothing_and_is_counted() {
    let mut history = owned_by_a(0);
    history.received("a", &"p", Offset(0)).expect("a owns it");
    history.processed(&"p", Offset(0), Offset(5));
    history.committed(&"p", Offset(3));
    history.revoked("a", &"p").expect("nobody else has it");
    history.assigned("b", &"p").expect("the partition is free");
    history.received("b", &"p", Offset(3)).expect("b starts at the committed offset");
    history.processed(&"p", Offset(3), Offset(8));
    assert_eq!(history.stats(), GroupStats { processed: 8, reprocessed: 2, handovers: 1 });
    assert_eq!(history.check_processed(&"p", (0..8).map(Offset)), Ok(()));
}

#[test]
fn a_record_that_no_member_processed_is_found() {
    let mut history = owned_by_a(0);
    history.processed(&"p", Offset(0), Offset(8));
    let missing = GroupViolation::Unprocessed { partition: "p", offset: Offset(8) };
    assert_eq!(history.check_processed(&"p", (0..10).map(Offset)), Err(missing));
}

#[test]
fn two_owners_are_found_and_a_member_that_only_reports_late_can_be_ignored() {
    let two_owners =
        GroupViolation::TwoOwners { partition: "p", member: "b".to_owned(), owner: "a".to_owned() };
    let mut history = owned_by_a(0);
    assert_eq!(history.assigned("b", &"p"), Err(two_owners.clone()));
    history.lost("a", &"p");
    history.received("b", &"p", Offset(0)).expect("b owns it");
    let mut history = owned_by_a(0);
    assert_eq!(history.assigned("b", &"p"), Err(two_owners.clone()));
    assert_eq!(history.revoked("a", &"p"), Err(two_owners));
}

#[test]
fn a_record_for_a_member_that_lost_the_partition_is_found_unless_its_process_was_paused() {
    for is_paused in [false, true] {
        let mut history = owned_by_a(0);
        if is_paused {
            history.paused(|member| member == "a");
        }
        let _ = history.assigned("b", &"p");
        assert_eq!(history.received("a", &"p", Offset(0)).is_ok(), is_paused);
        assert_eq!(history.revoked("a", &"p").is_ok(), is_paused);
    }
}

#[test]
fn a_member_that_ended_owns_nothing() {
    let mut history = owned_by_a(0);
    history.ended(|member| member == "a");
    history.assigned("b", &"p").expect("the partition is free");
}

#[test]
fn a_forgotten_commit_is_found_by_the_next_owner_and_by_a_question() {
    let mut history = owned_by_a(7);
    let forgotten =
        GroupViolation::CommitWentBack { partition: "p", reported: Offset(6), committed: Offset(7) };
    assert_eq!(history.received("a", &"p", Offset(6)), Err(forgotten.clone()));
    let floor = history.committed_offset(&"p");
    assert_eq!(history.commit_reported(&"p", Offset(6), floor), Err(forgotten));
    assert_eq!(history.commit_reported(&"p", Offset(9), floor), Ok(()));
    assert_eq!(history.committed_offset(&"p"), Offset(9));
}
