//! SIGBUS handler. The kernel raises SIGBUS when a mapped page cannot be read. The handler then terminates the
//! process with a clear message and exit code.
//!
//! A lock-free table contains the mapped ranges and the paths of their files. The handler looks up the faulting
//! address in this table. If the address is not in any mapped range, the previous handler takes over.
//! Otherwise, the handler:
//! 1. prints one line to standard error,
//! 2. creates a marker, so that the next start quarantines the file,
//! 3. revokes the boot record, as after any disk failure, and
//! 4. exits with [`DISK_FAILED`].
//!
//! The handler calls only async-signal-safe functions: `write`, `openat`, `renameat`, `_exit`, `sigaction`. It
//! takes no locks and does not allocate. The table entry that it reads cannot change while it runs: the code
//! that caused the fault keeps the mapping alive, and the mapping keeps the entry.
//!
//! A system call that reads an unreadable page, such as a vectored write to a socket, raises no signal. It
//! fails with `EFAULT` instead, or with `EIO` if it reads the page from the page cache (`sendfile`).
#![expect(unsafe_code, reason = "a signal handler is installed and run")]

use std::io;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicI32, AtomicU8, AtomicUsize};

use highwater_types::exit_code::DISK_FAILED;
use libc::{c_int, c_void, siginfo_t};

use super::path::PATH_BYTES_MAX;

/// The boot record and its name once revoked, relative to the marker directory. They are constants because the handler
/// must not allocate memory to build them.
const BOOT_FROM_QUARANTINE: [&std::ffi::CStr; 2] = [c"../boot", c"../boot.tmp"];
/// Maximum number of mapped ranges in the table. A fault in a range that did not fit goes to the previous
/// handler, which by default kills the process with a plain SIGBUS.
const RANGES_MAX: usize = 4096;
/// Value of `Slot::start` for a free slot.
const FREE: usize = 0;
/// Value of `Slot::start` for a slot being filled. No mapping starts at this address, because it is not
/// page-aligned.
const FILLING: usize = 1;
/// Value of `Slot::quarantine` if the disk has no marker directory.
const NO_DIRECTORY: RawFd = -1;
/// Stands for `/` in marker names, because paths of the storage engine never contain a `+`.
const SEPARATOR: u8 = b'+';

/// A mapped range. `start` is [`FILLING`] while the other fields are being written.
struct Slot {
    start: AtomicUsize,
    length: AtomicUsize,
    quarantine: AtomicI32,
    path_bytes: AtomicUsize,
    path: [AtomicU8; PATH_BYTES_MAX],
}

static RANGES: [Slot; RANGES_MAX] = [const {
    Slot {
        start: AtomicUsize::new(FREE),
        length: AtomicUsize::new(0),
        quarantine: AtomicI32::new(NO_DIRECTORY),
        path_bytes: AtomicUsize::new(0),
        path: [const { AtomicU8::new(0) }; PATH_BYTES_MAX],
    }
}; RANGES_MAX];

/// Slot at which the next search for a free slot starts. Only a hint.
static NEXT: AtomicUsize = AtomicUsize::new(0);

/// Signal action that was in effect before [`install`].
static PREVIOUS: OnceLock<libc::sigaction> = OnceLock::new();

/// Table entry of a mapped range. Dropping it frees the slot, which must happen before the range is unmapped.
#[derive(Debug)]
pub(super) struct Registration {
    slot: Option<usize>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        if let Some(slot) = self.slot {
            RANGES[slot].start.store(FREE, Release);
        }
    }
}

/// Adds a mapped range to the table. `quarantine` must stay open while the registration exists.
pub(super) fn register(start: usize, length: usize, path: &Path, quarantine: Option<RawFd>) -> Registration {
    let path = path.as_os_str().as_encoded_bytes();
    assert!(path.len() <= PATH_BYTES_MAX, "a path of {} bytes is too long", path.len());
    let first = NEXT.load(Relaxed);
    for step in 0..RANGES_MAX {
        let index = (first + step) % RANGES_MAX;
        let slot = &RANGES[index];
        if slot.start.compare_exchange(FREE, FILLING, AcqRel, Relaxed).is_err() {
            continue;
        }
        slot.length.store(length, Relaxed);
        slot.quarantine.store(quarantine.unwrap_or(NO_DIRECTORY), Relaxed);
        slot.path_bytes.store(path.len(), Relaxed);
        for (to, from) in slot.path.iter().zip(path) {
            to.store(*from, Relaxed);
        }
        slot.start.store(start, Release);
        NEXT.store(index + 1, Relaxed);
        return Registration { slot: Some(index) };
    }
    Registration { slot: None }
}

/// Installs the signal handler, unless it is already installed.
pub(super) fn install() -> io::Result<()> {
    static INSTALLED: parking_lot::Mutex<bool> = parking_lot::Mutex::new(false);
    let mut installed = INSTALLED.lock();
    if *installed {
        return Ok(());
    }
    // SAFETY: both structs are plain data and valid when zeroed. `sigaction` only reads one and writes the
    // other. The handler has the signature required by SA_SIGINFO and calls only async-signal-safe functions
    // (see the module docs). SA_ONSTACK uses the signal stack that the standard library sets up for each
    // thread.
    unsafe {
        let mut previous: libc::sigaction = std::mem::zeroed();
        if libc::sigaction(libc::SIGBUS, std::ptr::null(), &mut previous) != 0 {
            return Err(io::Error::last_os_error());
        }
        PREVIOUS.get_or_init(|| previous);
        let mut action: libc::sigaction = std::mem::zeroed();
        let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) = on_sigbus;
        action.sa_sigaction = handler as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigemptyset(&mut action.sa_mask);
        if libc::sigaction(libc::SIGBUS, &action, std::ptr::null_mut()) != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    *installed = true;
    Ok(())
}

/// Returns the name of the quarantine marker for the file at `path`.
pub fn marker_name(path: &Path) -> String {
    path.to_string_lossy().replace('/', "+")
}

/// Returns the path of the file that a quarantine marker refers to.
pub fn marked_path(marker: &str) -> PathBuf {
    PathBuf::from(marker.replace('+', "/"))
}

extern "C" fn on_sigbus(_signal: c_int, info: *mut siginfo_t, _context: *mut c_void) {
    // SAFETY: the kernel passes a valid `siginfo_t` to a SA_SIGINFO handler. For SIGBUS, it contains the
    // faulting address.
    let address = unsafe { (*info).si_addr() } as usize;
    match find(address) {
        Some((slot, position)) => report_and_exit(slot, position),
        // SAFETY: `previous` came from `sigaction`. Once this handler returns, the faulting instruction runs
        // again, and `previous` handles the new SIGBUS.
        None => unsafe {
            let fallback: libc::sigaction = std::mem::zeroed();
            let previous = PREVIOUS.get().unwrap_or(&fallback);
            libc::sigaction(libc::SIGBUS, previous, std::ptr::null_mut());
        },
    }
}

/// Returns the slot whose range contains `address`, along with the position in that range.
fn find(address: usize) -> Option<(&'static Slot, usize)> {
    RANGES.iter().find_map(|slot| {
        let start = slot.start.load(Acquire);
        if start == FREE || start == FILLING || address < start {
            return None;
        }
        let position = address - start;
        // Check `start` again: if the slot was reused in the meantime, it has changed.
        let inside = position < slot.length.load(Acquire) && slot.start.load(Acquire) == start;
        inside.then_some((slot, position))
    })
}

/// Prints an error message, creates the quarantine marker, revokes the boot record, and exits.
fn report_and_exit(slot: &Slot, position: usize) -> ! {
    let mut path = [0; PATH_BYTES_MAX + 1];
    let path_bytes = slot.path_bytes.load(Relaxed).min(PATH_BYTES_MAX);
    for (to, from) in path.iter_mut().zip(&slot.path[..path_bytes]) {
        *to = from.load(Relaxed);
    }

    let mut line = Line { bytes: [0; LINE_BYTES_MAX], length: 0 };
    line.push(b"highwater: the disk failed (SIGBUS): segment file ");
    line.push(&path[..path_bytes]);
    line.push(b" cannot be read at byte ");
    line.push_decimal(position);
    line.push(b"; the process ends, and the next start quarantines the file\n");

    for byte in &mut path[..path_bytes] {
        if *byte == b'/' {
            *byte = SEPARATOR;
        }
    }
    let directory = slot.quarantine.load(Relaxed);
    // SAFETY: the first `length` bytes of the line are initialized. `path` is zero-terminated, because its last
    // byte is never written. The old and new names of the boot record are constants. The directory's descriptor
    // stays open while the mapping exists. All four calls are async-signal-safe, and the process exits even if
    // one of them fails.
    unsafe {
        libc::write(libc::STDERR_FILENO, line.bytes.as_ptr().cast(), line.length);
        if directory != NO_DIRECTORY {
            let flags = libc::O_CREAT | libc::O_WRONLY | libc::O_CLOEXEC;
            libc::openat(directory, path.as_ptr().cast(), flags, 0o644 as libc::c_uint);
            let [boot, taken_back] = BOOT_FROM_QUARANTINE;
            libc::renameat(directory, boot.as_ptr(), directory, taken_back.as_ptr());
        }
        libc::_exit(DISK_FAILED)
    }
}

/// Maximum length of the message: the longest path plus the surrounding text.
const LINE_BYTES_MAX: usize = PATH_BYTES_MAX + 256;

/// A line of text in a fixed-size buffer. Excess text is dropped.
struct Line {
    bytes: [u8; LINE_BYTES_MAX],
    length: usize,
}

impl Line {
    fn push(&mut self, text: &[u8]) {
        for byte in text {
            if self.length < LINE_BYTES_MAX {
                self.bytes[self.length] = *byte;
                self.length += 1;
            }
        }
    }

    fn push_decimal(&mut self, mut number: usize) {
        let mut digits = [0; 20];
        let mut first = digits.len();
        loop {
            first -= 1;
            // The cast is lossless: the remainder is below 10.
            digits[first] = b'0' + (number % 10) as u8;
            number /= 10;
            if number == 0 {
                break;
            }
        }
        self.push(&digits[first..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_found_only_while_its_range_is_registered() {
        let start = 0x7000_0000_0000_usize;
        let registration = register(start, 8192, Path::new("topics/a/1.log"), None);
        assert_eq!(find(start + 5000).map(|(_, position)| position), Some(5000));
        assert!(find(start + 8192).is_none());
        drop(registration);
        assert!(find(start + 5000).is_none());
    }

    #[test]
    fn a_marker_name_converts_back_to_its_path() {
        let path = Path::new("topics/0b5f-0/00000000000000000000.log");
        assert_eq!(marked_path(&marker_name(path)), path);
    }

    #[test]
    fn decimals_are_written_without_allocation() {
        let mut line = Line { bytes: [0; LINE_BYTES_MAX], length: 0 };
        for number in [0, 7, 4096, usize::MAX] {
            line.length = 0;
            line.push_decimal(number);
            assert_eq!(std::str::from_utf8(&line.bytes[..line.length]).unwrap(), number.to_string());
        }
    }
}
