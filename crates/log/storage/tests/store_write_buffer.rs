//! Tests committed batches that are only in the journal and in memory (R12). `store_power_cuts.rs` also crashes them at
//! random points.

use std::time::Duration;

use highwater_storage::{Durability, NewPayload};
use highwater_types::Offset;
use highwater_types::limits::{WRITE_BUFFER_BYTES_MAX, WRITE_BUFFER_MS_MAX};

use crate::support::one_group::*;
use crate::support::*;

async fn append_and_apply(node: &mut Node, bytes: usize) -> Result<(), String> {
    node.append(1, bytes).await?;
    apply_buffered_to(&node.log, node.log.bounds().1.unwrap().index.0)
}

/// Returns a node whose first batch is in the file, and whose next five are in the buffer.
async fn with_buffered_batches(seed: u64) -> Node {
    let mut node = Node::new(seed);
    append_and_apply(&mut node, SMALL).await.unwrap();
    let written = written_bytes(&node);
    for _ in 0..5 {
        append_and_apply(&mut node, SMALL).await.unwrap();
    }
    assert_eq!(written_bytes(&node), written);
    node
}

fn written_bytes(node: &Node) -> u64 {
    node.disk.read_cached(first_segment()).unwrap().len() as u64
}

fn published_bytes(node: &Node) -> u64 {
    node.log.segments().unwrap().size_bytes()
}

#[tokio::test(start_paused = true)]
async fn readers_get_the_same_batches_from_the_buffer_and_later_from_the_file() {
    let node = with_buffered_batches(1).await;
    let (segments, end) = (node.log.segments().unwrap(), node.log.watermarks().high_watermark());
    let read_from_each_offset = || -> Vec<_> {
        let limits =
            (0..end.0).flat_map(|from| [1, 300, usize::MAX].map(|bytes_max| (Offset(from), bytes_max)));
        limits.map(|(from, bytes_max)| segments.read(from, end, bytes_max).unwrap().slices.concat()).collect()
    };
    let buffered = read_from_each_offset();
    assert_eq!(look(&node.log).entries, node.acknowledged);
    assert!(written_bytes(&node) < published_bytes(&node), "a read writes nothing");

    tokio::time::sleep(Duration::from_millis(WRITE_BUFFER_MS_MAX + 1)).await;
    assert_eq!(buffered[2], node.disk.read_cached(first_segment()).unwrap());
    assert_eq!(buffered, read_from_each_offset());
}

#[tokio::test(start_paused = true)]
async fn a_buffer_is_written_when_it_is_full_and_after_each_pause() {
    let node = Node::without_direct_writes(1, Durability::Fsync);
    let log = node.store.create_group(partition(2), group_options(Durability::Fsync, 1 << 20)).unwrap();
    log.install(Box::new(Chain::default())).unwrap();
    let file =
        highwater_storage::layout::group_directory(partition(2)).join(first_segment().file_name().unwrap());
    let unwritten =
        || log.segments().unwrap().size_bytes() as usize - node.disk.read_cached(&file).unwrap().len();
    let mut most = 0;
    for index in 0..200 {
        let reservation = log.reserve(LARGE).unwrap();
        append(&log, vec![new_entry(1, index, NewPayload::Proposed(batch(&node.random, 2000)))]).await.unwrap();
        apply_buffered_to(&log, index).unwrap();
        drop(reservation);
        most = most.max(unwritten());
        if index % 70 == 69 {
            tokio::time::sleep(Duration::from_millis(WRITE_BUFFER_MS_MAX + 1)).await;
            assert_eq!(unwritten(), 0);
        }
    }
    assert!((WRITE_BUFFER_BYTES_MAX - LARGE..=WRITE_BUFFER_BYTES_MAX).contains(&most), "{most}");
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_writes_the_buffered_batches_that_it_lists() {
    for seed in 0..SEEDS {
        let node = with_buffered_batches(seed).await;
        node.store.checkpoint().await.unwrap();
        node.assert_survives_power_cuts(&format!("seed {seed}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_seal_a_scrub_and_a_direct_write_find_the_buffered_batches_in_the_file() {
    let node = with_buffered_batches(1).await;
    assert!(node.log.segments().unwrap().seal_active().unwrap());
    assert_eq!(written_bytes(&node), published_bytes(&node));

    let node = with_buffered_batches(1).await;
    let step = node.log.segments().unwrap().scrub(Offset(0)).unwrap().step(u64::MAX).unwrap();
    assert_eq!((step.is_done, step.is_damaged, step.bytes), (true, false, published_bytes(&node)));

    let mut node = with_buffered_batches(1).await;
    assert_eq!(node.append(1, LARGE).await, Ok(true));
    node.apply_all().unwrap();
    assert_eq!(written_bytes(&node), published_bytes(&node));
    node.assert_survives_power_cuts("");
}

#[tokio::test(start_paused = true)]
async fn batches_that_cannot_be_written_stay_readable_and_no_checkpoint_drops_them() {
    let node = with_buffered_batches(1).await;
    node.disk.fail_write(first_segment());
    tokio::time::sleep(Duration::from_millis(WRITE_BUFFER_MS_MAX + 1)).await;
    assert_eq!(look(&node.log).entries, node.acknowledged);
    let outcome = node.store.checkpoint().await;
    assert!(written_bytes(&node) < published_bytes(&node), "{outcome:?}");
    node.disk.clear_faults();
    node.assert_survives_power_cuts(&format!("{outcome:?}"));
}

/// Mixes buffered batches with direct writes, pauses, rolls and checkpoints.
async fn mix(node: &mut Node) -> Result<(), String> {
    for round in 0..9 {
        for bytes in [SMALL, SMALL, LARGE, SMALL, SMALL] {
            append_and_apply(node, bytes).await?;
        }
        match round % 3 {
            0 => tokio::time::sleep(Duration::from_millis(WRITE_BUFFER_MS_MAX + 1)).await,
            1 => node.store.checkpoint().await.map(drop).map_err(|error| error.to_string())?,
            _ => {}
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_at_any_operation_loses_no_buffered_batch() {
    for operations in 0.. {
        for seed in 0..2 {
            let mut node = Node::new(operations * 2 + seed);
            node.log.sync().await.unwrap();
            node.disk.crash_after_ops(operations);
            let outcome = mix(&mut node).await;
            if !node.disk.is_power_cut() {
                assert_eq!(outcome, Ok(()));
                assert!(node.log.segments().unwrap().segments().len() > 1);
                return;
            }
            node.assert_survives_power_cuts(&format!("{operations} operations, seed {seed}"));
        }
    }
}
