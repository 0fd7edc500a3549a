//! Calls that work alike on Linux and macOS, and that the standard library lacks.

use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use rustix::fs::{FileType, fstat};
use rustix::io::{Errno, ioctl_fionread};
use rustix::net::sockopt;
use rustix::process::{Pid, geteuid, test_kill_process};
use rustix::termios::tcgetwinsize;
use rustix::time::{ClockId, clock_gettime};

/// Size of a terminal. A value of 0 means that the terminal does not know it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TerminalSize {
    /// Characters in a line.
    pub columns: usize,
    /// Lines on the screen.
    pub rows: usize,
}

/// Returns `None` for a pipe or a file.
pub fn terminal_size(terminal: BorrowedFd<'_>) -> Option<TerminalSize> {
    let size = tcgetwinsize(terminal).ok()?;
    Some(TerminalSize { columns: size.ws_col.into(), rows: size.ws_row.into() })
}

/// Returns the number of bytes in a pipe that its reader has not read, or `None` if this is no pipe.
pub fn unread_in_pipe(pipe: BorrowedFd<'_>) -> Option<u64> {
    let is_pipe = FileType::from_raw_mode(fstat(pipe).ok()?.st_mode) == FileType::Fifo;
    if is_pipe { ioctl_fionread(pipe).ok() } else { None }
}

/// Returns the user whose permissions this process has.
pub fn effective_user_id() -> u32 {
    geteuid().as_raw()
}

/// Returns the CPU time that the calling thread has used.
pub fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Returns whether a process has this id. One that has exited keeps its id until its parent has waited for it.
pub fn process_exists(pid: u32) -> bool {
    process_id(pid).and_then(test_kill_process) != Err(Errno::SRCH)
}

/// Lets an IPv6 socket that is not bound yet accept IPv4 too, whatever the system's default is.
pub fn accept_ipv4_too(socket: BorrowedFd<'_>) -> io::Result<()> {
    Ok(sockopt::set_ipv6_v6only(socket, false)?)
}

/// Makes the kernel probe a connection that has been silent for `idle`, and close it after `probes` unanswered probes.
pub fn enable_keepalive(
    socket: BorrowedFd<'_>,
    idle: Duration,
    interval: Duration,
    probes: u32,
) -> io::Result<()> {
    sockopt::set_tcp_keepidle(socket, idle)?;
    sockopt::set_tcp_keepintvl(socket, interval)?;
    sockopt::set_tcp_keepcnt(socket, probes)?;
    Ok(sockopt::set_socket_keepalive(socket, true)?)
}

/// Refuses 0 and the numbers that would turn negative, because `kill` takes those for groups of processes.
pub(super) fn process_id(pid: u32) -> Result<Pid, Errno> {
    i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(Errno::SRCH)
}
