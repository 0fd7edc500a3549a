//! Tests startup failures. The node must exit with the right code and a message that explains what to do.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_harness::run_to_end;

use super::{check, check_contains, check_exit, printed};
use crate::TestError;
use crate::binary::binary;
use crate::command::run;
use crate::node::Node;

/// Starts a node that must exit with code 1 and a message that contains all `parts`.
fn refused(command: &mut Command, data: &Path, grpc_port: u16, parts: &[&str]) -> Result<(), TestError> {
    command.args(["dev", "--http-port", "0", "--grpc-port", &grpc_port.to_string(), "--data"]).arg(data);
    let output = run_to_end(command)?;
    let text = printed(&output);
    check_exit(output.status, 1, &text)?;
    check_contains(&text, parts)?;
    check(output.stdout.is_empty(), || format!("the error is not on standard error:\n{text}"))?;
    check(!text.contains("panicked"), || text.clone())
}

fn refused_on(data: &Path, parts: &[&str]) -> Result<(), TestError> {
    refused(&mut Command::new(binary()?), data, 0, parts)
}

/// Starts a second node on a data directory that is in use. It must exit with a message that contains the
/// first node's process ID, and the first node must keep running.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn second_process(directory: &Path) -> Result<(), TestError> {
    let mut node = Node::new(directory.join("node"))?;
    let client = node.start().await?;
    let process = format!("process {}", node.process_id()?);
    refused_on(node.data(), &["in use by", &process, "choose another directory"])?;
    client.admin().describe_cluster().await?;
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    // The lock is released when the process exits, so the node can restart even after a kill.
    node.start().await?;
    node.kill()?;
    node.start().await?;
    check_exit(node.stop().await?, 0, &node.log_tail())
}

/// Tries to start a node on several unusable paths: a file, another program's directory, and data directories
/// that are corrupt, incomplete or in a newer format. Every start must fail and leave the directory unchanged.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn unusable_directory(directory: &Path) -> Result<(), TestError> {
    let file = directory.join("a-file");
    write(&file, "text")?;
    refused_on(&file, &["is not a directory", "choose a directory"])?;
    refused_on(&file.join("below"), &["a-file"])?;

    let foreign = directory.join("photos");
    fs::create_dir(&foreign).map_err(TestError::io("creating a directory"))?;
    write(&foreign.join("cat.jpg"), "cat")?;
    refused_on(&foreign, &["not a Highwater data directory", "cat.jpg", "choose an empty directory"])?;
    let names: Vec<_> = fs::read_dir(&foreign).map_err(TestError::io("listing"))?.collect();
    check(names.len() == 1, || format!("the directory of another program was changed: {names:?}"))?;

    let mut node = Node::new(directory.join("node"))?;
    node.start().await?;
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    let identity = node.data().join("identity");
    let whole = fs::read(&identity).map_err(TestError::io("reading the identity"))?;
    let text = String::from_utf8_lossy(&whole).into_owned();
    write(&identity, &with_later_format(&text))?;
    refused_on(node.data(), &["format version 99", "reads up to 2", "newer one"])?;
    write(&identity, &text.replace("node 1", "node 2"))?;
    refused_on(node.data(), &["identity", "is damaged", "in an empty directory"])?;
    fs::remove_file(&identity).map_err(TestError::io("removing the identity"))?;
    refused_on(node.data(), &["identity file is missing", "move it back"])?;
    write(&identity, &text)?;
    let topics = node.data().join("topics");
    let away = directory.join("away");
    fs::rename(&topics, &away).map_err(TestError::io("renaming"))?;
    refused_on(node.data(), &["topics", "move it back"])?;
    fs::rename(&away, &topics).map_err(TestError::io("renaming"))?;
    node.start().await?;
    check_exit(node.stop().await?, 0, &node.log_tail())
}

/// Starts a node on a port used by another process. The error message must contain the port.
///
/// # Errors
/// Returns an error if a promise is broken.
pub fn port_in_use(directory: &Path) -> Result<(), TestError> {
    let taken = TcpListener::bind(("127.0.0.1", 0)).map_err(TestError::io("taking a port"))?;
    let port = taken.local_addr().map_err(TestError::io("taking a port"))?.port();
    let data = directory.join("node");
    let address = format!("127.0.0.1:{port}");
    refused(&mut Command::new(binary()?), &data, port, &["gRPC", &address, "another process", "another port"])?;
    check(!data.exists(), || "the refused node created a data directory".to_owned())
}

/// Starts a node on a data directory that belongs to another user. The start must fail.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn not_permitted(directory: &Path) -> Result<(), TestError> {
    let mut node = Node::new(directory.join("node"))?;
    node.start().await?;
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    // The other user needs access to the program and the directory.
    fs::set_permissions(directory, Permissions::from_mode(0o755))
        .map_err(TestError::io("opening a directory"))?;
    let program = directory.join("highwater");
    fs::copy(binary()?, &program).map_err(TestError::io("copying the program"))?;
    let as_other = || {
        let mut command = Command::new("setpriv");
        command.args(["--reuid=65534", "--regid=65534", "--clear-groups"]).arg(&program);
        command
    };
    let message = ["ermission", "give this user read and write permission", "choose another directory"];
    refused(&mut as_other(), node.data(), 0, &message)?;
    refused(&mut as_other(), &directory.join("new"), 0, &message)?;
    node.start().await?;
    check_exit(node.stop().await?, 0, &node.log_tail())
}

/// A directory mounted read-only. Unmounted on drop.
struct ReadOnly(PathBuf);

impl ReadOnly {
    fn mount(path: &Path) -> Result<Self, TestError> {
        run(Command::new("mount").arg("--bind").arg(path).arg(path))?;
        let mounted = Self(path.to_owned());
        run(Command::new("mount").args(["-o", "remount,bind,ro"]).arg(path))?;
        Ok(mounted)
    }
}

impl Drop for ReadOnly {
    fn drop(&mut self) {
        // Ignore the error, because `drop` cannot report it. The file system then stays mounted.
        let _ = run(Command::new("umount").arg(&self.0));
    }
}

/// Starts a node on a read-only file system. The start must fail. If this machine cannot mount such a file
/// system, returns the reason.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn read_only_mount(directory: &Path) -> Result<Option<String>, TestError> {
    let mut node = Node::new(directory.join("node"))?;
    node.start().await?;
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    match ReadOnly::mount(node.data()) {
        Err(error) => return Ok(Some(error.to_string())),
        Ok(_mounted) => {
            refused_on(node.data(), &["ead-only", "mount its file system read-write"])?;
            node.inspect()?;
        }
    }
    node.start().await?;
    check_exit(node.stop().await?, 0, &node.log_tail())?;
    Ok(None)
}

fn write(path: &Path, text: &str) -> Result<(), TestError> {
    fs::write(path, text).map_err(TestError::io(format!("writing {}", path.display())))
}

/// Returns the identity file as a later version would write it, with a valid checksum.
fn with_later_format(text: &str) -> String {
    let body = text.replace("format 1", "format 99");
    let body = &body[..body.find("crc32c ").unwrap_or(body.len())];
    format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()))
}
