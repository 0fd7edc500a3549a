//! Tests a producer that retries as soon as it has its error, before the appender's thread has done anything else.

use std::pin::pin;
use std::task::{Context, Poll, Wake, Waker};

use highwater_types::Offset;
use parking_lot::Mutex;

use super::*;
use crate::PendingAppend;
use crate::replica::NoRoom;

/// Queues a batch within the call that delivers the outcome of an earlier one.
struct Retry {
    partition: Partition<FakeReplica>,
    batch: Batch,
    queued: Mutex<Option<PendingAppend>>,
}

impl Wake for Retry {
    fn wake(self: Arc<Self>) {
        let enqueue = pin!(self.partition.enqueue(self.batch.clone(), in_a_minute()));
        let Poll::Ready(queued) = enqueue.poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("the queue has no room");
        };
        *self.queued.lock() = Some(queued.unwrap());
    }
}

/// Sends a batch of 50 records, lets it `fail`, and returns the outcome of a retry with one record.
async fn retry_after(scenario: &Scenario, fail: impl FnOnce()) -> Result<Appended, PartitionError> {
    let partition = scenario.partition.clone();
    let first = partition.enqueue(sequenced(1, 0, 0, 50), in_a_minute()).await.unwrap();
    let retry = Arc::new(Retry { partition, batch: sequenced(1, 0, 0, 1), queued: Mutex::default() });
    let waker = Waker::from(Arc::clone(&retry));
    let mut outcome = pin!(first.outcome());
    assert!(outcome.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    scenario.settle().await;
    fail();
    until_in_no_time("the retry", || retry.queued.lock().is_some()).await;
    assert!(outcome.await.is_err());
    let queued = retry.queued.lock().take().unwrap();
    queued.outcome().await
}

#[tokio::test(start_paused = true)]
async fn a_retry_does_not_inherit_the_error_of_a_refused_batch() {
    let scenario = Scenario::new(&[]);
    scenario.replica.set_room(Some(NoRoom::Busy));
    let fill_disk = || scenario.replica.set_space(sequenced(1, 0, 0, 1).size_in_bytes());
    assert_eq!(retry_after(&scenario, fill_disk).await.unwrap().base_offset, Offset(0));
}

#[tokio::test(start_paused = true)]
async fn a_retry_does_not_inherit_the_error_of_a_failed_proposal() {
    let scenario = Scenario::new(&[]);
    scenario.replica.hold();
    let fail_once = || {
        scenario.replica.fail_pending(&PartitionError::NotLeader { leader: None }, false);
        scenario.replica.release();
    };
    assert_eq!(retry_after(&scenario, fail_once).await.unwrap().base_offset, Offset(0));
}
