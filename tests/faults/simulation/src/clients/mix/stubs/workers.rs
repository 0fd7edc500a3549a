//! Workers that take, extend and settle the messages of a queue. They also crash, and outstay their leases.
//!
//! A worker certainly holds a message until it calls Settle, or until its lease can have ended. No fault is an excuse.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_checker::{RecordId, Violation};
use highwater_client::v1::{ExtendRequest, LeasedMessage, Outcome, SettleRequest, TakeRequest};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::stub::{Attempt, Stub};
use super::{OVERSTAY, QUEUE, WAIT_MS, with_clients};
use crate::clients::mix::Problem;
use crate::clients::value_of;
use crate::queue_checker::now;

/// Longer than an election and the two seconds for which a new coordinator delivers nothing.
const LEASE: Duration = Duration::from_secs(4);
const LEASE_MS: u32 = LEASE.as_millis() as u32;

/// What the workers know. Messages go by their offsets, because a repeated put can store a body twice.
#[derive(Default)]
struct Ledger {
    holders: BTreeMap<i64, (String, Attempt)>,
    /// The confirmed finishes.
    finished: BTreeMap<i64, (String, Attempt)>,
    /// Bodies that no call can have finished.
    unfinished: BTreeSet<RecordId>,
}

/// The messages of one Take.
struct Job<'a> {
    stub: &'a Stub<'a>,
    ledger: &'a Mutex<Ledger>,
    who: String,
    messages: Vec<LeasedMessage>,
    /// The Take or Extend with which the lease began.
    leased: Attempt,
}

pub(super) async fn run(stub: &Stub<'_>) -> Result<(), Problem> {
    let (ledger, queue) = (Mutex::new(Ledger::default()), stub.calls.client.queue(QUEUE));
    let check_empty = || async {
        let length = queue.len().await?;
        match (length, ledger.lock().unfinished.first()) {
            (0, None) => Ok(()),
            (0, Some(id)) => Err(Problem(Violation::MessageLost, format!("{id} has left {QUEUE} unfinished"))),
            (_, id) => {
                Err(Problem::unavailable(format!("{QUEUE} still has {length} messages, such as {id:?}")))
            }
        }
    };
    let load = async {
        for number in 0.. {
            let (id, is_last) = (RecordId { producer: 0, number }, !stub.shared.is_loading());
            ledger.lock().unfinished.insert(id);
            stub.calls.until_ok(|| queue.put(value_of(id, 0))).await;
            if is_last {
                break;
            }
            // Slow enough to leave a worker idle, which then gets any message whose lease is forgotten.
            stub.pause(10..700).await;
        }
        stub.calls.until_ok(check_empty).await;
        Ok::<(), Problem>(())
    };
    with_clients(load, 4, |who| work(stub, &ledger, who)).await
}

/// Works on the messages of one Take.
async fn work(stub: &Stub<'_>, ledger: &Mutex<Ledger>, who: String) -> Result<(), Problem> {
    stub.pause(10..200).await;
    let request = TakeRequest {
        queue: QUEUE.to_owned(),
        max_messages: *stub.chance.pick(&[1, 4]),
        wait_ms: Some(WAIT_MS),
        lease_ms: LEASE_MS,
        client_id: who.clone(),
        ..Default::default()
    };
    let (taken, leased) = stub.call(&who, &request).await?;
    if !taken.errors.is_empty() {
        return Err(Problem(Violation::ErrorSurfaced, format!("{who}: take {leased} got {:?}", taken.errors)));
    }
    let mut job = Job { stub, ledger, who, messages: taken.messages, leased };
    job.hold()?;
    let crashes = stub.misbehaves(8);
    while !job.messages.is_empty() && !crashes {
        match stub.misbehaves(4) {
            true => sleep(*stub.chance.pick(&[LEASE / 4, LEASE * 3 / 4, LEASE + OVERSTAY])).await,
            false => stub.pause(0..200).await,
        }
        if !stub.misbehaves(3) {
            return job.settle(if stub.misbehaves(5) { Outcome::Requeue } else { Outcome::Finish }).await;
        }
        job.extend().await?;
    }
    Ok(())
}

impl Job<'_> {
    /// Checks a new lease. Its response came within a deadline, which is shorter, so the lease is running.
    fn hold(&self) -> Result<(), Problem> {
        let mut ledger = self.ledger.lock();
        for message in &self.messages {
            let what = self.describe(message);
            if let Some((other, its)) = ledger.finished.get(&message.offset) {
                return Err(Problem(
                    Violation::MessageReturned,
                    format!("{what}, but {other} has finished it {its}"),
                ));
            }
            if let Some((other, its)) = ledger.holders.insert(message.offset, (self.who.clone(), self.leased))
                && other != self.who
                && now() < its.lease_end(LEASE)
            {
                return Err(Problem(Violation::TwoHolders, format!("{what}, and so has {other} {its}")));
            }
            self.stub.shared.trace.note(what);
        }
        Ok(())
    }

    async fn extend(&mut self) -> Result<(), Problem> {
        let request = ExtendRequest {
            queue: QUEUE.to_owned(),
            receipts: self.receipts(),
            lease_ms: LEASE_MS,
            ..Default::default()
        };
        let (response, attempt) = self.stub.call(&self.who, &request).await?;
        self.drop_expired(&response.ended_receipts, &format!("extend {attempt}"))?;
        self.leased = attempt;
        self.hold()
    }

    async fn settle(mut self, outcome: Outcome) -> Result<(), Problem> {
        self.ledger.lock().holders.retain(|_, (holder, _)| *holder != self.who);
        let request = SettleRequest {
            queue: QUEUE.to_owned(),
            receipts: self.receipts(),
            outcome: outcome.into(),
            ..Default::default()
        };
        let (response, attempt) = self.stub.call(&self.who, &request).await?;
        let (ended, call) = (response.ended_receipts, format!("{outcome:?} {attempt}"));
        self.stub.shared.trace.note(format_args!("{}: {call}, {} had ended", self.who, ended.len()));
        // Otherwise, an earlier attempt may be what has ended a lease.
        if attempt.is_first {
            self.drop_expired(&ended, &call)?;
        }
        let mut ledger = self.ledger.lock();
        for message in self.messages.iter().filter(|_| outcome == Outcome::Finish) {
            let id = RecordId::parse(&message.body);
            let id = id.ok_or_else(|| Problem(Violation::Corrupted, format!("nobody has put {message:?}")))?;
            ledger.unfinished.remove(&id);
            if !ended.contains(&message.receipt) {
                ledger.finished.insert(message.offset, (self.who.clone(), attempt));
            }
        }
        Ok(())
    }

    fn drop_expired(&mut self, ended: &[String], call: &str) -> Result<(), Problem> {
        if let Some(message) = self.messages.iter().find(|message| ended.contains(&message.receipt))
            && now() < self.leased.lease_end(LEASE)
        {
            let what = format!("{}, but {call} says that the lease has ended", self.describe(message));
            return Err(Problem(Violation::TwoHolders, what));
        }
        self.messages.retain(|message| !ended.contains(&message.receipt));
        Ok(())
    }

    fn receipts(&self) -> Vec<String> {
        self.messages.iter().map(|message| message.receipt.clone()).collect()
    }

    fn describe(&self, message: &LeasedMessage) -> String {
        let LeasedMessage { offset, body, .. } = message;
        format!("{} has leased {body:?} at offset {offset} of {QUEUE} for {LEASE:?} {}", self.who, self.leased)
    }
}
