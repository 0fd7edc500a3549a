//! The commit loop, which writes, syncs and acknowledges each commit batch.
//!
//! On a real disk, it runs on its own thread, and a second thread prepares journal files. On a simulated
//! disk, which never blocks, a single task does both.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use super::commit_batch::{CommitBatch, Next};
use super::completions::Completions;
use super::direct_writes::DirectWriter;
use super::error::JournalError;
use super::position::Position;
use super::queue::SubmissionQueue;
use super::space::JournalSpace;
use super::submission::Submission;
use super::sync::simulate_sync;
use super::write::Writer;
use crate::disk::Disk;

/// When the journal has been idle for this long, it records the durable LSN (see `Writer::state_durable_lsn`).
/// While the journal is busy, each commit batch records the LSN anyway. On a simulated disk, there is no delay.
const IDLE_BEFORE_STATEMENT: Duration = Duration::from_millis(5);

pub(super) struct CommitLoop {
    pub(super) queue: Arc<SubmissionQueue>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) completions: Arc<Completions>,
    pub(super) space: Arc<JournalSpace>,
    pub(super) direct: DirectWriter,
}

/// The threads that run the commit loop and prepare journal files until the journal is closed. On a simulated
/// disk, a single task does both.
pub(super) enum Running {
    Threads(Vec<JoinHandle<()>>),
    Task(tokio::task::JoinHandle<()>),
}

/// A commit batch that has been written but not yet synced.
struct Written {
    position: Position,
    /// Submissions to complete after the sync.
    waiting: Vec<Submission>,
}

/// A failed write or sync and the submissions that fail with it.
struct Failure {
    waiting: Vec<Submission>,
    error: JournalError,
}

impl CommitLoop {
    pub(super) fn start(self, writer: Writer) -> io::Result<Running> {
        if self.disk.is_simulated() {
            return Ok(Running::Task(tokio::spawn(self.run_task(writer))));
        }
        let space = Arc::clone(&self.space);
        let named = |name: &str| std::thread::Builder::new().name(name.to_owned());
        Ok(Running::Threads(vec![
            named("journal").spawn(move || self.run_thread(writer))?,
            named("journal-files").spawn(move || space.prepare_files_until_closed())?,
        ]))
    }

    fn run_thread(self, mut writer: Writer) {
        let _guard = FailOnPanic(Arc::clone(&self.completions));
        if let Err(failure) = self.commit_until_closed(&mut writer) {
            self.completions.fail(failure.waiting, &failure.error);
            self.completions.fail_direct_writes(&failure.error);
        }
    }

    async fn run_task(self, mut writer: Writer) {
        if let Err(failure) = self.commit_until_closed_simulated(&mut writer).await {
            self.completions.fail(failure.waiting, &failure.error);
            while self.queue.lock().line_count() > 0 {
                self.queue.woken().await;
            }
            self.completions.fail_due(&failure.error);
        }
    }

    fn commit_until_closed(&self, writer: &mut Writer) -> Result<(), Failure> {
        let mut has_been_idle = false;
        loop {
            match self.next()? {
                Next::Batch(batch) => {
                    let written = self.write(writer, batch)?;
                    self.sync(writer, written)?;
                    has_been_idle = false;
                }
                Next::Idle if has_been_idle => {
                    self.state_durable_lsn(writer)?;
                    self.queue.wait();
                }
                Next::Idle => {
                    has_been_idle = !self.queue.wait_for(IDLE_BEFORE_STATEMENT);
                }
                Next::Closed => return self.state_durable_lsn(writer),
            }
        }
    }

    async fn commit_until_closed_simulated(&self, writer: &mut Writer) -> Result<(), Failure> {
        loop {
            match self.next()? {
                Next::Batch(batch) => {
                    let written = self.write(writer, batch)?;
                    simulate_sync(&*self.disk).await;
                    self.sync(writer, written)?;
                    self.space.prepare_requested_file();
                }
                Next::Idle => {
                    self.state_durable_lsn(writer)?;
                    self.space.prepare_requested_file();
                    self.queue.woken().await;
                }
                Next::Closed => return Ok(()),
            }
        }
    }

    fn next(&self) -> Result<Next, Failure> {
        CommitBatch::next(&self.queue, &self.direct, self.space.options().commit_batch_bytes_max())
            .map_err(|error| Failure { waiting: Vec::new(), error })
    }

    /// Writes the batch and completes the submissions that need no sync.
    fn write(&self, writer: &mut Writer, batch: CommitBatch) -> Result<Written, Failure> {
        writer.metrics.timing.begin();
        if self.space.take_file_request()
            && let Err(error) = writer.leave_file()
        {
            return Err(Failure { waiting: batch.into_submissions(), error });
        }
        let written = match batch.has_frames() {
            true => writer.write(batch.frames(), batch.bypassed),
            false => Ok(writer.progress().next),
        };
        match written {
            Ok(position) => {
                self.space.update(writer);
                let waiting = self.completions.after_write(batch, position);
                Ok(Written { position, waiting })
            }
            Err(error) => Err(Failure { waiting: batch.into_submissions(), error }),
        }
    }

    /// Syncs the journal if any submissions are waiting for a sync, then completes these submissions.
    fn sync(&self, writer: &mut Writer, Written { position, waiting }: Written) -> Result<(), Failure> {
        let is_synced = !waiting.is_empty();
        if is_synced {
            if let Err(error) = writer.sync() {
                return Err(Failure { waiting, error });
            }
            self.completions.after_sync(waiting, position, writer.progress().durable_lsn);
        }
        writer.metrics.timing.end(is_synced);
        self.publish(writer);
        Ok(())
    }

    fn state_durable_lsn(&self, writer: &mut Writer) -> Result<(), Failure> {
        writer.metrics.timing.begin();
        writer.state_durable_lsn().map_err(|error| Failure { waiting: Vec::new(), error })?;
        writer.metrics.timing.end(false);
        self.publish(writer);
        Ok(())
    }

    fn publish(&self, writer: &Writer) {
        self.completions.publish(writer.progress());
        self.space.update(writer);
    }
}

impl Running {
    /// Waits until the loop has finished.
    pub(super) async fn join(self) {
        match self {
            Self::Threads(threads) => {
                let joined =
                    tokio::task::spawn_blocking(move || threads.into_iter().for_each(|t| drop(t.join())));
                drop(joined.await);
            }
            Self::Task(task) => drop(task.await),
        }
    }
}

/// Fails the journal if the writing thread panics, so that pending submissions do not wait forever.
struct FailOnPanic(Arc<Completions>);

impl Drop for FailOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(Vec::new(), &JournalError::Panicked);
            self.0.fail_direct_writes(&JournalError::Panicked);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::sync::mpsc;

    use highwater_types::RaftGroupId;

    use super::*;
    use crate::disk::{Disk, RealDisk};
    use crate::journal::{Completion, JournalOptions, RecoveryFile, ResumePoint};

    #[test]
    fn a_panic_in_a_completion_fails_the_journal_and_later_submissions() {
        let directory = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(directory.path().to_path_buf()));
        disk.create_dir_all(&PathBuf::from("journal")).unwrap();
        let options =
            JournalOptions { first_file_bytes: 64 << 10, file_bytes: 64 << 10, ..JournalOptions::default() };
        let start = ResumePoint { journal_id: 1, generation: 1, next_lsn: 1, durable_lsn: 0 };
        let file = RecoveryFile::begin(disk, "journal".into(), options, &start, &[]).unwrap();
        let (report, reported) = mpsc::channel();
        let journal = file.start_journal(Box::new(move |error| report.send(error.clone()).unwrap())).unwrap();
        let submit = |done: Completion| {
            journal.submit(Submission {
                group: RaftGroupId::Metadata,
                frames: Vec::new(),
                sync: true,
                done,
                direct_target: None,
            });
        };
        submit(Box::new(|_| panic!("a bug in a completion")));
        assert!(matches!(reported.recv().unwrap(), JournalError::Panicked));
        let (answer, answered) = mpsc::channel();
        submit(Box::new(move |result| answer.send(result.is_err()).unwrap()));
        assert!(answered.recv().unwrap());
    }
}
