//! The journal file created on each start. Recovery rewrites the uncommitted tails of the Raft logs to this
//! file, and the journal then continues in it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Journal;
use super::commit_loop::CommitLoop;
use super::completions::{Completions, OnFailure};
use super::direct_writes::DirectWriter;
use super::error::JournalError;
use super::frame::Frame;
use super::options::JournalOptions;
use super::position::{Position, Progress, ResumePoint};
use super::queue::SubmissionQueue;
use super::space::JournalSpace;
use super::spare_files::{JournalFiles, Pace};
use super::write::Writer;
use crate::directory::reserve;
use crate::disk::Disk;

/// A new journal file, written by recovery before the journal starts.
pub struct RecoveryFile {
    writer: Writer,
    files: Arc<Mutex<JournalFiles>>,
    options: JournalOptions,
}

impl RecoveryFile {
    /// Creates a new file in `directory`. `live` contains the generation and capacity of each existing
    /// journal file.
    pub fn begin(
        disk: Arc<dyn Disk>,
        directory: PathBuf,
        options: JournalOptions,
        start: &ResumePoint,
        live: &[(u64, u64)],
    ) -> io::Result<Self> {
        reserve::release_extra(&*disk)?;
        let files = Arc::new(Mutex::new(JournalFiles::read(&*disk, &directory, live)?));
        let writer = Writer::begin(disk, directory, files.clone(), &options, start)?;
        Ok(Self { writer, files, options })
    }

    /// Writes frames as one commit batch, which is durable after [`RecoveryFile::sync`].
    pub fn write(&mut self, frames: &[Frame]) -> Result<Position, JournalError> {
        self.writer.write(frames.iter(), 0)
    }

    /// Makes all writes durable.
    pub fn sync(&mut self) -> Result<(), JournalError> {
        self.writer.sync()
    }

    /// Returns how far the file has been written and synced.
    pub fn progress(&self) -> Progress {
        self.writer.progress()
    }

    /// Starts the journal. A checkpoint whose replay starts with this file must already be durable.
    /// `on_failure` runs once if the journal fails.
    ///
    /// On a simulated disk, this must be called within a tokio runtime.
    pub fn start_journal(self, on_failure: OnFailure) -> io::Result<Journal> {
        let Self { mut writer, files, options } = self;
        writer.pace = Pace::Fast;
        let wake_task = Arc::new(Notify::new());
        let (disk, directory) = (writer.disk.clone(), writer.directory.clone());
        let space =
            Arc::new(JournalSpace::new(options, disk.clone(), directory, files, Arc::clone(&wake_task)));
        space.update(&writer);
        let (metrics, progress) = (Arc::clone(&writer.metrics), writer.progress());
        let may_compress = Arc::clone(&writer.compressor.is_allowed);
        let queue = Arc::new(SubmissionQueue::new(wake_task));
        let direct = DirectWriter::new(Arc::clone(&queue), Arc::clone(&space), &writer);
        let may_write_directly = Arc::clone(&direct.is_allowed);
        let completions = Arc::new(Completions::new(progress, Arc::clone(&queue), on_failure));
        let commit_loop = CommitLoop {
            queue: Arc::clone(&queue),
            disk,
            completions: Arc::clone(&completions),
            space: Arc::clone(&space),
            direct,
        };
        let running = Mutex::new(Some(commit_loop.start(writer)?));
        Ok(Journal { queue, completions, space, metrics, may_compress, may_write_directly, running })
    }
}
