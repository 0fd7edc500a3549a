//! The twin of `linux.rs`, with only those calls that macOS and Linux both have. `linux.rs` says what each function does. This
//! file says what is lost.
//!
//! Invariant: a function may be slower or know less than on Linux, but never puts an acknowledged record at risk. Syncs need
//! no twin: on macOS, the standard library flushes the device's cache too (`F_FULLFSYNC`).
#![expect(
    unsafe_code,
    reason = "no library that we use wraps `sysconf`, or writes from memory that may be unreadable"
)]

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::ops::Range;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, absolute};
use std::process::Command;
use std::time::Duration;

use memmap2::{Advice, MmapRaw};
use rustix::io::Errno;
use rustix::param::page_size;
use rustix::process::{Resource, getrlimit, kill_process};
use rustix::time::{ClockId, clock_gettime};
use tokio::io::Interest;
use tokio::net::unix::pipe::Sender;

use super::posix::process_id;
use super::{ProcessSignal, ProcessUsage};

/// Unit of the blocks that `stat` counts, whatever the file system's own block size is.
const BLOCK_BYTES: u64 = 512;
/// Every pipe takes this many bytes in one write, without blocking (POSIX's smallest `PIPE_BUF`).
const PIPE_BYTES: usize = 512;
/// Assumed if the machine does not report its memory. Any machine that can build a node has this much.
const MEMORY_BYTES_ASSUMED: u64 = 512 << 20;

/// Returns the same id for every boot. That is safe only because [`mount_id`] never proves that the page cache has survived.
pub fn boot_id() -> io::Result<String> {
    Ok("unknown".to_owned())
}

/// Returns no id, so a node that was killed recovers as after a power loss.
pub fn mount_id(_root: &Path) -> io::Result<Option<String>> {
    Ok(None)
}

/// Fails if the blocks are not free at this moment, but does not reserve them. A later write may find the disk full.
pub fn allocate(file: &File, range: &Range<u64>) -> io::Result<()> {
    let missing = range.end.saturating_sub(file.metadata()?.blocks().saturating_mul(BLOCK_BYTES));
    let disk = rustix::fs::fstatvfs(file)?;
    if missing > disk.f_bavail.saturating_mul(disk.f_frsize) {
        return Err(Errno::NOSPC.into());
    }
    Ok(())
}

/// Leaves the pages in the page cache.
pub fn drop_from_cache(_file: &File, _range: &Range<u64>) {}

/// Leaves that to the kernel.
pub fn read_ahead(_file: &File, _range: &Range<u64>) {}

/// Leaves the pages to the next sync.
pub fn start_writeback(_file: &File, _range: &Range<u64>) -> Result<(), Errno> {
    Ok(())
}

/// There are no leases to ask with.
pub fn can_count_users(_file: &File) -> bool {
    false
}

/// Is never certain, so a deleted file is freed all at once, when its last user closes it.
pub fn is_only_user(_file: &File) -> bool {
    false
}

/// Writes one byte of each page to a pipe. For an unreadable page, the system call fails, whereas a load would raise SIGBUS.
pub fn populate(memory: &MmapRaw, range: Range<usize>) -> io::Result<()> {
    // Ignore an error, because the advice only makes the kernel read in larger pieces.
    let _ = memory.advise_range(Advice::WillNeed, range.start, range.len());
    // A lack of descriptors must not look like a damaged file. The handler of SIGBUS still reports an unreadable page.
    let Ok((mut reader, writer)) = io::pipe() else { return Ok(()) };
    let first_bytes: Vec<libc::iovec> = (range.start - range.start % page_size()..range.end)
        .step_by(page_size())
        .map(|at| libc::iovec { iov_base: memory.as_mut_ptr().wrapping_add(at).cast(), iov_len: 1 })
        .collect();
    let mut discarded = [0; PIPE_BYTES];
    for batch in first_bytes.chunks(PIPE_BYTES) {
        // SAFETY: `batch` has this many elements. The kernel only reads from their addresses, and checks each of them.
        let written = unsafe { libc::writev(writer.as_raw_fd(), batch.as_ptr(), batch.len() as libc::c_int) };
        match usize::try_from(written).map_err(|_| io::Error::last_os_error()) {
            Ok(bytes) if bytes == batch.len() => reader.read_exact(&mut discarded[..bytes])?,
            Err(error) if error.raw_os_error() != Some(libc::EFAULT) => return Err(error),
            Ok(_) | Err(_) => return Err(Errno::IO.into()),
        }
    }
    Ok(())
}

/// Reads nothing, because any read might wait for the device.
pub fn read_page_cache(_file: &File, _out: &mut [u8], _position: u64) -> bool {
    false
}

/// Does nothing. macOS uses no huge pages unasked.
pub fn disable_huge_pages() -> io::Result<()> {
    Ok(())
}

/// Returns the machine's memory, without regard to the limit of a container.
pub fn memory_limit_bytes() -> u64 {
    // SAFETY: the call takes no pointers.
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    match u64::try_from(pages) {
        Ok(pages @ 1..) => pages.saturating_mul(page_size() as u64),
        Ok(0) | Err(_) => MEMORY_BYTES_ASSUMED,
    }
}

/// Knows neither the memory of the process nor when it started.
pub fn process_usage() -> io::Result<ProcessUsage> {
    let cpu_time = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
    Ok(ProcessUsage {
        cpu_seconds: cpu_time.as_secs_f64(),
        started_at_seconds: None,
        virtual_bytes: None,
        resident_bytes: None,
        anonymous_bytes: None,
        files: fs::read_dir("/dev/fd")?.count() as u64,
        files_max: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
    })
}

/// Does nothing, so each write may send a packet of its own.
pub fn cork(_socket: BorrowedFd<'_>) -> io::Result<()> {
    Ok(())
}

/// Has nothing to undo.
pub fn uncork(_socket: BorrowedFd<'_>) -> io::Result<()> {
    Ok(())
}

/// Always leaves the bytes to the caller, who copies them.
pub fn send_from_file(
    _socket: BorrowedFd<'_>,
    _file: BorrowedFd<'_>,
    _position: u64,
    _bytes: usize,
) -> io::Result<Option<usize>> {
    Ok(None)
}

/// Takes the other machine for alive. A busy client keeps its connection, and keepalive or a timeout finds a vanished one later.
pub fn unacknowledged_for(_socket: BorrowedFd<'_>) -> Option<Duration> {
    Some(Duration::ZERO)
}

/// Also wakes up whenever the pipe has room again, because kqueue reports a closed pipe as writable, and not as an error.
pub async fn reader_gone(pipe: &Sender) -> io::Result<()> {
    while !pipe.ready(Interest::WRITABLE).await?.is_write_closed() {
        // This error makes tokio wait for the next event.
        let _ = pipe.try_io(|| Err::<(), _>(io::ErrorKind::WouldBlock.into()));
    }
    Ok(())
}

/// Goes through a symbolic link in a private directory. That is in `/tmp`, because `TMPDIR` may be long itself.
pub fn with_short_path<T>(directory: &Path, action: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let private = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in("/tmp")?;
    let link = private.path().join("link");
    symlink(absolute(directory)?, &link)?;
    action(&link)
}

/// Relies on the caller's look at the lock. The signal goes astray only if the holder has exited in the moment since, and
/// another process has already got its id.
pub fn signal_holder(pid: u32, _lock: &Path, signal: ProcessSignal) -> io::Result<bool> {
    kill_process(process_id(pid)?, signal.number())?;
    Ok(true)
}

/// Asks `ps`. Without that program, there is nothing to wait for, so the process counts as paused.
pub fn is_paused(pid: u32) -> bool {
    let Ok(listed) = Command::new("ps").args(["-o", "stat=", "-p", &pid.to_string()]).output() else {
        return true;
    };
    listed.stdout.trim_ascii_start().first().is_none_or(|state| *state == b'T')
}

/// On macOS, this clock counts a suspend. Where it does not, a suspend looks like a jump of the wall clock.
pub fn clock_with_suspend() -> libc::clockid_t {
    libc::CLOCK_MONOTONIC
}
