//! Writers with conditions per key, plain and in transactions, and one that fills the log. Each learns the outcome of
//! every write.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use highwater_checker::Violation;
use highwater_client::v1::{
    EndTransactionRequest, Header, InitTransactionsRequest, NewRecord, TransactionHandle, WriteRequest,
    WriteResponse,
};
use highwater_histories::{Cleanup, KeyRecord};
use highwater_types::{ErrorCode, Offset};
use tokio::time::sleep;

use super::reader::KeyReader;
use super::{Keys, TOPIC, key_bytes};
use crate::clients::mix::stubs::writers::new_token;
use crate::clients::mix::{Problem, RETRY_INTERVAL};
use crate::queue_checker::now;

/// Rivals write at multiples of this time, so that their writes are in flight together.
const ROUND_MS: u64 = 200;
/// Longer than a run.
const TRANSACTION_TIMEOUT_MS: u32 = 600_000;
const BEYOND_THE_END: Offset = Offset(1 << 40);
const RECORDS_MAX: u64 = 3;
/// The calls of a duel are sent within this time, and the last one is given up as fast. A commit takes about 10 ms.
const DUEL_STEP_MS: u64 = 7;
/// Requests overtake each other, so it takes several to get one between the rivals.
const BLOCKERS: u32 = 3;
/// Compaction removes most of the filler, and keeps some.
const FILLER_KEYS: u64 = 3000;
/// More than an index file needs.
const FILLER_RECORDS_MAX: u64 = 5000;

/// A token, and the transaction that it serves.
struct Writer<'a> {
    keys: &'a Keys<'a>,
    who: String,
    request: WriteRequest,
    /// A key and the number of each write that the current transaction has stored.
    stored: Vec<(u64, usize)>,
    /// The offset after the writer's last record of each key, and when that was sent.
    own_ends: BTreeMap<u64, (Offset, Duration)>,
    /// True if it gives up the first attempt of the next write.
    is_impatient: bool,
}

/// The first writer uses transactions, and so does the second in some seeds. Each ends with a write after the faults.
pub(super) async fn compete(keys: &Keys<'_>, number: u32) -> Result<(), Problem> {
    let (stub, mut writer) = (keys.stub, Writer::new(keys, format!("key writer {number}")).await?);
    if number == 0 || (number == 1 && stub.chance.one_in(2)) {
        writer.request.transaction = writer.init_transactions().await?;
    }
    loop {
        let is_last = !stub.shared.is_loading();
        writer.decide_and_write().await?;
        if writer.request.transaction.is_some() && (is_last || stub.chance.one_in(2)) {
            writer.end_transaction().await?;
        }
        if is_last {
            return Ok(());
        }
    }
}

/// Two rivals write one key with the same expected offset. Requests between theirs hold up the partition's queue until
/// the first write is committed. The second rival goes away while its write waits there, and then repeats it.
pub(super) async fn duel(keys: &Keys<'_>) -> Result<(), Problem> {
    let stub = keys.stub;
    let mut first = Writer::new(keys, "first rival".to_owned()).await?;
    let mut second = Writer::new(keys, "second rival".to_owned()).await?;
    while stub.shared.is_loading() {
        let (key, since) = (keys.draw_key(), now());
        let expected = KeyReader::new(keys, TOPIC, key, true).read_to_end(0).await?.offsets.end;
        // A condition on the whole partition waits for all batches in flight. This one then always fails.
        let blocker = &WriteRequest {
            topic: TOPIC.to_owned(),
            records: first.draw_filler(key, 1),
            expected_offset: Some(BEYOND_THE_END.0),
            ..Default::default()
        };
        let blockers = join_all((0..BLOCKERS).map(|_| async move {
            stub.pause(0..DUEL_STEP_MS).await;
            stub.send_once(blocker).await;
        }));
        second.is_impatient = stub.misbehaves(1);
        let late = async {
            stub.pause(2..DUEL_STEP_MS).await;
            second.write(vec![key], expected, since).await
        };
        let (early, _, late) = tokio::join!(first.write(vec![key], expected, since), blockers, late);
        early.and(late)?;
        stub.pause(0..300).await;
    }
    Ok(())
}

/// Writes large batches without a condition, so that index files are written and merged. Each has some checked records.
pub(super) async fn fill(keys: &Keys<'_>) -> Result<(), Problem> {
    let (stub, mut writer) = (keys.stub, Writer::new(keys, "filler".to_owned()).await?);
    let mut filled_until = now();
    while stub.shared.is_loading() {
        // It makes up for an outage, because a seed with many faults would otherwise have no index.
        let due = (now() - filled_until).as_millis() as u64 * keys.settings.filler_records_per_second / 1000;
        filled_until = now();
        let written = writer.draw_neighbors(keys.draw_key());
        let write = keys.history_of(written[0]).sending(written.clone(), None);
        let mut records = writer.draw_filler(written[0], due.min(FILLER_RECORDS_MAX));
        for key in written {
            records
                .insert(stub.chance.below(records.len() as u64 + 1) as usize, writer.draw_record(key, write));
        }
        writer.request.records = records;
        let response = stub.call(&writer.who, &writer.request).await?.0;
        writer.acknowledge(write, response)?;
        stub.pause(100..600).await;
    }
    Ok(())
}

pub(super) fn record_of(key: u64, write: usize, is_tombstone: bool) -> NewRecord {
    let number = Bytes::from(write.to_string());
    let headers = vec![Header { key: "write".to_owned(), value: Some(number.clone()) }];
    NewRecord {
        key: Some(key_bytes(key)),
        value: (!is_tombstone).then_some(number),
        headers,
        ..Default::default()
    }
}

impl<'a> Writer<'a> {
    async fn new(keys: &'a Keys<'a>, who: String) -> Result<Self, Problem> {
        let token = new_token(keys.stub, &who, TOPIC).await?;
        let request = WriteRequest { topic: TOPIC.to_owned(), token, ..Default::default() };
        Ok(Self { keys, who, request, stored: Vec::new(), own_ends: BTreeMap::new(), is_impatient: false })
    }

    /// Takes another id after a repeated call, whose earlier attempt could still fence the producer.
    async fn init_transactions(&self) -> Result<Option<TransactionHandle>, Problem> {
        loop {
            let transactional_id = format!("{} at {:?}", self.who, now());
            let request = InitTransactionsRequest { transactional_id, timeout_ms: TRANSACTION_TIMEOUT_MS };
            let (started, attempt) = self.keys.stub.call(&self.who, &request).await?;
            if attempt.is_first {
                return Ok(started.next);
            }
        }
    }

    async fn end_transaction(&mut self) -> Result<(), Problem> {
        let (keys, stub) = (self.keys, self.keys.stub);
        stub.pause(0..300).await;
        let commit = !self.stored.is_empty() && !stub.chance.one_in(3);
        let began: Vec<_> = self.stored.iter().map(|(key, _)| keys.history_of(*key).now()).collect();
        let request = EndTransactionRequest { transaction: self.request.transaction.take(), commit };
        let (ended, attempt) = stub.call(&self.who, &request).await?;
        stub.shared
            .trace
            .note(format_args!("{}: the end {attempt} of {:?} commits: {commit}", self.who, self.stored));
        self.request.transaction = ended.next;
        for ((key, write), began) in self.stored.drain(..).zip(began) {
            keys.history_of(key).ended(write, began, commit);
        }
        Ok(())
    }

    async fn decide_and_write(&mut self) -> Result<(), Problem> {
        let (keys, chance) = (self.keys, &self.keys.stub.chance);
        let (key, since) = (keys.draw_key(), now());
        let (expected, since) = match (chance.below(30), self.own_ends.get(&key)) {
            (0, _) => (BEYOND_THE_END, since),
            (1..6, _) => (Offset::ZERO, since),
            (6..14, Some(own)) => *own,
            _ => (KeyReader::new(keys, TOPIC, key, chance.one_in(2)).read_to_end(0).await?.offsets.end, since),
        };
        let written = self.draw_neighbors(key);
        sleep(Duration::from_millis(ROUND_MS - now().as_millis() as u64 % ROUND_MS)).await;
        self.write(written, expected, since).await
    }

    /// Writes a record for each of the `written` keys. `since` is a time before `expected` was the end.
    async fn write(&mut self, written: Vec<u64>, expected: Offset, since: Duration) -> Result<(), Problem> {
        let (keys, key) = (self.keys, written[0]);
        let (write, sent_at) = (keys.history_of(key).sending(written.clone(), Some(expected)), now());
        self.request.records = written.iter().map(|key| self.draw_record(*key, write)).collect();
        (self.request.expected_offset, self.request.per_key) = (Some(expected.0), true);
        if self.is_impatient {
            keys.stub.abandon(&self.request, 1..DUEL_STEP_MS).await;
            sleep(RETRY_INTERVAL).await;
        }
        let (response, attempt) =
            keys.stub.try_call(&self.who, &self.request, &[ErrorCode::OffsetMismatch]).await?;
        let what = format!("{}: write {write} {attempt} for keys {written:?} expects {expected}", self.who);
        keys.stub.shared.trace.note(what);
        if response.is_none() {
            keys.history_of(key).mismatched(write, keys.is_slow(since));
        }
        let response = match response {
            None if self.is_impatient || !attempt.is_first || attempt.is_replayed => {
                self.outrun_copies(key).await?
            }
            response => response,
        };
        if let Some(response) = response {
            let records = self.acknowledge(write, response)?;
            self.own_ends.extend(records.iter().map(|record| (record.key, (record.offset.next(), sent_at))));
            self.stored.extend(self.request.transaction.is_some().then_some((key, write)));
        }
        Ok(())
    }

    /// The cause of a mismatch can pass, like an open transaction, and a late copy of the request is then stored. Using
    /// the token for other records prevents that. Returns the response to the request if a copy was faster.
    async fn outrun_copies(&mut self, key: u64) -> Result<Option<WriteResponse>, Problem> {
        // With more records, it cannot pass for a retry.
        let records = self.draw_filler(key, RECORDS_MAX + 1);
        let other = WriteRequest { records, expected_offset: None, per_key: false, ..self.request.clone() };
        let stub = self.keys.stub;
        match stub.try_call(&self.who, &other, &[ErrorCode::OutOfOrderSequence]).await?.0 {
            Some(response) => self.request.token = response.token,
            None => return Ok(Some(stub.call(&self.who, &self.request).await?.0)),
        }
        Ok(None)
    }

    /// Returns the records that are checked.
    fn acknowledge(&mut self, write: usize, response: WriteResponse) -> Result<Vec<KeyRecord>, Problem> {
        let (keys, sent) = (self.keys, &self.request.records);
        if response.offsets.len() != sent.len() {
            return Err(Problem(Violation::Corrupted, format!("{}: write {write} got {response:?}", self.who)));
        }
        let checked = sent.iter().zip(response.offsets).filter(|(record, _)| !record.headers.is_empty());
        let stored = |(record, offset): (&NewRecord, i64)| {
            let key = record.key.as_ref().map_or(0, Bytes::len) as u64;
            KeyRecord { offset: Offset(offset), key, write, is_tombstone: record.value.is_none() }
        };
        let records: Vec<_> = checked.map(stored).collect();
        keys.stub.shared.trace.note(format_args!("{}: stored {records:?}", self.who));
        keys.history_of(records[0].key).stored(&records);
        self.request.token = response.token;
        Ok(records)
    }

    /// Returns the key, and sometimes more of its partition. A key can repeat.
    fn draw_neighbors(&self, key: u64) -> Vec<u64> {
        let (keys, chance) = (self.keys, &self.keys.stub.chance);
        let mut written = vec![key];
        for _ in 1..*chance.pick(&[1, 1, RECORDS_MAX]) {
            let other = if chance.one_in(2) { key } else { keys.draw_key() };
            if keys.partition_of(&key_bytes(other)) == keys.partition_of(&key_bytes(key)) {
                written.push(other);
            }
        }
        written
    }

    fn draw_record(&self, key: u64, write: usize) -> NewRecord {
        record_of(key, write, self.keys.stub.chance.one_in(4))
    }

    /// Returns records for the partition of `key`. Unless the topic is compacted, some have no key.
    fn draw_filler(&self, key: u64, count: u64) -> Vec<NewRecord> {
        let (keys, chance) = (self.keys, &self.keys.stub.chance);
        let partition = keys.partition_of(&key_bytes(key));
        let names = std::iter::repeat_with(|| Bytes::from(chance.below(FILLER_KEYS).to_string()));
        let record = |name| NewRecord {
            key: (keys.settings.cleanup != Cleanup::Nothing || !chance.one_in(10)).then_some(name),
            value: Some(Bytes::new()),
            partition: Some(partition),
            ..Default::default()
        };
        names.filter(|name| keys.partition_of(name) == partition).take(count as usize).map(record).collect()
    }
}
