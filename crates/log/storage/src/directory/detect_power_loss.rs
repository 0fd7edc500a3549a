//! Detects on startup whether the previous process may have lost unsynced writes in a power loss. To make this
//! possible, each process writes a boot record to the file `boot`:
//!
//! ```text
//! highwater boot
//! format 1
//! state open                  clean, open or power-lost
//! boot_id 4bd1…               machine boot during which the process ran
//! mount ext4 vda1 19024       mount that the process wrote to; omitted if it cannot be identified
//! epoch 1763729150123         epoch of the process, higher than that of any earlier process
//! crc32c 8f00a1b2
//! ```
//!
//! `shutdown_in` and `begin` assume a loss whenever they are in doubt:
//! - Unsynced writes are considered intact only if the boot and the mount are provably unchanged and the disk
//!   did not fail while the process was running. After a failed writeback, the kernel marks pages as clean even
//!   though they never reached the disk. A process therefore revokes its record when the disk fails (see
//!   [`revoke_boot_record`]). Records from earlier versions have no `mount`, so they cannot prove that the
//!   mount is unchanged.
//! - The state remains `power-lost` until recovery is complete, even if the process crashes during recovery.
//!   Otherwise, the start after such a crash would detect only the crash and not the earlier power loss.

use std::io;
use std::path::Path;

use highwater_types::{ProcessEpoch, TimestampMs};

use super::checksummed_text::{ChecksummedText, ReadError};
use super::layout::{BOOT, BOOT_REVOKED};
use crate::disk::Disk;

/// Format version of the boot record.
const FORMAT: u32 = 1;

/// Shutdown state of the previous process that used a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shutdown {
    /// The process synced everything and recorded a clean shutdown, or the directory is new.
    Clean,
    /// The process died, but the machine stayed up. Everything that the process wrote can be read, but some of
    /// it may not be durable yet.
    ProcessDied,
    /// Unsynced writes may be lost: the machine may have gone down, the file system may have been remounted,
    /// or the disk may have failed.
    PowerLost,
}

/// Value of `state` in the boot record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Clean,
    Open,
    PowerLost,
}

impl State {
    fn name(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Open => "open",
            Self::PowerLost => "power-lost",
        }
    }
}

/// Determines how the previous process shut down and writes a boot record for this process. Returns the
/// shutdown state and this process's epoch. `is_new` is true if the directory was just created.
pub(super) fn begin(disk: &dyn Disk, is_new: bool, now: TimestampMs) -> io::Result<(Shutdown, ProcessEpoch)> {
    let (found, previous) = match ChecksummedText::read(disk, BOOT) {
        _ if is_new => (Ok(Shutdown::Clean), None),
        Ok(record) => (shutdown_in(&record, disk)?, epoch_in(&record)),
        Err(ReadError::Missing) => {
            let revoked = ChecksummedText::read_as(disk, BOOT, BOOT_REVOKED).ok();
            (Err("the disk failed under it, or its record was removed"), revoked.as_ref().and_then(epoch_in))
        }
        Err(ReadError::Damaged(problem)) => (Err(problem), None),
        Err(ReadError::Io(error)) => return Err(error),
    };
    let shutdown = found.unwrap_or_else(|reason| {
        tracing::warn!(reason, "what the last process wrote and did not sync may be lost");
        Shutdown::PowerLost
    });
    let state = if shutdown == Shutdown::PowerLost { State::PowerLost } else { State::Open };
    // Epochs must always increase. Use at least the previous epoch plus one, because the clock may have been
    // set back. Use at least the current time, because an emptied directory has no previous epoch. The step varies, so
    // that two starts from copies of one directory get different epochs (R23).
    let by_clock = u64::try_from(now.0).unwrap_or(0);
    let epoch = ProcessEpoch(previous.map_or(by_clock, |previous: u64| {
        if by_clock > previous { by_clock } else { previous.saturating_add(1 + by_clock % 1000) }
    }));
    write(disk, state, epoch)?;
    Ok((shutdown, epoch))
}

/// Writes the boot record of this process. It is durable on return.
pub(super) fn write(disk: &dyn Disk, state: State, epoch: ProcessEpoch) -> io::Result<()> {
    let record = ChecksummedText::new(FORMAT).with("state", state.name()).with("boot_id", disk.boot_id()?);
    let record = match disk.mount_id()? {
        Some(mount) => record.with("mount", mount),
        None => record,
    };
    record.with("epoch", epoch.to_string()).write(disk, BOOT)
}

/// Revokes the boot record of the running process after a disk failure, so that the next start assumes a power
/// loss.
///
/// The record is only renamed, which needs no sync. If a power loss undoes the rename, the next start detects
/// the power loss. If the rename fails, the file system is unusable until it is remounted, and the next start
/// detects the remount.
pub fn revoke_boot_record(disk: &dyn Disk) {
    match disk.rename(Path::new(BOOT), Path::new(BOOT_REVOKED)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, "the boot record cannot be revoked");
        }
        _ => {}
    }
}

fn epoch_in(record: &ChecksummedText) -> Option<u64> {
    record.field("epoch")?.parse().ok()
}

/// Returns the shutdown state of the process that wrote the record, or the reason why its unsynced writes may
/// have been lost.
fn shutdown_in(record: &ChecksummedText, disk: &dyn Disk) -> io::Result<Result<Shutdown, &'static str>> {
    let state = record.field("state");
    if state == Some(State::Clean.name()) {
        return Ok(Ok(Shutdown::Clean));
    }
    if state != Some(State::Open.name()) {
        return Ok(Err("the recovery from an earlier loss was not finished"));
    }
    if record.field("boot_id") != Some(&disk.boot_id()?) {
        return Ok(Err("the machine went down"));
    }
    Ok(match (record.field("mount"), disk.mount_id()?) {
        (Some(then), Some(now)) if then == now => Ok(Shutdown::ProcessDied),
        (Some(_), Some(_)) => Err("the file system was mounted anew"),
        _ => Err("nothing proves that the file system was not mounted anew"),
    })
}
