//! An ext4 file system on a loop device, with simulated power loss. The ioctl `EXT4_IOC_SHUTDOWN` shuts down
//! the file system without flushing ext4's own journal. Synced data survives, and all other data is lost, as
//! in a real power loss.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::TestError;
use crate::command::run;

/// Size of the file system for a run without power cuts. The image file is sparse.
const DISK_MIB: u64 = 768;
/// Additional size of the file system for each power cut. The load before each cut writes up to 12 MiB, and
/// nothing is deleted.
const DISK_MIB_PER_CUT: u64 = 12;
/// Python program that calls `ioctl(fd, EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH)`.
const SHUTDOWN: &str = "\
import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";

/// A file system mounted from an image file. Unmounted on drop.
pub struct LoopDisk {
    image: PathBuf,
    mount: PathBuf,
    is_mounted: AtomicBool,
}

/// The file systems that Highwater supports.
#[derive(Debug, Clone, Copy)]
pub enum FileSystem {
    /// ext4.
    Ext4,
    /// XFS.
    Xfs,
}

impl LoopDisk {
    /// Creates and mounts a file system below `directory`, large enough for `cuts` power cuts under load.
    ///
    /// # Errors
    /// Returns an error if the machine does not meet the requirements: root privileges, loop devices,
    /// `mkfs.ext4` and `python3`.
    pub fn create(directory: &Path, cuts: u32) -> Result<Self, TestError> {
        Self::with_size(directory, DISK_MIB + u64::from(cuts) * DISK_MIB_PER_CUT)
    }

    /// Creates and mounts a file system of `mib` MiB.
    ///
    /// # Errors
    /// Returns an error under the same conditions as [`LoopDisk::create`].
    pub fn with_size(directory: &Path, mib: u64) -> Result<Self, TestError> {
        Self::formatted_as(FileSystem::Ext4, directory, mib)
    }

    /// Like [`LoopDisk::with_size`], with another file system.
    ///
    /// # Errors
    /// Also returns an error if the machine lacks its `mkfs`, or cannot mount it.
    pub fn formatted_as(file_system: FileSystem, directory: &Path, mib: u64) -> Result<Self, TestError> {
        run(Command::new("python3").arg("--version"))?;
        let image = directory.join("disk.img");
        let mount = directory.join("mount");
        std::fs::create_dir_all(&mount).map_err(TestError::io("creating the mount point"))?;
        let file = std::fs::File::create(&image).map_err(TestError::io("creating the disk image"))?;
        file.set_len(mib << 20).map_err(TestError::io("sizing the disk image"))?;
        match file_system {
            FileSystem::Ext4 => run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&image))?,
            FileSystem::Xfs => run(Command::new("mkfs.xfs").arg("-q").arg(&image))?,
        };
        let disk = Self { image, mount, is_mounted: AtomicBool::new(false) };
        disk.power_on()?;
        Ok(disk)
    }

    /// Returns the mount point.
    pub fn mounted_at(&self) -> &Path {
        &self.mount
    }

    /// Cuts the power. All unsynced data is lost, and every access fails until [`LoopDisk::power_on`] is
    /// called.
    ///
    /// # Errors
    /// Returns an error if the ioctl fails.
    pub fn cut_power(&self) -> Result<(), TestError> {
        run(Command::new("python3").args(["-c", SHUTDOWN]).arg(&self.mount)).map(drop)
    }

    /// Mounts the file system, unmounting it first if necessary.
    ///
    /// # Errors
    /// Returns an error if the file system cannot be mounted.
    pub fn power_on(&self) -> Result<(), TestError> {
        self.unmount()?;
        run(Command::new("mount").args(["-o", "loop"]).arg(&self.image).arg(&self.mount))?;
        self.is_mounted.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn unmount(&self) -> Result<(), TestError> {
        if self.is_mounted.swap(false, Ordering::Relaxed) {
            run(Command::new("umount").arg(&self.mount))?;
        }
        Ok(())
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // Ignore the error, because `drop` cannot report it. The file system then stays mounted.
        let _ = self.unmount();
    }
}
