//! What a test needs beyond cargo and a C compiler, and how it reports that the machine lacks it.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, io, thread};

/// Returns the value in an `Ok`. Otherwise calls [`crate::skip`] with the error, and returns from the test.
#[macro_export]
macro_rules! require {
    ($requirement:expr) => {
        match $requirement {
            Ok(available) => available,
            Err(reason) => return $crate::skip(&reason),
        }
    };
}

/// Reports that the calling test, or a part of it, does not run on this machine. `reason` says what is missing and how
/// to get it. Must be called on the test's own thread, which has the name of the test.
///
/// Writes the line `skipped: <test>: <reason>`, which `tests/run` lists at the end of a run.
pub fn skip(reason: &str) {
    let thread = thread::current();
    let test = thread.name().unwrap_or("a test");
    let reason = reason.split_whitespace().collect::<Vec<_>>().join(" ");
    // libtest would hide the output of `eprintln!`, because the test passes. It may also have left a line unfinished.
    let line = format!("\nskipped: {test}: {reason}\n");
    io::stderr().write_all(line.as_bytes()).expect("the standard error is open");
}

/// Like [`skip`], but fails the test if `CI` is set. It is for tests whose faults no other test covers.
pub fn skip_outside_ci(reason: &str) {
    assert!(env::var_os("CI").is_none(), "this test must not be skipped in CI: {reason}");
    skip(reason);
}

/// Checks that a program is in `PATH`, by running it with `--version`.
///
/// # Errors
/// Returns the reason for skipping, which names Debian's `package`.
pub fn installed(program: &str, package: &str) -> Result<(), String> {
    match Command::new(program).arg("--version").stdin(Stdio::null()).output() {
        Ok(_) => Ok(()),
        Err(_) => Err(format!("{program} is missing: install it (Debian's package is {package})")),
    }
}

/// Returns the directory of Kafka's jars: `HIGHWATER_KAFKA_LIB`, or else `target/kafka-lib`.
///
/// # Errors
/// Returns the reason for skipping if Java or the jars are missing.
pub fn kafka_jars() -> Result<PathBuf, String> {
    installed("java", "default-jdk-headless")?;
    let jars = match env::var_os("HIGHWATER_KAFKA_LIB") {
        Some(jars) => PathBuf::from(jars),
        None => Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../target/kafka-lib"),
    };
    if !jars.is_dir() {
        return Err(format!(
            "no Kafka jars in {}: tests/interop/kafka/fetch-jars.sh fetches them",
            jars.display()
        ));
    }
    Ok(jars)
}
