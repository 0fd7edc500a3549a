//! The idempotent producers of librdkafka, Java and franz-go, with their default settings. Each reacts to errors in its own
//! way, and each must store every number once, in order, without an error.
//!
//! The programs are those of `tests/e2e/frameworks`. They read numbers, and print `sent` or `failed` for each.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::Client;
use highwater_crash::TestError;
use tokio::time::{Instant, sleep};

use super::{POLL_INTERVAL, read_all};
use crate::run_state::RunState;
use crate::topics::{self, Topic};

const NAMES: [&str; 3] = ["librdkafka", "java", "franz-go"];
const PARTITIONS: u32 = 3;
/// Each partition then has several requests in flight when an outage begins.
const SEND_INTERVAL: Duration = Duration::from_millis(50);
/// With default settings, a client waits for up to a minute for a node that was cut off.
const ACK_TIMEOUT: Duration = Duration::from_secs(120);

/// Installs the producers unless that is done, and returns their commands by name. The first call needs the network.
///
/// # Errors
/// Returns an error if Python, Java, Maven or Go is missing, or a download fails.
pub fn install_producers() -> Result<BTreeMap<String, Vec<String>>, TestError> {
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../e2e/run"));
    let output = script
        .arg("producers")
        .stderr(Stdio::inherit())
        .output()
        .map_err(TestError::io("running tests/e2e/run"))?;
    serde_json::from_str(String::from_utf8_lossy(&output.stdout).lines().last().unwrap_or_default())
        .map_err(|_| TestError::Broken("`tests/e2e/run producers` has failed".to_owned()))
}

/// A running producer. It ends with the namespaces of the run at the latest.
pub(crate) struct DefaultProducer {
    topic: Topic,
    child: Child,
    output: PathBuf,
    /// Sends numbers until `stop` is dropped, and returns how many. It keeps the program's input open.
    feeder: JoinHandle<(usize, ChildStdin)>,
    stop: Sender<()>,
}

impl DefaultProducer {
    pub(crate) async fn start_all(
        directory: &Path,
        servers: &str,
        client: &Client,
        within: Duration,
    ) -> Result<Vec<Self>, TestError> {
        let (commands, mut producers) = (install_producers()?, Vec::new());
        for name in NAMES {
            let topic = Topic { name, partitions: PARTITIONS, is_idempotent: true, has_retention: false };
            topics::create(client, &topic, within).await?;
            producers.push(
                Self::start(topic, &commands[name], directory, servers)
                    .map_err(TestError::io(format!("starting {name}")))?,
            );
        }
        Ok(producers)
    }

    fn start(topic: Topic, command: &[String], directory: &Path, servers: &str) -> std::io::Result<Self> {
        let output = directory.join(topic.name).with_extension("out");
        let mut child = Command::new(&command[0])
            .args(&command[1..])
            .arg(topic.name)
            .envs([("SERVERS", servers), ("PYTHONDONTWRITEBYTECODE", "1")])
            .stdin(Stdio::piped())
            .stdout(File::create(&output)?)
            .stderr(File::create(output.with_extension("log"))?)
            .spawn()?;
        let (mut input, (stop, stopped)) = (child.stdin.take().expect("it is piped"), mpsc::channel());
        let feeder = std::thread::spawn(move || {
            let mut count = 0;
            while stopped.recv_timeout(SEND_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // If the program has ended, the number stays unacknowledged.
                let _ = writeln!(input, "{count}");
                count += 1;
            }
            (count, input)
        });
        Ok(Self { topic, child, output, feeder, stop })
    }

    /// Adds each violation to the run's report. Returns the number of acknowledged records.
    pub(crate) async fn finish(self, client: &Client, state: &RunState) -> Result<usize, TestError> {
        let Self { topic, mut child, output, feeder, stop } = self;
        let report = |violation, what: String| state.add(violation, format!("{}: {what}", topic.name));
        drop(stop);
        let (count, _input) = feeder.join().expect("the feeder does not panic");
        let printed = || std::fs::read_to_string(&output).unwrap_or_default();
        let acknowledged = || printed().lines().filter(|line| line.starts_with("sent ")).count();
        let deadline = Instant::now() + ACK_TIMEOUT;
        while acknowledged() < count && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        child.kill().and_then(|()| child.wait()).map_err(TestError::io("ending a producer"))?;
        if acknowledged() < count {
            report(
                Violation::ErrorSurfaced,
                format!("{} of {count} records were acknowledged; see {}", acknowledged(), output.display()),
            );
        }
        let (mut stored, mut latest) = (BTreeSet::new(), BTreeMap::new());
        for (place, value) in read_all(client, &topic, ACK_TIMEOUT).await? {
            match value.parse::<usize>() {
                Err(_) => report(Violation::Corrupted, format!("{value:?} at {place:?}")),
                Ok(number) if !stored.insert(number) => {
                    report(Violation::Duplicated, format!("{number} at {place:?}"))
                }
                Ok(number) if latest.insert(place.partition, number) > Some(number) => {
                    report(Violation::Reordered, format!("{number} at {place:?}"))
                }
                Ok(_) => {}
            }
        }
        if stored.len() < acknowledged() {
            report(Violation::Lost, format!("{} of {} records are stored", stored.len(), acknowledged()));
        }
        Ok(acknowledged())
    }
}
