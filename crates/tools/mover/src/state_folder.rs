//! What a move leaves on disk for the next one. The folder exists only if a queue has needed it.
//!
//! - `TOPIC_ID.offset`: the first offset of RabbitMQ's stream that is not copied yet, as decimal text.
//! - `TOPIC_ID.held`: an `ImportMessagesRequest` with messages that RabbitMQ may not deliver again.
//!
//! The id is that of the queue's topic in Highwater, so a stream that is created again is copied from its start.

use std::fs::{self, DirBuilder};
use std::io::{self};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use highwater_client::v1;
use highwater_https::path_segment;
use highwater_system::replace_file;
use prost::Message as _;

use crate::MoveError;

/// The files of one queue. All calls block, and what they write is durable on return.
pub(crate) struct QueueFiles {
    pub(crate) offset: PathBuf,
    held: PathBuf,
}

impl QueueFiles {
    pub(crate) fn new(folder: &Path, topic_id: &str) -> Self {
        let file = |extension| folder.join(format!("{}.{extension}", path_segment(topic_id)));
        Self { offset: file("offset"), held: file("held") }
    }

    pub(crate) fn read_offset(&self) -> Result<Option<i64>, MoveError> {
        let text = if_present(fs::read_to_string(&self.offset)).map_err(failed(&self.offset))?;
        text.map(|text| text.trim().parse().map_err(io::Error::other)).transpose().map_err(failed(&self.offset))
    }

    pub(crate) fn save_offset(&self, next: i64) -> Result<(), MoveError> {
        replace(&self.offset, next.to_string().as_bytes()).map_err(failed(&self.offset))
    }

    pub(crate) fn read_held(&self) -> Result<Vec<v1::ImportedMessage>, MoveError> {
        Ok(read_request(&self.held)?.messages)
    }

    /// Removes the file if the request has no messages.
    pub(crate) fn save_held(&self, request: &v1::ImportMessagesRequest) -> Result<(), MoveError> {
        match request.messages.is_empty() {
            true => if_present(fs::remove_file(&self.held)).map(drop),
            false => replace(&self.held, &request.encode_to_vec()),
        }
        .map_err(failed(&self.held))
    }
}

/// Returns the virtual host and the name of each queue for which an earlier move has left messages.
pub(crate) fn queues_with_held(folder: &Path) -> Result<Vec<(String, String)>, MoveError> {
    let mut queues = Vec::new();
    for entry in if_present(fs::read_dir(folder)).map_err(failed(folder))?.into_iter().flatten() {
        let file = entry.map_err(failed(folder))?.path();
        if file.extension().is_some_and(|extension| extension == "held") {
            let request = read_request(&file)?;
            queues.push((request.virtual_host, request.queue));
        }
    }
    Ok(queues)
}

fn read_request(file: &Path) -> Result<v1::ImportMessagesRequest, MoveError> {
    let encoded = if_present(fs::read(file)).map_err(failed(file))?.unwrap_or_default();
    v1::ImportMessagesRequest::decode(encoded.as_slice()).map_err(io::Error::other).map_err(failed(file))
}

fn replace(path: &Path, contents: &[u8]) -> io::Result<()> {
    let folder = path.parent().expect("the file is in a folder");
    // Other users of the machine must not read the messages.
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    replace_file(path, contents)
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> MoveError {
    move |cause| MoveError::State { path: path.to_owned(), cause }
}
