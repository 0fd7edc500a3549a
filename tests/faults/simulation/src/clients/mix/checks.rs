//! Compares readers, workers, counts and lags with the model.

use std::collections::BTreeSet;

use highwater_checker::Violation;
use highwater_client::v1::OffsetPlace;
use highwater_client::{ConsumerConfig, StartPosition};
use highwater_types::{ErrorCode, Offset};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::model::{Kind, Log, Model, Writer};
use super::{Calls, GROUP, Problem, RETRY_INTERVAL};

fn ensure(holds: bool, violation: Violation, what: impl FnOnce() -> String) -> Result<(), Problem> {
    if holds { Ok(()) } else { Err(Problem(violation, what())) }
}

impl Calls<'_> {
    pub(super) async fn check(&self, model: &Model, number: usize) {
        let log = &model.logs[number];
        self.until_ok(|| async { self.compare(log, "gRPC", &self.read(log).await?).await }).await;
        let over_kafka = || async {
            let start = self.offset(log, OffsetPlace::Earliest).await?;
            self.compare(log, "Kafka", &self.kafka.read_committed(log, start).await?).await
        };
        self.until_ok(over_kafka).await;
        // A stream's consumer is slow, so it may miss a tombstone.
        if !matches!(log.kind, Kind::Queue { .. }) {
            self.until_ok(|| async { self.compare_offsets(log, "AMQP", &self.streams.read(log).await?).await })
                .await;
        }
        // The cluster does not tell an offset that a transaction may still change.
        if !model.open.contains(&Writer::Processor) {
            self.until_ok(|| self.check_group_offset(log)).await;
        }
        self.until_ok(|| self.check_lag(log)).await;
        if matches!(log.kind, Kind::Queue { .. }) {
            self.until_ok(|| self.check_length(log)).await;
        }
    }

    async fn offset(&self, log: &Log, place: OffsetPlace) -> Result<Offset, Problem> {
        let found = self.client.admin().offsets(&log.topic, &[log.index], place).await?.remove(0);
        found.ok_or_else(|| Problem::unavailable(format!("{} has no offset {place:?}", log.topic)))
    }

    /// Reads up to "the end", as released clients do.
    async fn read(&self, log: &Log) -> Result<Vec<Offset>, Problem> {
        let end = self.offset(log, OffsetPlace::Latest).await?;
        let config = ConsumerConfig::starting_at(StartPosition::Earliest);
        let mut consumer = self.client.consumer(&log.topic, &[log.index], config).await?;
        let mut read = Vec::new();
        while consumer.position(log.index).is_none_or(|position| position < end) {
            if let Ok(batch) = timeout(RETRY_INTERVAL, consumer.next_batch()).await {
                read.extend(batch?.iter().flat_map(|batch| &batch.records).map(|record| record.offset));
            }
        }
        Ok(read)
    }

    async fn compare(&self, log: &Log, protocol: &str, read: &[Offset]) -> Result<(), Problem> {
        let compared = self.compare_offsets(log, protocol, read).await;
        let Some(offset) = log.resurrected(read) else { return compared };
        let what = format!("a reader of {log} over {protocol} got offset {offset} without its tombstone");
        Err(Problem(Violation::KeyReturned, what))
    }

    async fn compare_offsets(&self, log: &Log, protocol: &str, read: &[Offset]) -> Result<(), Problem> {
        let (reader, readable) = (format!("a reader of {log} over {protocol}"), log.readable());
        // Waiting cannot mend these two.
        if let Some(offset) = read.iter().find(|offset| !readable.contains(offset)) {
            self.shared.add(Violation::UncommittedRead, format!("{reader} got offset {offset}"));
        }
        if !read.is_sorted_by(|before, after| before < after) {
            self.shared.add(Violation::ReaderWentBack, format!("{reader} got {read:?}"));
        }
        let start =
            if log.kind == Kind::Window { self.offset(log, OffsetPlace::Earliest).await? } else { log.start };
        let missing: Vec<Offset> =
            log.due().range(start..).copied().filter(|offset| !read.contains(offset)).collect();
        ensure(missing.is_empty(), Violation::Skipped, || format!("{reader} did not get {missing:?}"))
    }

    async fn check_group_offset(&self, log: &Log) -> Result<(), Problem> {
        let partition = log.partition();
        let found = self.client.admin().fetch_offsets(GROUP, &[partition]).await?.remove(0);
        found.error.map_or(Ok(()), Err)?;
        ensure(found.offset == log.committed, Violation::CommitWentBack, || {
            format!("the group is at {:?} in {}, not at {:?}", found.offset, log.topic, log.committed)
        })
    }

    /// As in Kafka, a lag may also count offsets without a record. It must not hide one.
    async fn check_lag(&self, log: &Log) -> Result<(), Problem> {
        let Some(committed) = log.committed else { return Ok(()) };
        let partitions = match self.client.admin().describe_group(GROUP, true).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => Vec::new(),
            described => described?.partitions,
        };
        let lag = partitions.iter().find(|row| row.partition == log.partition()).and_then(|row| row.lag);
        let unread = log.kept().range(committed..).count() as u64;
        ensure(lag >= Some(unread), Violation::WrongLength, || {
            format!("the lag in {} is {lag:?}, but {unread} records are unread", log.topic)
        })
    }

    /// Messages behind an open transaction may count or not.
    async fn check_length(&self, log: &Log) -> Result<(), Problem> {
        let length = self.client.queue(&log.topic).len().await?;
        let expected = log.due().len() as u64..=log.live().count() as u64;
        ensure(expected.contains(&length), Violation::WrongLength, || {
            format!("queue {} has {length} messages, not {expected:?}", log.topic)
        })
    }

    /// Finishes all messages that a worker can get.
    pub(super) async fn drain(&self, log: &mut Log) {
        let (due, queue) = (log.due(), self.client.queue(&log.topic));
        let unseen: Mutex<BTreeSet<Offset>> = Mutex::new(due.clone());
        log.finish_due();
        let name = &log.topic;
        let finish_all = || async {
            while let Some(held) = queue.get().await? {
                let offset = held.message.record.offset;
                if !due.contains(&offset) {
                    self.shared
                        .add(Violation::MessageReturned, format!("queue {name} delivered offset {offset}"));
                }
                unseen.lock().remove(&offset);
                held.finish().await?;
            }
            let missing = unseen.lock().clone();
            ensure(missing.is_empty(), Violation::MessageLost, || {
                format!("queue {name} withholds {missing:?}")
            })?;
            // The outcome of a message may have been lost on its way.
            let left = self.client.admin().describe_queue(name).await?.queue.unwrap_or_default();
            ensure(left.error.is_none() && left.held + left.waiting == 0, Violation::WrongLength, || {
                format!("queue {name} is empty, but reports {left:?}")
            })
        };
        self.until_ok(finish_all).await;
    }
}
