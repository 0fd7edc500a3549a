//! What clients and administrators do. Each action changes the cluster and then the model.

use std::time::Duration;

use highwater_client::ClientError;
use highwater_client::v1::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteTopicRequest, TransferLeaderRequest,
    UndeleteTopicRequest,
};
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{ErrorCode, Offset};
use tokio::time::{sleep, timeout};

use super::kafka_client::{Producer, TransactionVersion};
use super::model::{Kind, Log, Outcome, Record, TRANSACTIONAL_WRITERS, Writer};
use super::{GROUP, Mix, PROMPT_WITHIN, Problem, create};
use crate::machine::GROUP_SHARDS;
use crate::seeded_random::SeededRandom;

/// Few, so that compaction has work.
const KEYS: u64 = 6;
/// A few batches fill a small segment.
const VALUE: &[u8] = &[b'.'; 200];
/// Longer than a run.
const TRANSACTION_TIMEOUT_MS: i32 = 600_000;
const ABANDONED_TIMEOUT_MS: i32 = 1000;
/// A marker goes after a few rounds of maintenance.
const MARKER_LIFETIME: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Write,
    Check,
    Commit,
    Abort,
    /// Starts a new instance of a writer, which aborts its transaction.
    Fence,
    /// Leaves a transaction with more records than most queues take, until it times out.
    Abandon,
    /// Writes more messages than a queue takes.
    Overflow,
    StageOffset,
    ResetOffset,
    DeleteOffset,
    DeleteGroup,
    Delete,
    Undelete,
    DeleteRecords,
    Compact,
    /// Keeps a transaction open until compaction has removed the markers before it.
    OutlastMarkers,
    ReturnStale,
    Drain,
    Purge,
    /// Creates another topic with the name of a deleted one.
    Recreate,
    MoveLeader,
    MoveCoordinator,
    /// Leaves time for the nodes' upkeep.
    Pause,
}

impl Action {
    /// Returns a list in which frequent actions are repeated. Each seed lacks some actions, which would otherwise hide
    /// the effects of others.
    pub(super) fn draw_weighted(chance: &SeededRandom) -> Vec<Self> {
        let always = [(Self::Write, 16), (Self::Check, 8), (Self::Commit, 6), (Self::Undelete, 6)];
        let sometimes = [
            (Self::Abort, 6),
            (Self::Fence, 2),
            (Self::Abandon, 1),
            (Self::Overflow, 4),
            (Self::StageOffset, 6),
            (Self::ResetOffset, 4),
            (Self::DeleteOffset, 2),
            (Self::DeleteGroup, 2),
            (Self::Delete, 3),
            (Self::DeleteRecords, 2),
            (Self::Compact, 3),
            (Self::OutlastMarkers, 4),
            (Self::Drain, 4),
            (Self::Purge, 1),
            (Self::Recreate, 1),
            (Self::MoveLeader, 2),
            (Self::MoveCoordinator, 2),
            (Self::Pause, 1),
        ];
        // This one takes up most of a run.
        let rarely = chance.one_in(5).then_some((Self::ReturnStale, 3));
        let drawn = always.into_iter().chain(rarely).chain(sometimes.into_iter().filter(|_| !chance.one_in(3)));
        drawn.flat_map(|(action, weight)| std::iter::repeat_n(action, weight)).collect()
    }

    fn applies_to(self, log: &Log) -> bool {
        let is_queue = matches!(log.kind, Kind::Queue { .. });
        match self {
            Self::Commit
            | Self::Abort
            | Self::Fence
            | Self::DeleteGroup
            | Self::MoveCoordinator
            | Self::Pause => true,
            Self::Undelete | Self::Recreate => log.is_deleted,
            _ if log.is_deleted => false,
            Self::Write => log.room() > 0,
            Self::Overflow => {
                matches!(log.kind, Kind::Queue { overflows: true, .. }) && log.due().len() == log.live().count()
            }
            Self::Delete => !is_queue,
            Self::Drain | Self::Purge => is_queue,
            Self::DeleteRecords => log.kind == Kind::Plain,
            Self::Compact => log.kind == Kind::Table,
            Self::OutlastMarkers => log.kind == Kind::Table && log.has_open_after_gap(),
            Self::ReturnStale => is_queue && !log.due().is_empty(),
            // The model does not know where a window begins.
            Self::StageOffset | Self::ResetOffset => log.kind != Kind::Window,
            Self::Check | Self::Abandon | Self::DeleteOffset | Self::MoveLeader => true,
        }
    }
}

impl Mix<'_> {
    /// Does nothing if the action makes no sense for the log with this number.
    pub(super) async fn act(&mut self, action: Action, number: usize) {
        let (calls, log) = (self.calls, &mut self.model.logs[number]);
        if !action.applies_to(log) {
            return;
        }
        let (admin, name, index) = (calls.client.admin(), log.topic.clone(), log.index);
        let writer = *self.chance.pick(&TRANSACTIONAL_WRITERS);
        calls.shared.trace.note(format_args!("mix: {action:?} of {log}, a {:?}", log.kind));
        match action {
            Action::Write => {
                let count = log.room().min(*self.chance.pick(&[1, 1, 3, 8]));
                self.write(number, *self.chance.pick(&Writer::ALL), count).await;
            }
            Action::Overflow => {
                self.write(number, Writer::Plain, 8).await;
                self.model.logs[number].drop_overflow();
                calls.check(&self.model, number).await;
            }
            Action::Abandon => _ = self.abandon(number).await,
            Action::Check => calls.check(&self.model, number).await,
            Action::Drain => calls.drain(log).await,
            Action::Purge => {
                // A purge spares the messages whose marker is still on its way.
                calls.check(&self.model, number).await;
                calls.until_prompt(|| admin.purge_queue(&name)).await;
                self.model.logs[number].finish_due();
            }
            Action::Recreate => self.recreate(number).await,
            Action::Commit => self.end_transaction(writer, Outcome::Committed).await,
            Action::Abort => self.end_transaction(writer, Outcome::Aborted).await,
            Action::Fence => {
                self.producers[writer as usize] = self.start_writer(writer).await;
                self.model.end_transaction(writer, Outcome::Aborted);
            }
            Action::StageOffset => self.stage_offset(number).await,
            Action::ResetOffset => self.reset_offset(number, Some(self.any_offset(number))).await,
            Action::DeleteOffset => self.reset_offset(number, None).await,
            Action::DeleteGroup => {
                calls.until_prompt(|| or_gone(admin.delete_group(GROUP))).await;
                self.model.logs.iter_mut().for_each(|log| log.reset_group(None));
            }
            Action::Delete => {
                let request = DeleteTopicRequest { topic: name, topic_id: log.topic_id.clone() };
                calls.until_prompt(|| or_gone(admin.delete_topic(request.clone()))).await;
                self.model.siblings(number).for_each(|log| log.is_deleted = true);
            }
            Action::Undelete => self.undelete(number).await,
            Action::DeleteRecords => self.delete_records(number).await,
            // The model allows for compaction and new leaders at any time, so the outcome does not matter.
            Action::Compact => _ = timeout(PROMPT_WITHIN, admin.compact_partition(&name, index)).await,
            Action::OutlastMarkers => {
                let _ = timeout(PROMPT_WITHIN, admin.compact_partition(&name, index)).await;
                sleep(MARKER_LIFETIME).await;
                calls.check(&self.model, number).await;
            }
            Action::ReturnStale => {
                calls.return_stale_message(log, 1 + self.chance.below(calls.shared.load.nodes)).await;
                calls.drain(log).await;
            }
            Action::MoveLeader => self.move_leader(name, index.0).await,
            Action::MoveCoordinator => {
                self.move_leader(GROUPS_TOPIC.to_owned(), self.chance.below(GROUP_SHARDS.into()) as u32).await
            }
            Action::Pause => sleep(Duration::from_millis(self.chance.below(5000))).await,
        }
    }

    fn any_version(&self) -> TransactionVersion {
        *self.chance.pick(&[TransactionVersion::One, TransactionVersion::Two])
    }

    pub(super) async fn start_writer(&self, writer: Writer) -> Producer {
        let (id, version) = ((writer != Writer::Plain).then(|| format!("{writer:?}")), self.any_version());
        self.calls
            .until_prompt(|| self.calls.kafka.init_producer(id.clone(), TRANSACTION_TIMEOUT_MS, version))
            .await
    }

    /// Nobody may ever see these records, so the model need not know whether they were written.
    async fn abandon(&self, number: usize) -> Result<Offset, Problem> {
        let (kafka, log) = (&self.calls.kafka, &self.model.logs[number]);
        let producer =
            kafka.init_producer(Some("Abandoned".to_owned()), ABANDONED_TIMEOUT_MS, self.any_version()).await?;
        kafka.add_partition(&producer, log).await?;
        kafka.produce(&producer, log, &[0; 20], Some(VALUE)).await
    }

    async fn write(&mut self, number: usize, writer: Writer, count: usize) {
        let (calls, producer, log) =
            (self.calls, &mut self.producers[writer as usize], &mut self.model.logs[number]);
        let is_tombstone = log.kind == Kind::Table && self.chance.one_in(4);
        let keys: Vec<u8> = (0..count).map(|_| self.chance.below(KEYS) as u8).collect();
        let mut outcome = Outcome::Committed;
        if writer != Writer::Plain {
            calls.until_ok(|| calls.kafka.add_partition(producer, log)).await;
            self.model.open.insert(writer);
            outcome = Outcome::Open(writer);
        }
        let first = calls
            .until_ok(|| calls.kafka.produce(producer, log, &keys, (!is_tombstone).then_some(VALUE)))
            .await;
        calls.shared.trace.note(format_args!("mix: {writer:?} wrote {keys:?} at {first}"));
        producer.advance(log, count);
        log.records.extend((first.0..).zip(keys).map(|(offset, key)| Record {
            offset: Offset(offset),
            key,
            is_tombstone,
            outcome,
        }));
    }

    pub(super) async fn end_transaction(&mut self, writer: Writer, outcome: Outcome) {
        if self.model.open.contains(&writer) {
            let (calls, producer) = (self.calls, &mut self.producers[writer as usize]);
            let answer = calls.until_prompt(|| calls.kafka.end_transaction(producer, outcome)).await;
            producer.note_end(&answer);
            calls.shared.trace.note(format_args!("mix: {writer:?} is {outcome:?}"));
            self.model.end_transaction(writer, outcome);
        }
    }

    async fn stage_offset(&mut self, number: usize) {
        let (calls, offset) = (self.calls, self.any_offset(number));
        let (producer, log) = (&self.producers[Writer::Processor as usize], &mut self.model.logs[number]);
        calls.until_prompt(|| calls.kafka.stage_offset(producer, log, offset)).await;
        log.staged = Some(offset);
        self.model.open.insert(Writer::Processor);
    }

    /// Deletes the group's offset if there is no new one.
    async fn reset_offset(&mut self, number: usize, offset: Option<Offset>) {
        let (admin, log) = (self.calls.client.admin(), &mut self.model.logs[number]);
        let reset = || async {
            let partition = log.partition();
            match offset {
                Some(offset) => admin.reset_offsets(GROUP, &[(partition, offset)]).await?.remove(0),
                None => match admin.delete_offsets(GROUP, &[partition]).await {
                    Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => Ok(()),
                    deleted => deleted?.remove(0),
                },
            }
        };
        self.calls.until_prompt(reset).await;
        log.reset_group(offset);
    }

    /// Creates the topic anew if the cluster had a reason to erase it early.
    async fn undelete(&mut self, number: usize) {
        let (calls, log) = (self.calls, &mut self.model.logs[number]);
        let admin = calls.client.admin();
        let request = UndeleteTopicRequest {
            topic: log.topic.clone(),
            topic_id: log.topic_id.clone(),
            ..Default::default()
        };
        let is_back = || async {
            match admin.undelete_topic(request.clone()).await {
                Ok(_) => Ok(true),
                // An earlier attempt has succeeded.
                Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(true),
                Err(error) if is_gone(&error) => match admin.describe_topic(&request.topic, true).await {
                    Err(error) if is_gone(&error) && calls.shared.load.may_erase_early => Ok(false),
                    described => described.map(|_| true),
                },
                Err(error) => Err(error),
            }
        };
        self.model.siblings(number).for_each(|log| log.is_deleted = false);
        if !calls.until_prompt(is_back).await {
            calls.shared.trace.note(format_args!("mix: {} was erased, and begins anew", request.topic));
            self.recreate(number).await;
        }
    }

    async fn recreate(&mut self, number: usize) {
        let logs: Vec<&mut Log> = self.model.siblings(number).collect();
        create(self.calls, &self.chance, logs[0], logs.len()).await;
        let topic_id = self.calls.next_id(logs[0]).await;
        for log in logs {
            *log = Log { topic_id: topic_id.clone(), ..Log::new(log.topic.clone(), log.index, log.kind) };
        }
    }

    async fn delete_records(&mut self, number: usize) {
        let (admin, before) = (self.calls.client.admin(), self.any_offset(number));
        let log = &mut self.model.logs[number];
        let partitions = vec![DeleteRecordsPartition { partition: log.index.0, before_offset: before.0 }];
        let request = DeleteRecordsRequest { topic: log.topic.clone(), partitions, ..Default::default() };
        self.calls.until_ok(|| admin.delete_records(request.clone())).await;
        log.start = log.start.max(before);
    }

    async fn move_leader(&self, topic: String, partition: u32) {
        let to_node_id = 1 + self.chance.below(self.calls.shared.load.nodes);
        let request = TransferLeaderRequest { topic, partition, to_node_id, ..Default::default() };
        let _ = timeout(PROMPT_WITHIN, self.calls.client.admin().transfer_leader(request)).await;
    }

    /// Returns a position that a reader of the topic could have.
    fn any_offset(&self, number: usize) -> Offset {
        let log = &self.model.logs[number];
        let positions: Vec<Offset> = log.due().into_iter().map(Offset::next).chain([log.start]).collect();
        *self.chance.pick(&positions)
    }
}

/// Accepts that there is nothing to delete.
async fn or_gone<T>(deletion: impl Future<Output = Result<T, ClientError>>) -> Result<(), Problem> {
    match deletion.await {
        Err(error) if !is_gone(&error) => Err(error.into()),
        _ => Ok(()),
    }
}

fn is_gone(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::UnknownGroup | ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
    )
}
