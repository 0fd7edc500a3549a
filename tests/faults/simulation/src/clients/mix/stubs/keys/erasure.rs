//! In half of the seeds, one client writes a key of its own, erases it, and creates it anew. Its history must always be
//! what was written since the last erasure. In the end, the partition must have no older record of it.
//!
//! The checks of all other keys show that they lose nothing.

use bytes::Bytes;
use highwater_checker::Violation;
use highwater_client::v1::{DescribeCompactionRequest, EraseKeyRequest, NewRecord, ReadRequest, WriteRequest};
use highwater_histories::Cleanup;
use tokio::time::sleep;

use super::{Keys, TOPIC};
use crate::clients::mix::stubs::writers::new_token;
use crate::clients::mix::{Problem, RETRY_INTERVAL};

const WHO: &str = "eraser";
const KEY: Bytes = Bytes::from_static(b"erased");

pub(super) async fn run(keys: &Keys<'_>) -> Result<(), Problem> {
    let stub = keys.stub;
    // A dropped tombstone or a deletion may rightly fail the condition of an erasure.
    let is_suitable = keys.settings.cleanup != Cleanup::Tombstones && !keys.settings.deletes;
    if !is_suitable || stub.shared.chance("key erasure").one_in(2) {
        return Ok(());
    }
    let record = NewRecord { key: Some(KEY), value: Some("an event".into()), ..Default::default() };
    let token = new_token(stub, WHO, TOPIC).await?;
    let mut write =
        WriteRequest { topic: TOPIC.to_owned(), records: vec![record], token, ..Default::default() };
    let (mut offsets, mut eraser) = (Vec::<i64>::new(), None);
    while stub.shared.is_loading() {
        if offsets.last() != eraser.as_ref() && stub.chance.one_in(3) {
            let expected_offset = offsets.last().map(|last| last + 1);
            let erase = EraseKeyRequest {
                topic: TOPIC.to_owned(),
                key: Some(KEY),
                expected_offset,
                ..Default::default()
            };
            eraser = stub.call(WHO, &erase).await?.0.offset;
            offsets = Vec::from_iter(eraser);
            stub.shared.trace.note(format_args!("{WHO}: erased at {eraser:?}"));
        } else {
            let written = stub.call(WHO, &write).await?.0;
            write.token = written.token;
            offsets.extend(written.offsets);
        }
        check(keys, &offsets, true).await?;
        stub.pause(0..600).await;
    }
    let Some(eraser) = eraser else { return Ok(()) };
    let partition = keys.partition_of(&KEY);
    let describe = DescribeCompactionRequest { topic: TOPIC.to_owned(), partition, ..Default::default() };
    loop {
        let replicas = stub.call(WHO, &describe).await?.0.replicas;
        if replicas.iter().all(|replica| replica.keys_erased_below_offset > eraser) {
            return check(keys, &offsets, false).await;
        }
        stub.calls.note(Problem::unavailable(format!("{WHO}: not erased up to {eraser}: {replicas:?}")));
        sleep(RETRY_INTERVAL).await;
    }
}

/// Reads the key by itself, or with its whole partition, where nothing hides a record that is still stored.
async fn check(keys: &Keys<'_>, expected: &[i64], only_key: bool) -> Result<(), Problem> {
    let stub = keys.stub;
    let from_start =
        ReadRequest { topic: TOPIC.to_owned(), partition_of_key: Some(KEY), only_key, ..Default::default() };
    let (mut request, mut found) = (from_start.clone(), Vec::new());
    loop {
        let page = stub.call(WHO, &request).await?.0;
        found.extend(page.records.iter().filter(|record| record.key == Some(KEY)).map(|record| record.offset));
        request.cursor = page.cursor;
        if page.held_back > 0 {
            // The eraser may be behind the open transaction.
            (request, found) = (from_start.clone(), Vec::new());
            stub.calls.note(Problem::unavailable(format!("{WHO}: the key is held back")));
            sleep(RETRY_INTERVAL).await;
        } else if page.is_at_end {
            break;
        }
    }
    let may_be_compacted = keys.settings.cleanup != Cleanup::Nothing && found.last() == expected.last();
    let violation = match found.iter().all(|offset| expected.contains(offset)) {
        true if found == expected || may_be_compacted => return Ok(()),
        true => Violation::Skipped,
        false => Violation::KeyReturned,
    };
    Err(Problem(
        violation,
        format!("{WHO} has read {found:?} instead of {expected:?}; only the key: {only_key}"),
    ))
}
