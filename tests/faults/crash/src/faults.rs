//! Tests a real node with one fault at a time: a full disk, a failed sync, an unusable data directory,
//! thousands of topics, a clock jump, or a signal.
//!
//! [`requirements`] checks whether the machine supports a fault. If not, the test is skipped.

pub mod clock_jump;
pub mod failed_sync;
pub mod full_disk;
pub mod graceful_stop;
pub mod many_topics;
pub mod refused_start;
pub mod remount;
pub mod requirements;

use std::process::{ExitStatus, Output};

use highwater_client::Client;

use crate::TestError;

/// Returns an error with the message from `broken` if `is_kept` is false.
fn check(is_kept: bool, broken: impl FnOnce() -> String) -> Result<(), TestError> {
    if is_kept { Ok(()) } else { Err(TestError::Broken(broken())) }
}

/// Checks the exit code of a process.
fn check_exit(status: ExitStatus, code: i32, output: &str) -> Result<(), TestError> {
    check(status.code() == Some(code), || format!("ended with {status} instead of {code}:\n{output}"))
}

/// Checks that `text` contains all `parts`.
fn check_contains(text: &str, parts: &[&str]) -> Result<(), TestError> {
    for part in parts {
        check(text.contains(part), || format!("{part:?} is missing in:\n{text}"))?;
    }
    Ok(())
}

/// Returns the standard output of a command, followed by its standard error.
fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Returns the log start offset and the high watermark of partition 0 of a topic.
async fn bounds(client: &Client, topic: &str) -> Result<(i64, i64), TestError> {
    let topic = client.admin().describe_topic(topic, true).await?;
    let offsets = topic.partitions.first().and_then(|partition| partition.offsets);
    let offsets = offsets.ok_or_else(|| TestError::Broken(format!("no offsets of topic {}", topic.name)))?;
    Ok((offsets.log_start_offset, offsets.high_watermark))
}
