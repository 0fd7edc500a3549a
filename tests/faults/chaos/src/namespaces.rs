//! Runs the entire test in its own network, mount and process namespaces.
//!
//! The program re-executes itself inside these namespaces. The inner process is the init process of its process
//! namespace. When it exits for any reason, the kernel kills all nodes and removes all mounts and network
//! namespaces. It also exits when the outer process exits, because its standard input is then closed. As a
//! result, a run leaves nothing behind, and concurrent runs can use the same names.

use std::io;
use std::process::{Command, ExitStatus, Stdio};

use highwater_crash::TestError;
use highwater_crash::binary::binary;
use highwater_crash::command::run;

/// Environment variable set in the inner process.
const INSIDE: &str = "HIGHWATER_CHAOS_INSIDE";
/// `--kill-child` kills the inner process when `unshare` exits. `--propagation=private` hides the inner
/// process's mounts from the rest of the machine.
const UNSHARE: [&str; 7] =
    ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation=private"];
/// Directory where `ip` stores the names of network namespaces.
const NETWORK_NAMES: &str = "/run/netns";

/// Returns whether this is the inner process.
pub fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Checks whether the current user can create the namespaces for a run.
///
/// # Errors
/// Returns the reason if the namespaces cannot be created.
pub fn check() -> Result<(), String> {
    run(Command::new("unshare").args(UNSHARE).args(["mount", "-t", "tmpfs", "tmpfs", "/mnt"]))
        .map(drop)
        .map_err(|error| {
            format!("no namespaces for network, mounts and processes here (they take root): {error}")
        })
}

/// Runs this program with the same arguments in new namespaces, and waits until it exits.
///
/// # Errors
/// Returns an error if the program cannot be started.
pub fn run_inside() -> Result<ExitStatus, TestError> {
    let program = std::env::current_exe().map_err(TestError::io("finding this program"))?;
    // Build the binary outside the namespaces, because Cargo may need the network.
    let node = binary()?;
    let mut inside = Command::new("unshare")
        .args(UNSHARE)
        .arg(program)
        .args(std::env::args_os().skip(1))
        .env(INSIDE, "1")
        .env("HIGHWATER_BINARY", node)
        .stdin(Stdio::piped())
        .spawn()
        .map_err(TestError::io("starting unshare"))?;
    // Keeps the pipe open until this function returns or this process exits.
    let _input = inside.stdin.take();
    inside.wait().map_err(TestError::io("waiting for the run"))
}

/// Prepares the inner process: ties its lifetime to the outer process, and mounts a private directory for the
/// names of network namespaces.
///
/// # Errors
/// Returns an error if the thread cannot be started or the directory cannot be mounted.
pub fn prepare() -> Result<(), TestError> {
    std::thread::Builder::new()
        .name("input".to_owned())
        .spawn(|| {
            // No input is expected. A read error counts as the end of the input.
            let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
            std::process::exit(1);
        })
        .map_err(TestError::io("starting a thread"))?;
    std::fs::create_dir_all(NETWORK_NAMES).map_err(TestError::io(format!("creating {NETWORK_NAMES}")))?;
    run(Command::new("mount").args(["-t", "tmpfs", "tmpfs", NETWORK_NAMES])).map(drop)
}
