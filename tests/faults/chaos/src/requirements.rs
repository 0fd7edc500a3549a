//! Checks whether this machine meets the requirements of the chaos test. If it does not, the error contains the
//! reason.

use highwater_crash::faults::requirements::{faketime, strace};
use highwater_harness::installed;

use crate::namespaces;

/// Checks the requirements of every run.
///
/// # Errors
/// Returns an error if a requirement is not met.
pub fn for_every_run() -> Result<(), String> {
    let tools = [("nft", "nftables"), ("ip", "iproute2"), ("mkfs.ext4", "e2fsprogs"), ("python3", "python3")];
    for (tool, package) in tools {
        installed(tool, package)?;
    }
    namespaces::check()
}

/// Checks the requirements of a run that injects all kinds of faults.
///
/// # Errors
/// Returns an error if a requirement is not met.
pub fn for_all_faults() -> Result<(), String> {
    for_every_run()?;
    strace()?;
    faketime().map(drop)
}
