//! Tests a node whose file system is shut down and remounted while the machine keeps running. Unsynced data
//! is lost, as in a power loss, but the machine's boot ID does not change.

use std::path::Path;

use highwater_system::os::IS_PORTABLE;

use super::{check, check_contains};
use crate::TestError;
use crate::loop_disk::LoopDisk;
use crate::node::Node;
use crate::topics::create;

/// Part of the message logged by a node that does not trust the page cache.
const DISTRUST: &str = "did not sync may be lost";

/// Restarts a node after a remount and after a kill. After the remount, the node must not trust the page cache.
/// After the kill, it must trust the page cache, which a kill leaves intact.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn remounted(disk: &LoopDisk, logs: &Path) -> Result<(), TestError> {
    let mut node = Node::new(disk.mounted_at().join("node"))?;
    node.set_log(logs.join("first.log"));
    let client = node.start().await?;
    create(&client, "relaxed", 1, &[("durability", "memory")]).await?;
    node.command(&["produce", "relaxed"], "acknowledged\n")?;
    node.kill()?;
    disk.cut_power()?;
    disk.power_on()?;
    node.set_log(logs.join("mounted.log"));
    node.start().await?;
    let reason = if IS_PORTABLE { "nothing proves" } else { "the file system was mounted anew" };
    check_contains(&node.log_tail(), &[DISTRUST, reason])?;
    node.kill()?;
    node.set_log(logs.join("killed.log"));
    node.start().await?;
    let log = node.log_tail();
    // Only Linux can prove that the page cache has survived.
    check(log.contains(DISTRUST) == IS_PORTABLE, || format!("the node misjudges a kill:\n{log}"))?;

    Ok(node.kill()?)
}
