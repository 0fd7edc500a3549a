//! Locates or builds the `highwater` binary under test.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::TestError;
use crate::command::run;

/// Returns the path in `HIGHWATER_BINARY`. If the variable is not set, builds the binary with the same profile
/// (debug or release) as this program.
///
/// # Errors
/// Returns an error if cargo cannot build the binary.
pub fn binary() -> Result<&'static Path, TestError> {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    if let Some(path) = BINARY.get() {
        return Ok(path);
    }
    if let Some(path) = std::env::var_os("HIGHWATER_BINARY") {
        return Ok(BINARY.get_or_init(|| path.into()));
    }
    let this = std::env::current_exe().map_err(TestError::io("finding this program"))?;
    let profile = this.ancestors().find(|path| path.ends_with("debug") || path.ends_with("release"));
    let Some(profile) = profile else {
        return Err(TestError::Broken(format!("{} is not below a target directory", this.display())));
    };
    let mut build = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    build.args(["build", "--quiet", "--bin", "highwater"]);
    // In the root, this reuses what a plain `cargo build` has built.
    build.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."));
    if profile.ends_with("release") {
        build.arg("--release");
    }
    if let Some(target) = profile.parent() {
        build.arg("--target-dir").arg(target);
    }
    run(&mut build)?;
    Ok(BINARY.get_or_init(|| profile.join("highwater")))
}
