//! The calls in which operating systems differ, and those that the standard library lacks.
//!
//! `os/linux.rs` and `os/portable.rs` have the same functions, and pass the same conformance tests. This module exports one
//! of the two: the first on Linux, the second elsewhere or with the feature `portable`. Linux compiles both.
//!
//! Invariant: no product code outside `os/linux.rs` and its submodules needs Linux. `tests/house` checks this.

#[cfg(target_os = "linux")]
pub mod linux;
pub mod portable;
mod posix;

use std::sync::Once;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;
pub use posix::{
    TerminalSize, accept_ipv4_too, effective_user_id, enable_keepalive, process_exists, terminal_size,
    thread_cpu_time, unread_in_pipe,
};

/// Whether this module exports the portable functions. A test of what only Linux can do has to ask.
pub const IS_PORTABLE: bool = cfg!(any(not(target_os = "linux"), feature = "portable"));

/// What a signal does to another process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessSignal {
    /// Kills the process immediately, like `kill -9`.
    Kill,
    /// Stops all threads of the process. Its connections stay open.
    Pause,
    /// Resumes a paused process.
    Resume,
}

impl ProcessSignal {
    fn number(self) -> rustix::process::Signal {
        match self {
            Self::Kill => rustix::process::Signal::KILL,
            Self::Pause => rustix::process::Signal::STOP,
            Self::Resume => rustix::process::Signal::CONT,
        }
    }
}

/// Resource usage of this process. `None` means that the system does not report the value.
#[derive(Debug, PartialEq)]
pub struct ProcessUsage {
    /// User and system time of all threads.
    pub cpu_seconds: f64,
    /// Unix time at which the process started.
    pub started_at_seconds: Option<f64>,
    /// Size of the address space.
    pub virtual_bytes: Option<u64>,
    /// Resident memory, including mapped files.
    pub resident_bytes: Option<u64>,
    /// Resident memory that is not backed by a file.
    pub anonymous_bytes: Option<u64>,
    /// Number of open file descriptors.
    pub files: u64,
    /// `u64::MAX` if there is no limit.
    pub files_max: u64,
}

/// Logs that this system is for development only, unless it is Linux. Does so once, however many nodes a process runs.
pub fn warn_unless_linux() {
    static WARNED: Once = Once::new();
    if cfg!(not(target_os = "linux")) {
        WARNED.call_once(|| {
            tracing::warn!("on this system, a node is meant for development only; use Linux in production");
        });
    }
}
