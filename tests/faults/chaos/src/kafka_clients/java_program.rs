//! A process that runs one of Kafka's verifiable clients.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_crash::TestError;
use highwater_crash::command::run;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::events::Events;

/// The programs run for only a minute, and share a few cores with three nodes. Fully optimizing the Java code
/// would cost more than it saves.
const JVM_OPTIONS: [&str; 4] = ["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"];
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct JavaProgram {
    name: String,
    child: Child,
    log: PathBuf,
    /// Thread that collects the program's events until the program exits.
    reading: Option<JoinHandle<()>>,
}

impl JavaProgram {
    /// Starts one of Kafka's tool classes in a new process, and adds its events to `events`.
    pub(super) fn start(
        jars: &Path,
        directory: &Path,
        name: &str,
        class: &str,
        config: &Path,
        arguments: &[&str],
        events: &Arc<Mutex<Events>>,
    ) -> Result<Self, TestError> {
        let log = directory.join(format!("{name}.log"));
        let errors = File::create(&log).map_err(TestError::io("creating a log"))?;
        let mut child = Command::new("java")
            .args(JVM_OPTIONS)
            .arg("-cp")
            .arg(jars.join("*"))
            .arg(format!("org.apache.kafka.tools.{class}"))
            .args(arguments)
            .arg("--command-config")
            .arg(config)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(errors)
            .spawn()
            .map_err(TestError::io("starting java"))?;
        let output = child.stdout.take().map(BufReader::new);
        let events = Arc::clone(events);
        let reading = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            let lines = output.into_iter().flat_map(|output| output.lines().map_while(Result::ok));
            lines.for_each(|line| events.lock().add(&line));
        });
        let reading = Some(reading.map_err(TestError::io("starting a thread"))?);
        Ok(Self { name: name.to_owned(), child, log, reading })
    }

    /// Asks the program to finish its work. Waits until it has exited and all of its events have been read. The
    /// inner result is an error if the program had already exited, or if it does not finish within the time
    /// limit.
    pub(super) async fn stop(&mut self, within: Duration) -> Result<Result<(), String>, TestError> {
        let waiting = |error| TestError::io(format!("waiting for {}", self.name))(error);
        if let Some(status) = self.child.try_wait().map_err(waiting)? {
            return Ok(Err(format!("{} ended with {status}; see {}", self.name, self.log.display())));
        }
        run(Command::new("kill").args(["-TERM", &self.child.id().to_string()]))?;
        let deadline = Instant::now() + within;
        while self.child.try_wait().map_err(waiting)?.is_none() {
            if Instant::now() >= deadline {
                let log = self.log.display();
                return Ok(Err(format!("{} did not finish within {within:?}; see {log}", self.name)));
            }
            sleep(POLL_INTERVAL).await;
        }
        if let Some(reading) = self.reading.take() {
            reading.join().map_err(|_| TestError::Broken(format!("reading from {} failed", self.name)))?;
        }
        Ok(Ok(()))
    }
}

impl Drop for JavaProgram {
    fn drop(&mut self) {
        // Ignore errors, because the process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
