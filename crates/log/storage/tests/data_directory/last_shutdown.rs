//! Tests that the boot record reveals how the previous process ended.

use std::path::Path;

use highwater_storage::directory::{Shutdown, layout, revoke_boot_record};
use highwater_storage::disk::{Disk, SimDisk};

use crate::data_directory::support::open_simulated;

#[test]
fn an_open_reports_how_the_last_process_ended() {
    let disk = SimDisk::new(1);
    let directory = open_simulated(&disk).unwrap();
    assert_eq!(directory.shutdown(), Shutdown::Clean);
    disk.kill();
    assert_eq!(open_simulated(&disk).unwrap().shutdown(), Shutdown::ProcessDied);
    disk.kill();
    let directory = open_simulated(&disk).unwrap();
    assert_eq!(directory.shutdown(), Shutdown::ProcessDied);
    directory.mark_clean().unwrap();
    disk.crash();
    assert_eq!(open_simulated(&disk).unwrap().shutdown(), Shutdown::Clean);
    disk.crash();
    assert_eq!(open_simulated(&disk).unwrap().shutdown(), Shutdown::PowerLost);
}

#[test]
fn a_power_loss_is_reported_until_recovery_has_finished() {
    let disk = SimDisk::new(1);
    open_simulated(&disk).unwrap();
    disk.crash();
    for _ in 0..3 {
        assert_eq!(open_simulated(&disk).unwrap().shutdown(), Shutdown::PowerLost);
        disk.kill();
    }
    open_simulated(&disk).unwrap().mark_recovered().unwrap();
    disk.kill();
    assert_eq!(open_simulated(&disk).unwrap().shutdown(), Shutdown::ProcessDied);
}

#[test]
fn a_missing_or_damaged_boot_record_counts_as_a_power_loss() {
    let disk = SimDisk::new(1);
    open_simulated(&disk).unwrap().mark_clean().unwrap();
    disk.flip_bit(layout::BOOT, 20, 1).unwrap();
    assert_eq!(open_simulated(&disk).unwrap().shutdown(), Shutdown::PowerLost);
    open_simulated(&disk).unwrap().mark_clean().unwrap();
    disk.remove_file(Path::new(layout::BOOT)).unwrap();
    assert_eq!(open_simulated(&disk).unwrap().shutdown(), Shutdown::PowerLost);
}

#[test]
fn a_remount_counts_as_a_power_loss() {
    let disk = SimDisk::new(1);
    open_simulated(&disk).unwrap();
    let boot_id = disk.boot_id().unwrap();
    disk.remount();
    assert_eq!(disk.boot_id().unwrap(), boot_id);
    assert_eq!(open_simulated(&disk).unwrap().shutdown(), Shutdown::PowerLost);
    open_simulated(&disk).unwrap().mark_clean().unwrap();
    disk.remount();
    assert_eq!(open_simulated(&disk).unwrap().shutdown(), Shutdown::Clean, "all was synced before");
}

#[test]
fn a_failed_disk_counts_as_a_power_loss_and_epochs_keep_growing() {
    let disk = SimDisk::new(1);
    let failed = open_simulated(&disk).unwrap();
    revoke_boot_record(&disk);
    // Repeat the call, as after a second disk failure. The first call has already revoked the boot record.
    revoke_boot_record(&disk);
    disk.kill();
    let next = open_simulated(&disk).unwrap();
    assert_eq!(next.shutdown(), Shutdown::PowerLost);
    assert!(next.epoch() > failed.epoch(), "the clock stands still");
    next.mark_recovered().unwrap();
    disk.kill();
    assert_eq!(open_simulated(&disk).unwrap().shutdown(), Shutdown::ProcessDied);
}

#[test]
fn a_boot_record_without_a_mount_counts_as_a_power_loss() {
    let disk = SimDisk::new(1);
    open_simulated(&disk).unwrap();
    let text = String::from_utf8(disk.read_cached(layout::BOOT).unwrap()).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with("mount ") && !line.starts_with("crc32c "));
    let open: String = lines.map(|line| format!("{line}\n")).collect();
    assert!(open.contains("state open") && open.len() < text.len());
    let ended = |lines: &str| {
        let sealed = format!("{lines}crc32c {:08x}\n", crc32c::crc32c(lines.as_bytes()));
        disk.truncate(layout::BOOT, 0).unwrap();
        disk.overwrite(layout::BOOT, 0, sealed.as_bytes()).unwrap();
        open_simulated(&disk).unwrap().shutdown()
    };
    assert_eq!(ended(&open), Shutdown::PowerLost);
    assert_eq!(ended(&open.replace("state open", "state clean")), Shutdown::Clean, "it left nothing to lose");
}

#[test]
fn an_interrupted_start_does_not_hide_a_power_loss() {
    for seed in 0..40 {
        for cut in 0..10 {
            let disk = SimDisk::new(seed);
            open_simulated(&disk).unwrap();
            disk.crash();
            disk.crash_after_ops(cut);
            if let Ok(directory) = open_simulated(&disk) {
                assert_eq!(directory.shutdown(), Shutdown::PowerLost, "seed {seed}, cut after {cut}");
            }
            disk.crash();
            let shutdown = open_simulated(&disk).unwrap().shutdown();
            assert_eq!(shutdown, Shutdown::PowerLost, "seed {seed}, cut after {cut}");
        }
    }
}
