//! Linux's own calls, and its files in `/proc` and `/sys`. Each public function has a twin in `portable.rs`.
#![expect(unsafe_code, reason = "no library that we use wraps early writeback, file leases or `TCP_INFO`")]

mod memory_limit;
mod mount_id;
mod process_usage;

use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::num::NonZero;
use std::ops::Range;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use memmap2::{Advice, MmapRaw};
use rustix::fs::FallocateFlags;
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use rustix::process::{PidfdFlags, pidfd_open, pidfd_send_signal};
use tokio::io::Interest;
use tokio::net::unix::pipe::Sender;

use super::ProcessSignal;
use super::posix::process_id;
use crate::disk::error::failed;

pub use memory_limit::memory_limit_bytes;
pub use mount_id::mount_id;
pub use process_usage::process_usage;

/// Missing in the crate `libc`.
const F_SETSIG: libc::c_int = 10;

/// Returns the id of the machine's current boot.
pub fn boot_id() -> io::Result<String> {
    let path = Path::new("/proc/sys/kernel/random/boot_id");
    let id = fs::read_to_string(path).map_err(|error| failed("read", path, error))?;
    Ok(id.trim().to_owned())
}

/// Allocates the blocks of a range, which must not be empty, without changing the file's length.
pub fn allocate(file: &File, range: &Range<u64>) -> io::Result<()> {
    let length = range.end - range.start;
    match rustix::io::retry_on_intr(|| {
        rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, range.start, length)
    }) {
        // Some file systems do not support `fallocate`. There, a full disk is detected only when a write fails.
        Ok(()) | Err(Errno::OPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Starts writing the dirty pages of a range to the device. Blocks while the device's queue is full.
pub fn start_writeback(file: &File, range: &Range<u64>) -> Result<(), Errno> {
    let length = i64::try_from(range.end.saturating_sub(range.start));
    // A length of 0 would write everything up to the end of the file.
    let (Ok(start), Ok(length @ 1..)) = (i64::try_from(range.start), length) else { return Ok(()) };
    // SAFETY: the descriptor stays open while `file` is borrowed, and the call takes no pointers.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), start, length, libc::SYNC_FILE_RANGE_WRITE) } {
        0 => Ok(()),
        _ => Err(Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO)),
    }
}

/// Frees the pages of a range that are clean and not mapped.
pub fn drop_from_cache(file: &File, range: &Range<u64>) {
    // No length would mean everything up to the end of the file.
    if let Some(length) = NonZero::new(range.end.saturating_sub(range.start)) {
        // After an error, the pages merely stay.
        let _ = rustix::fs::fadvise(file, range.start, Some(length), rustix::fs::Advice::DontNeed);
    }
}

/// Starts reading a range into the page cache.
pub fn read_ahead(file: &File, range: &Range<u64>) {
    // The kernel cuts a request down to the size of the device's requests.
    const STEP_BYTES: u64 = 256 << 10;
    for start in range.clone().step_by(STEP_BYTES as usize) {
        let length = NonZero::new(STEP_BYTES.min(range.end - start));
        // The reader meets an error again.
        let _ = rustix::fs::fadvise(file, start, length, rustix::fs::Advice::WillNeed);
    }
}

/// Returns whether [`is_only_user`] can ever be true for a file: on ext4, XFS and Btrfs. On an overlay, a lease overlooks a
/// mapping whose descriptor is closed.
pub fn can_count_users(file: &File) -> bool {
    rustix::fs::fstatfs(file).is_ok_and(|disk| matches!(disk.f_type as u32, 0xef53 | 0x5846_5342 | 0x9123_683e))
}

/// Returns whether it is certain that nobody else has opened or mapped a file. Only then does the kernel grant a write lease.
pub fn is_only_user(file: &File) -> bool {
    // SAFETY: the descriptor stays open while `file` is borrowed, and these commands take no pointers.
    let set = |command, value: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, value) } == 0;
    can_count_users(file)
        // Opening the file through /proc breaks the lease. The default signal for that would end the process.
        && set(F_SETSIG, libc::SIGURG)
        && set(libc::F_SETLEASE, libc::F_WRLCK)
        && set(libc::F_SETLEASE, libc::F_UNLCK)
}

/// Reads a range of a mapping into memory. The range must not be empty. Fails with `EIO` if a page is unreadable.
pub fn populate(memory: &MmapRaw, range: Range<usize>) -> io::Result<()> {
    match memory.advise_range(Advice::PopulateRead, range.start, range.len()) {
        // Linux before 5.14 does not support `PopulateRead`.
        Err(error) if error.raw_os_error() == Some(Errno::INVAL.raw_os_error()) => {
            memory.advise_range(Advice::WillNeed, range.start, range.len())
        }
        // The page is unreadable. A load from it would raise SIGBUS.
        Err(error) if error.raw_os_error() == Some(Errno::FAULT.raw_os_error()) => Err(Errno::IO.into()),
        result => result,
    }
}

/// Fills `out` if the page cache has all of these bytes. Returns whether it has done so.
pub fn read_page_cache(file: &File, out: &mut [u8], position: u64) -> bool {
    let length = out.len();
    preadv2(file, &mut [IoSliceMut::new(out)], position, ReadWriteFlags::NOWAIT) == Ok(length)
}

/// Turns off transparent huge pages for this process and its children.
pub fn disable_huge_pages() -> io::Result<()> {
    Ok(rustix::thread::disable_transparent_huge_pages(true)?)
}

/// Makes a TCP socket hold back its last packet until the packet is full, or until [`uncork`].
#[inline]
pub fn cork(socket: BorrowedFd<'_>) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_tcp_cork(socket, true)?)
}

/// Sends what a socket holds back, and undoes [`cork`].
#[inline]
pub fn uncork(socket: BorrowedFd<'_>) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_tcp_cork(socket, false)?)
}

/// Sends up to `bytes` of a file from the page cache, and returns how many. Returns `None` if the caller has to write them
/// itself, because the file system does not support this or a sandbox forbids it.
#[inline]
pub fn send_from_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    mut position: u64,
    bytes: usize,
) -> io::Result<Option<usize>> {
    match rustix::fs::sendfile(socket, file, Some(&mut position), bytes) {
        Ok(sent) => Ok(Some(sent)),
        // `PERM` comes from system call filters, such as those of systemd and containers.
        Err(Errno::INVAL | Errno::NOSYS | Errno::PERM) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns the time since the last acknowledgement if the kernel at the other end of a TCP connection ignores data or probes,
/// and zero otherwise. Returns `None` if this kernel refuses to tell.
pub fn unacknowledged_for(socket: BorrowedFd<'_>) -> Option<Duration> {
    let mut bytes = size_of::<libc::tcp_info>() as libc::socklen_t;
    // SAFETY: the struct has only integers, so any bytes are valid. The kernel writes at most `bytes` of them.
    let tcp = unsafe {
        let mut info: libc::tcp_info = std::mem::zeroed();
        let place = (&raw mut info).cast();
        let status = libc::getsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_INFO, place, &mut bytes);
        (status == 0).then_some(info)
    }?;
    // The times are ages in milliseconds. An old acknowledgement alone proves nothing, because a full receive buffer is probed
    // at growing intervals of up to two minutes. One probe may be lost or on its way.
    let ignores_data = tcp.tcpi_retransmits > 0 && tcp.tcpi_last_data_sent < tcp.tcpi_last_ack_recv;
    let ignores_probes = tcp.tcpi_probes > 1;
    let silence_ms = if ignores_data || ignores_probes { tcp.tcpi_last_ack_recv } else { 0 };
    Some(Duration::from_millis(silence_ms.into()))
}

/// Waits until the reader of a pipe has closed it, without writing to it. Cancel-safe.
pub async fn reader_gone(pipe: &Sender) -> io::Result<()> {
    pipe.ready(Interest::ERROR).await.map(drop)
}

/// Calls `action` with a short path to a directory. The path of a Unix socket is limited to about 100 bytes.
pub fn with_short_path<T>(directory: &Path, action: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let open = File::open(directory)?;
    action(Path::new(&format!("/proc/self/fd/{}", open.as_raw_fd())))
}

/// Sends a signal to a process that has just been seen to hold the file `lock`. Returns `false`, and sends nothing, if the id
/// belongs to another process by now.
pub fn signal_holder(pid: u32, lock: &Path, signal: ProcessSignal) -> io::Result<bool> {
    let process = pidfd_open(process_id(pid)?, PidfdFlags::empty())?;
    // The id may have been reused before the pidfd was opened. From here on, the pidfd refers to the same process.
    if !has_open(pid, lock) {
        return Ok(false);
    }
    pidfd_send_signal(process, signal.number())?;
    Ok(true)
}

fn has_open(pid: u32, file: &Path) -> bool {
    let (Ok(wanted), Ok(open)) = (fs::metadata(file), fs::read_dir(format!("/proc/{pid}/fd"))) else {
        return false;
    };
    let is_it = |file: fs::Metadata| (file.dev(), file.ino()) == (wanted.dev(), wanted.ino());
    open.flatten().any(|entry| fs::metadata(entry.path()).is_ok_and(is_it))
}

/// Returns whether all threads of a process are stopped. Also true if the process is gone.
pub fn is_paused(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return true };
    threads.flatten().all(|thread| {
        let text = fs::read_to_string(thread.path().join("stat"));
        // The state follows the thread name, which is in parentheses and can itself contain parentheses.
        text.is_ok_and(|text| text.rsplit(')').next().is_some_and(|rest| rest.trim_start().starts_with('T')))
    })
}

/// Returns the monotonic clock that goes on while the machine is suspended.
pub fn clock_with_suspend() -> libc::clockid_t {
    libc::CLOCK_BOOTTIME
}
