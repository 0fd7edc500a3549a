//! In a seed with a bucket, restores the keyed topic under load. The keys of the copy must have their histories, and
//! their conditions must work at offsets that the original uses for other records.

use futures_util::future::try_join_all;
use highwater_checker::Violation;
use highwater_client::v1::WriteRequest;
use highwater_histories::{Cleanup, Moment};
use highwater_types::ErrorCode;

use super::reader::KeyReader;
use super::writer::record_of;
use super::{KEYS, Keys, TOPIC};
use crate::clients::load::ONE_REPLICA;
use crate::clients::mix::Problem;
use crate::clients::mix::stubs::writers::new_token;
use crate::clients::{Phase, backups};
use crate::queue_checker::now;

const COPY: &str = "stub-keys-restored";
/// Every so many keys of the copy are written.
const WRITTEN_EVERY: u64 = 5;

pub(super) async fn check_copy(keys: &Keys<'_>) -> Result<(), Problem> {
    let (stub, shared) = (keys.stub, keys.stub.shared);
    if !shared.load.has_bucket {
        return Ok(());
    }
    // That topic exists unless a fault may cost a disk, which could leave the copy without a majority.
    match shared.load.topics.contains_key(ONE_REPLICA) {
        true => stub.pause(4000..14_000).await,
        false => shared.reach(Phase::Settle).await,
    }
    let moments: Vec<Moment> = (0..KEYS).map(|key| keys.history_of(key).now()).collect();
    let is_complete = backups::restore_as(shared, &stub.calls.client, TOPIC, COPY).await;
    // A node that has not heard of the copy yet may say that there is none.
    shared.reach(Phase::Settle).await;
    let check = |(key, moment)| check_key(keys, key, if is_complete { moment } else { Moment::default() });
    try_join_all((0..KEYS).zip(moments).map(check)).await.map(drop)
}

async fn check_key(keys: &Keys<'_>, key: u64, copied_after: Moment) -> Result<(), Problem> {
    let (stub, who, since) = (keys.stub, format!("writer of key {key} in {COPY}"), now());
    let mut reader = KeyReader::new(keys, COPY, key, key % 2 == 1);
    reader.copied_after = Some(copied_after);
    let read = reader.read_all().await?;
    if !key.is_multiple_of(WRITTEN_EVERY) {
        return Ok(());
    }
    let mut request = WriteRequest {
        topic: COPY.to_owned(),
        records: vec![record_of(key, 0, false)],
        token: new_token(stub, &who, COPY).await?,
        per_key: true,
        ..Default::default()
    };
    // Nobody else writes this key, so only the end of the read is right, and only once.
    let value = read.records.last().filter(|record| !record.is_tombstone).map(|record| (record.offset, false));
    for (expected, is_right) in value.into_iter().chain([(read.offsets.end, true), (read.offsets.end, false)]) {
        request.expected_offset = Some(expected.0);
        match stub.try_call(&who, &request, &[ErrorCode::OffsetMismatch]).await?.0 {
            Some(response) if is_right => request.token = response.token,
            None if !is_right => {}
            None if keys.settings.cleanup == Cleanup::Tombstones && keys.is_slow(since) => break,
            outcome => {
                let what = format!("{who} expected {expected} and got {outcome:?}, after {read:?}");
                return Err(Problem(Violation::WrongCondition, what));
            }
        }
    }
    Ok(())
}
