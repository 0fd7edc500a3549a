//! Identifies the mounted file system that contains a directory. On startup, a node uses this to determine
//! whether the page cache that the previous process wrote to still exists.
//!
//! Unmounting a file system drops its page cache. Dirty pages are usually written to the device first, but
//! they are lost in two cases, which can occur without a reboot:
//! - The file system was shut down (`EXT4_IOC_SHUTDOWN`).
//! - Writeback failed. The kernel then marks the pages as clean.
//!
//! The kernel reuses device numbers and plain mount ids, so they cannot prove that the mount is unchanged.
//! These identifiers can:
//! - The inode number of `/sys/fs/{type}/{device}`. ext4, xfs and others create this entry on mount and
//!   remove it on unmount. The inode number is the same in every mount namespace, so it does not change when
//!   a container or a service with `PrivateMounts` restarts.
//! - If there is no such entry, the unique mount id (Linux 6.8 and later). Unlike the inode number, it
//!   changes with every new mount namespace.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxFlags};

/// Magic number of tmpfs (`TMPFS_MAGIC`).
const TMPFS: u64 = 0x0102_1994;
/// `STATX_MNT_ID_UNIQUE`, which rustix does not define yet.
const UNIQUE_MOUNT_ID: u32 = 0x4000;

/// Returns the id of the mounted file system that contains `root`, or `None` if the system has no reliable
/// id.
pub fn mount_id(root: &Path) -> io::Result<Option<String>> {
    if u64::try_from(rustix::fs::statfs(root)?.f_type) == Ok(TMPFS) {
        // A tmpfs exists only in the page cache, so unmounting it destroys its files. Since they still exist,
        // the mount is unchanged.
        return Ok(Some("tmpfs".to_owned()));
    }
    if let Some(id) = superblock_id(fs::metadata(root)?.dev()) {
        return Ok(Some(id));
    }
    let asked = StatxFlags::from_bits_retain(UNIQUE_MOUNT_ID);
    // Ignore errors: if a sandbox blocks this call, there is no reliable id.
    let known = rustix::fs::statx(CWD, root, AtFlags::empty(), asked).ok();
    let unique = known.filter(|known| known.stx_mask & UNIQUE_MOUNT_ID != 0);
    Ok(unique.map(|known| format!("mount {}", known.stx_mnt_id)))
}

/// Returns the type and device of the file system and the inode number of its entry in `/sys/fs`, if there is
/// one.
fn superblock_id(device: u64) -> Option<String> {
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let link = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let device = link.file_name()?;
    fs::read_dir("/sys/fs").ok()?.flatten().find_map(|kind| {
        let inode = fs::metadata(kind.path().join(device)).ok()?.ino();
        Some(format!("{} {} {inode}", kind.file_name().display(), device.display()))
    })
}
