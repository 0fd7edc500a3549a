//! Clients that read, watch and write single keys of a keyed topic, while it is compacted, cut, tiered and restored,
//! erases other keys, and loses its index files. A [`KeyHistory`] for each partition checks all answers at the end.

mod erasure;
mod index_faults;
mod reader;
mod restore;
mod writer;

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use highwater_client::v1::{
    CreateTopicRequest, DeleteRecordsPartition, DeleteRecordsRequest, TransferLeaderRequest,
};
use highwater_histories::{Cleanup, KeyHistory};
use highwater_records::partition_for_key;
use highwater_types::{Offset, PartitionIndex};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use self::reader::KeyReader;
use super::WAIT_MS;
use super::stub::Stub;
use crate::clients::mix::{Calls, PROMPT_WITHIN, Problem};
use crate::clients::{REPLICAS, Shared};
use crate::queue_checker::now;

const TOPIC: &str = "stub-keys";
/// The first keys get half of all calls.
const HOT_KEYS: u64 = 2;
const KEYS: u64 = 30;
const WRITERS: u32 = 4;
/// Where tombstones are dropped at all.
const TOMBSTONE_LIFE: Duration = Duration::from_secs(1);

/// What a seed draws. The field names are part of the trace.
#[derive(Debug)]
struct Settings {
    partitions: u32,
    cleanup: Cleanup,
    /// True if the oldest records are deleted now and then.
    deletes: bool,
    filler_records_per_second: u64,
}

/// What the clients share.
struct Keys<'a> {
    stub: &'a Stub<'a>,
    settings: Settings,
    /// By partition.
    histories: Vec<Mutex<KeyHistory>>,
}

impl Settings {
    fn draw(shared: &Shared) -> Self {
        let chance = shared.chance("keyed topic");
        let cleanup =
            *chance.pick(&[Cleanup::Nothing, Cleanup::Nothing, Cleanup::Superseded, Cleanup::Tombstones]);
        Self {
            partitions: *chance.pick(&[1, 1, 2]),
            cleanup,
            deletes: cleanup == Cleanup::Nothing && chance.one_in(2),
            // Enough for a few index files, for a merge, or for none.
            filler_records_per_second: *chance.pick(&[1200, 5000, 1200, 20]),
        }
    }
}

pub(super) async fn prepare(calls: &Calls<'_>) {
    let Settings { partitions, cleanup, .. } = Settings::draw(calls.shared);
    // No clock jumps by a year.
    let life = if cleanup == Cleanup::Tombstones { TOMBSTONE_LIFE } else { Duration::from_secs(365 * 86_400) };
    let configs = [
        ("keyed", "true"),
        ("cleanup.policy", if cleanup == Cleanup::Nothing { "delete" } else { "compact" }),
        ("delete.retention.ms", &life.as_millis().to_string()),
        ("segment.bytes", *calls.shared.chance("keyed segments").pick(&["4096", "32768", "1048576"])),
    ];
    let request = CreateTopicRequest {
        name: TOPIC.to_owned(),
        partitions,
        replication_factor: REPLICAS,
        configs: configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        ..Default::default()
    };
    let admin = calls.client.admin();
    calls.until_ok(|| admin.create_topic_if_missing(request.clone())).await;
}

pub(super) async fn run(stub: &Stub<'_>) -> Result<(), Problem> {
    let settings = Settings::draw(stub.shared);
    stub.shared.trace.note(format_args!("{TOPIC}: {settings:?}"));
    let histories = (0..settings.partitions).map(|_| Mutex::new(KeyHistory::new(settings.cleanup))).collect();
    let keys = &Keys { stub, settings, histories };
    let watched = [(0, false), (1, true), (HOT_KEYS, false)];
    let (mut readers, ..) = tokio::try_join!(
        try_join_all(watched.map(|(key, only_latest)| keys.watch(key, only_latest))),
        try_join_all((0..WRITERS).map(|number| writer::compete(keys, number))),
        Box::pin(writer::duel(keys)),
        Box::pin(writer::fill(keys)),
        Box::pin(keys.administer()),
        Box::pin(erasure::run(keys)),
        Box::pin(index_faults::inject(stub)),
        Box::pin(restore::check_copy(keys)),
    )?;
    for only_latest in [false, true] {
        readers.extend((0..KEYS).map(|key| KeyReader::new(keys, TOPIC, key, only_latest)));
    }
    try_join_all(readers.iter_mut().map(KeyReader::read_all)).await?;
    for (partition, history) in keys.histories.iter().enumerate() {
        let checked = history.lock().check();
        checked.map_err(|(violation, what)| Problem(violation, format!("{TOPIC}-{partition}: {what}")))?;
    }
    Ok(())
}

impl Keys<'_> {
    /// Returns the watcher after the faults. It has yet to read the last records.
    async fn watch(&self, key: u64, only_latest: bool) -> Result<KeyReader<'_>, Problem> {
        let mut reader = KeyReader::new(self, TOPIC, key, only_latest);
        while self.stub.shared.is_loading() {
            reader.read_to_end(WAIT_MS).await?;
            self.stub.pause(0..400).await;
        }
        Ok(reader)
    }

    /// Moves leaders, erases and deletes. The checks allow for each of these, so no outcome matters.
    async fn administer(&self) -> Result<(), Problem> {
        let (stub, admin) = (self.stub, self.stub.calls.client.admin());
        while stub.shared.is_loading() {
            let (topic, partition) = (TOPIC.to_owned(), stub.chance.below(self.histories.len() as u64) as u32);
            if stub.chance.one_in(2) {
                let to_node_id = 1 + stub.chance.below(stub.shared.load.nodes);
                let request = TransferLeaderRequest { topic, partition, to_node_id, ..Default::default() };
                let _ = timeout(PROMPT_WITHIN, admin.transfer_leader(request)).await;
            } else if self.settings.cleanup != Cleanup::Nothing {
                let below =
                    timeout(PROMPT_WITHIN, admin.compact_partition(TOPIC, PartitionIndex(partition))).await;
                stub.shared.trace.note(format_args!("{TOPIC}-{partition} erases below {below:?}"));
            } else if self.settings.deletes {
                let history = &self.histories[partition as usize];
                let before_offset = stub.chance.below(history.lock().known_end().0 as u64 + 1) as i64;
                history.lock().deleting(Offset(before_offset));
                stub.shared.trace.note(format_args!("{TOPIC}-{partition} deletes below {before_offset}"));
                let partitions = vec![DeleteRecordsPartition { partition, before_offset }];
                let request = DeleteRecordsRequest { topic, partitions, ..Default::default() };
                let _ = timeout(PROMPT_WITHIN, admin.delete_records(request)).await;
            }
            stub.pause(200..2000).await;
        }
        Ok(())
    }

    fn draw_key(&self) -> u64 {
        self.stub.chance.below(if self.stub.chance.one_in(2) { HOT_KEYS } else { KEYS })
    }

    fn partition_of(&self, key: &[u8]) -> u32 {
        partition_for_key(key, self.settings.partitions).0
    }

    fn history_of(&self, key: u64) -> MutexGuard<'_, KeyHistory> {
        self.histories[self.partition_of(&key_bytes(key)) as usize].lock()
    }

    /// Returns whether a tombstone that was written at that time may be gone.
    fn is_slow(&self, since: Duration) -> bool {
        // Nodes only estimate each other's clocks.
        !self.stub.shared.has_right_clocks || now() - since > TOMBSTONE_LIFE - Duration::from_millis(100)
    }
}

/// The first key is empty, and each is a prefix of the next.
fn key_bytes(key: u64) -> Bytes {
    vec![b'k'; key as usize].into()
}
