//! Short tests that inject one fault at a time into a real node. They run on every change. For the long
//! versions, use `cargo run -p highwater-crash`. If this machine does not support a test, the test is
//! skipped.
#![allow(clippy::print_stdout)]

use std::time::Duration;

use highwater_crash::faults::{
    clock_jump, failed_sync, full_disk, graceful_stop, many_topics, refused_start, remount, requirements,
};
use highwater_harness::{Folder, is_quick, require, seed, skip};

use crate::support::promise_kept;

const FULL_ONLY: &str = "takes long: .ci/run --full runs it";

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_producing_by_name_and_resumes_by_itself() {
    let directory = Folder::new();
    let disk = require!(requirements::loop_disk(directory.path(), full_disk::DISK_MIB));
    promise_kept(full_disk::full_and_freed(&disk, &directory.path().join("node.log"), seed()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_on_a_disk_full_to_the_last_block_lose_no_acked_record() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let directory = Folder::new();
    let disk = require!(requirements::loop_disk(directory.path(), full_disk::DISK_MIB));
    promise_kept(full_disk::killed_on_a_full_disk(&disk, &directory.path().join("node.log"), 3, seed()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_xfs_refuses_producing_by_name_and_resumes_by_itself() {
    let directory = Folder::new();
    let disk = require!(requirements::xfs_disk(directory.path(), full_disk::DISK_MIB));
    promise_kept(full_disk::full_and_freed(&disk, &directory.path().join("node.log"), seed()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_on_an_xfs_full_to_the_last_block_lose_no_acked_record() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let directory = Folder::new();
    let disk = require!(requirements::xfs_disk(directory.path(), full_disk::DISK_MIB));
    promise_kept(full_disk::killed_on_a_full_disk(&disk, &directory.path().join("node.log"), 3, seed()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_ends_the_node_by_name_and_nothing_is_acked_after_it() {
    let directory = Folder::new();
    require!(requirements::strace());
    let disk = require!(requirements::loop_disk(directory.path(), full_disk::DISK_MIB));
    promise_kept(
        failed_sync::sync_fails_under_load(&disk, &directory.path().join("node.log"), 4, seed()).await,
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_takes_a_remount_for_a_power_cut_and_a_kill_for_a_kill() {
    let directory = Folder::new();
    let disk = require!(requirements::loop_disk(directory.path(), full_disk::DISK_MIB));
    promise_kept(remount::remounted(&disk, directory.path()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_node_on_a_data_directory_is_refused_with_the_process_id_of_the_first() {
    let directory = Folder::new();
    promise_kept(refused_start::second_process(directory.path()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unusable_data_directory_is_refused_and_not_changed() {
    let directory = Folder::new();
    promise_kept(refused_start::unusable_directory(directory.path()).await);
}

#[test]
fn a_node_names_the_port_that_another_process_has() {
    let directory = Folder::new();
    promise_kept(refused_start::port_in_use(directory.path()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_another_user_is_refused_with_what_to_do() {
    let directory = Folder::new();
    require!(requirements::other_user());
    promise_kept(refused_start::not_permitted(directory.path()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_file_system_is_refused_with_what_to_do() {
    let directory = Folder::new();
    if let Some(reason) = promise_kept(refused_start::read_only_mount(directory.path()).await) {
        skip(&format!("a read-only mount needs root: {reason}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_topics_survive_a_restart_and_leave_nothing_when_deleted() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let directory = Folder::new();
    let cost = promise_kept(
        many_topics::created_restarted_and_deleted(directory.path(), 1000, Duration::from_secs(5)).await,
    );
    println!("{cost:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_more_topics_than_open_files_writes_reads_and_keeps_all_of_them() {
    if is_quick() {
        return skip(FULL_ONLY);
    }
    let directory = Folder::new();
    promise_kept(many_topics::with_few_open_files(directory.path(), 400, 256).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_jumps_by_years_loses_no_acked_record() {
    let directory = Folder::new();
    let library = require!(requirements::faketime());
    promise_kept(clock_jump::clock_jumps_under_load(directory.path(), &library, seed()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_and_ctrl_c_under_load_stop_the_node_in_good_order() {
    let directory = Folder::new();
    promise_kept(graceful_stop::stopped_under_load(directory.path(), 6, seed()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_ctrl_c_ends_a_hanging_stop_at_once() {
    let directory = Folder::new();
    require!(requirements::strace());
    promise_kept(graceful_stop::second_interrupt(directory.path(), seed()).await);
}
