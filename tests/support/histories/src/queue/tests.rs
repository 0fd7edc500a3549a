//! Tests that every kind of violation in a queue is detected, and that redeliveries after failures are not reported.

use super::*;

const RECORD: RecordId = RecordId { producer: 1, number: 7 };
const OFFSET: Offset = Offset(3);
const NEW: Delivery = Delivery { offset: OFFSET, record: RECORD, returns: 0, is_redelivered: false };
const AGAIN: Delivery = Delivery { is_redelivered: true, ..NEW };

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns the history of a queue with one message, which worker "a" has held since the second 2.
fn held_by_a() -> QueueHistory {
    let mut history = QueueHistory::default();
    history.confirmed(RECORD);
    history.connecting("a", 1, at(1));
    history.received("a", &NEW, at(2), at(0)).expect("a new message");
    history
}

/// Worker "a" reports an outcome, which the cluster confirms a second later.
fn report(history: &mut QueueHistory, outcome: MessageOutcome, now: u64) -> Result<(), QueueViolation> {
    history.reporting("a", (OFFSET, RECORD), outcome, at(now));
    history.reported("a", OFFSET, true, at(now + 1), at(0))
}

#[test]
fn a_message_that_is_finished_once_breaks_nothing() {
    let mut history = held_by_a();
    let known = history.known_length();
    assert_eq!(history.length_reported(known, 1), Ok(()));
    assert_eq!(report(&mut history, MessageOutcome::Finished, 3), Ok(()));
    assert_eq!(history.length_reported(known, 0), Ok(()), "it was finished during the request");
    assert_eq!(history.check_emptied(0, Offset(4), at(5)), Ok(()));
    assert_eq!(history.stats(), QueueStats { confirmed: 1, finished: 1, redelivered: 0 });
}

#[test]
fn a_message_that_nobody_finished_is_missed() {
    let mut history = QueueHistory::default();
    history.confirmed(RECORD);
    assert_eq!(history.check_emptied(0, OFFSET, at(5)), Err(QueueViolation::Lost { record: RECORD }));
    let unconfirmed = Delivery { record: RecordId { producer: 2, number: 0 }, ..NEW };
    let mut history = QueueHistory::default();
    history.received("a", &unconfirmed, at(1), at(0)).expect("a new message");
    assert_eq!(history.check_emptied(0, OFFSET, at(5)), Err(QueueViolation::Vanished { offset: OFFSET }));
}

#[test]
fn a_finished_message_must_not_reach_a_worker_that_connects_later() {
    let mut history = held_by_a();
    history.connecting("b", 1, at(3));
    report(&mut history, MessageOutcome::Finished, 4).expect("nobody else has it");
    history.received("b", &AGAIN, at(6), at(6)).expect("it may have been under way");
    history.connecting("c", 1, at(7));
    let returned = QueueViolation::FinishedBefore { offset: OFFSET, worker: "c".to_owned() };
    assert_eq!(history.received("c", &AGAIN, at(8), at(8)), Err(returned));
}

#[test]
fn two_holders_are_found_unless_the_first_may_have_lost_the_message() {
    for (certain_since, is_violation) in [(0, true), (2, false)] {
        let mut history = held_by_a();
        history.connecting("b", 1, at(3));
        history.received("b", &AGAIN, at(4), at(certain_since)).expect("only worker a can tell");
        let outcome = report(&mut history, MessageOutcome::Finished, 5);
        assert_eq!(
            outcome.is_err_and(|found| found.kind() == highwater_checker::Violation::TwoHolders),
            is_violation
        );
    }
}

#[test]
fn a_holder_that_lost_its_connection_or_got_the_message_later_has_no_rival() {
    let mut history = held_by_a();
    history.connecting("b", 1, at(3));
    history.received("b", &AGAIN, at(4), at(0)).expect("only worker a can tell");
    history.reporting("a", (OFFSET, RECORD), MessageOutcome::Finished, at(5));
    assert_eq!(history.reported("a", OFFSET, false, at(6), at(0)), Ok(()));
    let mut history = QueueHistory::default();
    history.connecting("b", 1, at(0));
    history.connecting("a", 1, at(1));
    history.received("a", &AGAIN, at(2), at(0)).expect("nobody else has it");
    history.received("b", &AGAIN, at(3), at(0)).expect("it may have been under way");
    assert_eq!(report(&mut history, MessageOutcome::Finished, 4), Ok(()));
}

#[test]
fn a_returned_message_must_wait_until_its_delay_is_over() {
    for (now, is_early) in [(9, true), (10, false)] {
        let mut history = held_by_a();
        let returned = MessageOutcome::Returned { not_before: Some(at(10)) };
        report(&mut history, returned, 3).expect("nobody else has it");
        let outcome = history.received("b", &Delivery { returns: 1, ..AGAIN }, at(now), at(now));
        assert_eq!(
            outcome.is_err_and(|found| found.kind() == highwater_checker::Violation::TooEarly),
            is_early
        );
    }
}

#[test]
fn only_one_delivery_can_be_the_first() {
    let mut history = held_by_a();
    let twice = QueueViolation::NewTwice { offset: OFFSET, worker: "b".to_owned() };
    assert_eq!(history.received("b", &NEW, at(3), at(3)), Err(twice));
}

#[test]
fn a_length_must_count_every_message_once() {
    let mut history = QueueHistory::default();
    history.confirmed(RECORD);
    let short = QueueViolation::WrongLength { length: 0, least: 1, most: None };
    assert_eq!(history.length_reported(history.known_length(), 0), Err(short));
    history.received("a", &NEW, at(3), at(0)).expect("a new message");
    report(&mut history, MessageOutcome::Finished, 4).expect("nobody else has it");
    assert_eq!(history.check_emptied(1, Offset(4), at(2)), Ok(()));
    let long = QueueViolation::WrongLength { length: 2, least: 1, most: Some(1) };
    assert_eq!(history.check_emptied(2, Offset(4), at(2)), Err(long));
}

#[test]
fn a_lost_response_is_no_violation() {
    let mut history = QueueHistory::default();
    assert_eq!(history.check_finished(), Ok(()), "the message may have been stored or not");
    history.connecting("a", 1, at(1));
    history.received("a", &NEW, at(2), at(0)).expect("it was stored");
    history.reporting("a", (OFFSET, RECORD), MessageOutcome::Finished, at(3));
    assert_eq!(history.reported("a", OFFSET, false, at(4), at(0)), Ok(()));
    assert_eq!(history.check_finished(), Ok(()), "it may be finished or not");
    history.connecting("b", 1, at(5));
    history.received("b", &AGAIN, at(6), at(0)).expect("it was not finished");
    let returned = MessageOutcome::Returned { not_before: Some(at(20)) };
    history.reporting("b", (OFFSET, RECORD), returned, at(7));
    assert_eq!(history.reported("b", OFFSET, false, at(8), at(0)), Ok(()));
    history.connecting("c", 1, at(9));
    let again = Delivery { returns: 1, ..AGAIN };
    history.received("c", &again, at(10), at(0)).expect("the delay may not have been stored");
}

#[test]
fn a_purge_deletes_all_messages_except_those_that_workers_hold() {
    let (waiting, later) = (RecordId { producer: 1, number: 8 }, RecordId { producer: 1, number: 9 });
    for (certain_since, is_kept) in [(0, true), (2, false)] {
        let mut history = held_by_a();
        history.confirmed(waiting);
        history.purging();
        assert_eq!(history.length_reported(history.known_length(), 0), Ok(()), "any message may be gone");
        history.purged(at(3), at(certain_since));
        let held = if is_kept { Err(QueueViolation::Lost { record: RECORD }) } else { Ok(()) };
        assert_eq!(history.check_finished(), held);
        report(&mut history, MessageOutcome::Finished, 4).expect("nobody else has it");
        assert_eq!(history.check_finished(), Ok(()));
        history.confirmed(later);
        assert_eq!(history.check_finished(), Err(QueueViolation::Lost { record: later }));
    }
}

#[test]
fn a_delay_is_not_checked_if_a_clock_is_wrong_meanwhile() {
    let returned = MessageOutcome::Returned { not_before: Some(at(20)) };
    for is_returned_before in [true, false] {
        let mut history = held_by_a();
        if is_returned_before {
            report(&mut history, returned, 3).expect("nobody else has it");
        }
        history.clock_changed(true);
        if !is_returned_before {
            report(&mut history, returned, 3).expect("nobody else has it");
        }
        history.clock_changed(false);
        let again = Delivery { returns: 1, ..AGAIN };
        history.received("b", &again, at(9), at(9)).expect("the new coordinator may have had a wrong clock");
    }
}
