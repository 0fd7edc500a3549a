//! Tests record batches that bypass the journal (R26 to R28). `store_power_cuts.rs` also crashes them at random points.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_storage::disk::{Disk, SimDisk};
use highwater_storage::inspect::inspect;
use highwater_storage::journal::JournalOptions;
use highwater_storage::{Durability, LostBatch, NewPayload, RaftLogSnapshot, Store, StoreOptions, layout};
use highwater_types::RaftIndex;
use highwater_types::limits::DISK_RESERVE_BYTES;

use crate::support::one_group::*;
use crate::support::*;

#[tokio::test]
async fn only_large_synced_batches_bypass_the_journal_and_only_once_allowed() {
    let mut node = Node::without_direct_writes(1, Durability::Fsync);
    assert_eq!(node.append(1, LARGE).await, Ok(false), "it is not allowed yet");
    node.store.allow_direct_writes();
    assert_eq!(node.append(1, SMALL).await, Ok(false));
    assert_eq!(node.append(1, LARGE).await, Ok(true));
    assert_eq!(node.log.segments().unwrap().size_bytes(), 0, "readers see nothing uncommitted");

    let operations = node.disk.op_count();
    node.apply_all().unwrap();
    assert_eq!(node.disk.op_count(), operations, "the batches are already in their segment");
    assert_eq!(look(&node.log).entries, node.acknowledged);

    let mut node = Node::without_direct_writes(1, Durability::Memory);
    node.store.allow_direct_writes();
    assert_eq!(node.append(1, LARGE).await, Ok(false));
}

#[tokio::test]
async fn an_acknowledged_batch_in_a_new_segment_survives_power_cuts() {
    for seed in 0..SEEDS {
        let mut node = Node::new(seed);
        assert_eq!(node.append(1, LARGE).await, Ok(true));
        node.assert_survives_power_cuts(&format!("seed {seed}"));
    }
}

#[tokio::test]
async fn batches_that_are_applied_before_they_are_stored_bypass_the_journal_too() {
    for seed in 0..SEEDS {
        let mut node = Node::new(seed);
        node.append(1, SMALL).await.unwrap();
        let pending = [LARGE, SMALL, LARGE].map(|bytes| node.submit(1, bytes));
        apply_to(&node.log, 1 + seed % 3).unwrap();
        for entry in pending {
            node.acknowledged.push(entry.await.unwrap());
        }
        assert!(node.store.metrics().direct_bytes > 2 * LARGE as u64 - 100);
        node.assert_survives_power_cuts(&format!("seed {seed}"));
    }
}

/// Queues a large batch, and returns while its segment's sync is under way. That takes a second, and later syncs no time.
async fn begin_slow_direct_write(node: &Node) -> impl Future<Output = Result<Acknowledged, String>> + use<> {
    node.log.sync().await.unwrap();
    node.disk.set_sync_delay(1000..1001);
    let pending = node.submit(1, LARGE);
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(node.disk.read_cached(first_segment()).unwrap().len() > LARGE / 2, "the batch is staged");
    node.disk.set_sync_delay(1..2);
    pending
}

#[tokio::test(start_paused = true)]
async fn other_groups_do_not_wait_for_a_direct_write_and_its_own_group_does() {
    let mut node = Node::new(1);
    let other = node.store.create_group(partition(2), group_options(Durability::Fsync, SEGMENT_BYTES)).unwrap();
    let (large, began) = (begin_slow_direct_write(&node).await, tokio::time::Instant::now());
    let small = node.submit(1, SMALL);
    append(&other, vec![new_entry(1, 0, NewPayload::Proposed(batch(&node.random, SMALL)))]).await.unwrap();
    save_vote(&other, 2).await.unwrap();
    assert!(began.elapsed() < Duration::from_millis(10), "{:?}", began.elapsed());

    save_vote(&node.log, 2).await.unwrap();
    assert!(began.elapsed() > Duration::from_millis(900), "the vote has overtaken the batch");
    node.acknowledged.extend([large.await.unwrap(), small.await.unwrap()]);
    node.assert_survives_power_cuts("");
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_waits_for_the_direct_write_of_an_entry_that_it_lists() {
    for seed in 0..SEEDS {
        let mut node = Node::new(seed);
        let (large, began) = (begin_slow_direct_write(&node).await, tokio::time::Instant::now());
        // A majority can commit an entry without this replica.
        node.apply_all().unwrap();
        node.store.checkpoint().await.unwrap();
        assert!(began.elapsed() > Duration::from_millis(900), "the checkpoint has overtaken the batch");
        node.acknowledged.push(large.await.unwrap());
        node.assert_survives_power_cuts(&format!("seed {seed}"));
    }
}

/// Alternates both paths through rolls, truncations and checkpoints.
async fn alternate(node: &mut Node) -> Result<(), String> {
    for term in 1..=5 {
        for bytes in [LARGE, SMALL, SMALL, LARGE] {
            node.append(term, bytes).await?;
        }
        node.apply_all()?;
        let last = node.log.bounds().1.map(|last| last.index);
        node.submit(term, LARGE).await?;
        if term % 2 == 0 {
            node.store.checkpoint().await.map_err(|error| error.to_string())?;
        }
        node.log.truncate_after(last);
    }
    Ok(())
}

#[tokio::test]
async fn a_power_cut_at_any_operation_of_both_paths_loses_nothing() {
    for operations in 0.. {
        for seed in 0..4 {
            let mut node = Node::new(operations * 4 + seed);
            node.log.sync().await.unwrap();
            node.disk.crash_after_ops(operations);
            let outcome = alternate(&mut node).await;
            if !node.disk.is_power_cut() {
                assert_eq!(outcome, Ok(()));
                assert!(node.log.segments().unwrap().segments().len() > 1);
                assert!(node.store.metrics().direct_bytes > 8 * LARGE as u64);
                return;
            }
            node.assert_survives_power_cuts(&format!("{operations} operations, seed {seed}"));
        }
    }
}

#[tokio::test]
async fn a_power_cut_at_any_operation_of_a_start_loses_nothing() {
    for operations in 0.. {
        for seed in 0..4 {
            let mut node = Node::new(operations * 4 + seed);
            // The checkpoint lists the first segment. The later pointers lead behind its end, and into another one.
            for round in 0..10 {
                node.append(1, LARGE).await.unwrap();
                node.apply_all().unwrap();
                if round == 1 {
                    node.store.checkpoint().await.unwrap();
                }
            }
            let listed = node.acknowledged[..2].iter().map(|(_, payload)| payload.len() - 1).sum();
            node.disk.crash();
            node.disk.crash_after_ops(operations);
            if open(node.disk.for_process(), &node.random).is_ok() && !node.disk.is_power_cut() {
                let logs = node.disk.files().into_iter().filter(|name| name.ends_with(".log")).count();
                assert_eq!((logs, node.disk.read_cached(first_segment()).unwrap().len()), (1, listed));
                return;
            }
            node.assert_survives_power_cuts(&format!("{operations} operations, seed {seed}"));
        }
    }
}

#[tokio::test]
async fn the_place_of_a_truncated_batch_is_reused_only_once_the_truncation_is_durable() {
    let mut node = Node::new(1);
    node.append(1, SMALL).await.unwrap();
    node.submit(1, LARGE).await.unwrap();
    node.log.truncate_after(Some(RaftIndex(0)));
    let successor = node.submit(2, LARGE);
    let entries = node.log.entries(RaftIndex(0), RaftIndex(2), usize::MAX).unwrap();
    assert!(node.log.apply(entries, NOW).unwrap_err().is_transient());

    node.acknowledged.push(successor.await.unwrap());
    assert_eq!(node.append(2, LARGE).await, Ok(true));
    node.apply_all().unwrap();
    assert_eq!(look(&node.log).entries, node.acknowledged);
    node.assert_survives_power_cuts("");
}

#[tokio::test]
async fn a_segment_is_sealed_only_after_its_staged_batches_and_then_without_delay() {
    let mut node = Node::new(1);
    let segments = Arc::clone(node.log.segments().unwrap());
    node.append(1, LARGE).await.unwrap();
    node.apply_all().unwrap();
    node.append(1, LARGE).await.unwrap();
    assert!(!segments.seal_active().unwrap());
    assert_eq!(node.append(1, LARGE).await, Ok(false), "a busy partition would never roll");
    apply_to(&node.log, 1).unwrap();
    assert!(segments.seal_active().unwrap());

    node.apply_all().unwrap();
    assert_eq!(node.append(1, LARGE).await, Ok(true));
    node.assert_survives_power_cuts("");
}

#[tokio::test]
async fn the_entries_after_an_installed_snapshot_outlast_their_segment() {
    let mut node = Node::new(1);
    for _ in 0..4 {
        assert_eq!(node.append(1, LARGE).await, Ok(true));
    }
    let next_offset = node.log.offset_after(Some(id(1, 1))).unwrap();
    let (membership, state, history) = Default::default();
    let snapshot =
        RaftLogSnapshot { last: id(1, 1), membership, next_offset, log_start: next_offset, state, history };
    node.log.install_snapshot(snapshot.encode()).await.unwrap();
    node.store.checkpoint().await.unwrap();
    assert!(node.disk.read_cached(first_segment()).is_err());
    // Otherwise, the power cut could bring the file back.
    node.disk.sync_dir(&layout::group_directory(partition(1))).unwrap();
    node.acknowledged.drain(..2);
    node.assert_survives_power_cuts("");
}

#[tokio::test]
async fn damage_to_the_only_copy_is_never_taken_for_the_end_and_another_copy_mends_it() {
    let damages: [fn(&SimDisk, &Path); 4] = [
        |disk, file| disk.flip_bit(file, LARGE as u64 * 3 / 2, 0).unwrap(),
        // The batch's own checksum does not cover its offset.
        |disk, file| disk.flip_bit(file, 7, 0).unwrap(),
        |disk, file| disk.truncate(file, LARGE as u64).unwrap(),
        // Without the sync, the power cut could bring the file back.
        |disk, file| disk.remove_file(file).and_then(|()| disk.sync_dir(file.parent().unwrap())).unwrap(),
    ];
    for damage in damages {
        let mut node = Node::new(1);
        node.append(1, LARGE).await.unwrap();
        node.append(1, LARGE).await.unwrap();
        let copies = node.log.entries(RaftIndex(0), RaftIndex(2), usize::MAX).unwrap();
        node.disk.kill();
        // The inspection reports a directory with a damaged identity too, but refuses one without any.
        node.disk.create(Path::new(layout::IDENTITY)).unwrap();
        let lost = || {
            let findings = inspect(&(Arc::new(node.disk.clone()) as _), Path::new("data")).unwrap().findings;
            findings.iter().filter(|finding| finding.contains("is lost")).count()
        };
        assert_eq!(lost(), 0);
        damage(&node.disk, &first_segment());
        assert_eq!(lost(), 1);

        // The second start finds the stand-ins that the first one has written.
        for _ in 0..2 {
            let log = node.restart();
            let lost = log.lost_batches();
            assert!(!lost.is_empty() && log.quarantine().is_none());
            for LostBatch { id, .. } in lost {
                assert!(!log.supply_lost_batch(log.entry(id.index).unwrap()), "a stand-in is no copy");
                assert!(log.supply_lost_batch(copies[id.index.0 as usize].clone()));
            }
            assert_eq!((log.lost_batches(), look(&log).entries), (Vec::new(), node.acknowledged.clone()));
        }
    }
}

#[tokio::test]
async fn a_read_error_fails_the_start_and_quarantines_nothing() {
    let mut node = Node::new(1);
    node.append(1, LARGE).await.unwrap();
    node.disk.kill();
    node.disk.fail_read(first_segment(), 0..1);
    let error = open(node.disk.for_process(), &node.random).err().unwrap().to_string();
    assert!(error.contains("ddrescue"), "{error}");
    node.disk.clear_faults();
    node.assert_survives_power_cuts("");
}

#[tokio::test]
async fn a_start_keeps_a_batch_whose_truncation_is_only_in_the_page_cache() {
    for operations in 0.. {
        let mut node = Node::new(operations);
        node.append(1, SMALL).await.unwrap();
        node.submit(1, LARGE).await.unwrap();
        node.disk.fail_sync(1);
        node.log.truncate_after(Some(RaftIndex(0)));
        node.log.sync().await.unwrap_err();
        node.disk.kill();
        node.disk.crash_after_ops(operations);
        let options = StoreOptions { power_lost: true, ..options(small_journal()).0 };
        if Store::open(Arc::new(node.disk.for_process()), &options, &node.random).is_ok() {
            return;
        }
        node.assert_survives_power_cuts(&format!("{operations} operations"));
    }
}

#[tokio::test]
async fn a_segment_can_be_sealed_for_a_repair_although_its_staged_batches_are_never_committed() {
    let mut node = Node::new(1);
    node.append(1, LARGE).await.unwrap();
    node.apply_all().unwrap();
    node.append(1, LARGE).await.unwrap();
    node.log.unstage().await.unwrap();
    assert!(node.log.segments().unwrap().seal_active().unwrap());
    node.assert_survives_power_cuts("");
}

#[tokio::test]
async fn a_purge_that_meets_a_staged_batch_neither_ends_direct_writes_nor_keeps_its_records() {
    let mut node = Node::new(1);
    node.append(1, LARGE).await.unwrap();
    node.apply_all().unwrap();
    node.append(1, LARGE).await.unwrap();
    node.log.purge(id(1, 0)).unwrap();
    assert_eq!(node.append(1, LARGE).await, Ok(true));

    node.log.truncate_after(Some(RaftIndex(0)));
    for _ in 0..2 {
        node.store.checkpoint().await.unwrap();
    }
    assert!(node.disk.read_cached(first_segment()).is_err());
}

#[tokio::test]
async fn after_a_failed_sync_of_a_segment_or_its_name_nothing_is_acknowledged() {
    for (path, earlier) in [(first_segment(), 1), (layout::group_directory(partition(1)), 0)] {
        let mut node = Node::new(1);
        node.append(1, SMALL).await.unwrap();
        for _ in 0..earlier {
            node.append(1, LARGE).await.unwrap();
        }
        node.disk.fail_sync_of(&path);
        let error = node.append(1, LARGE).await.unwrap_err();
        assert!(error.contains(&*path.to_string_lossy()), "{error}");
        assert_eq!(node.failures.load(Ordering::SeqCst), 1);
        node.append(1, SMALL).await.unwrap_err();
        node.assert_survives_power_cuts("");
    }
}

#[tokio::test]
async fn a_batch_that_its_segment_cannot_take_goes_to_the_journal() {
    let mut node = Node::new(1);
    node.disk.fail_write(first_segment());
    assert_eq!(node.append(1, LARGE).await, Ok(false));
    node.disk.clear_faults();
    assert_eq!(node.append(1, LARGE).await, Ok(true));

    // The first 64 KiB of a segment are allocated with it.
    node.log.set_options(group_options(Durability::Fsync, 1 << 20));
    while node.acknowledged.len() < 20 {
        assert_eq!(node.append(1, LARGE).await, Ok(true));
    }
    node.disk.set_capacity(Some(node.disk.owned_bytes() + DISK_RESERVE_BYTES));
    assert_eq!(node.append(1, 2 * LARGE).await, Ok(false), "the reserve is for committed entries");
    assert_eq!(node.failures.load(Ordering::SeqCst), 0);
    node.assert_survives_power_cuts("");
}

#[tokio::test]
async fn direct_writes_pause_while_the_journal_is_too_long_for_a_start_on_a_full_disk() {
    let mut node = Node::new(1);
    node.log.set_options(group_options(Durability::Fsync, 4 << 20));
    while node.append(1, LARGE).await.unwrap() {
        node.apply_all().unwrap();
    }
    let JournalOptions { checkpoint_bytes, file_bytes, .. } = small_journal();
    assert!((checkpoint_bytes / 2..checkpoint_bytes + file_bytes).contains(&node.store.metrics().direct_bytes));
    node.apply_all().unwrap();
    node.store.checkpoint().await.unwrap();
    assert_eq!(node.append(1, LARGE).await, Ok(true));
}
