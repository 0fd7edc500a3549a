//! The setting `apply.file`. A node only creates what is missing, so an old file on one node reverts nothing.

use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_cli::error::CliError;
use highwater_client::Client;
use highwater_server::BeforeReady;
use highwater_storage::directory::layout::ADMIN_SOCKET;
use highwater_types::{ErrorCode, LogThrottle};
use tokio::time::{Instant, sleep};

use super::document::refused;
use super::objects::Objects;
use super::{execute, plan, read};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The objects of a file, which a node creates before it is ready.
pub struct ApplyAtStart(Objects);

impl ApplyAtStart {
    /// Fails on every problem that needs no cluster.
    pub fn read(path: &Path) -> Result<Self, CliError> {
        let (objects, problems) = read::all(&[path.to_owned()]);
        if problems.is_empty() { Ok(Self(objects)) } else { Err(refused(problems)) }
    }

    /// Returns the work for the node with this data directory. It waits for the cluster without a timeout.
    pub fn run(self, data: &Path) -> BeforeReady {
        let socket = data.join(ADMIN_SOCKET);
        // The futures of the commands are not `Send`, so they run on a thread of their own.
        let work = move |runtime: tokio::runtime::Handle| {
            runtime.block_on(self.until_created(socket)).map_err(|error| error.to_string())
        };
        Box::pin(async move {
            let runtime = tokio::runtime::Handle::current();
            let created = tokio::task::spawn_blocking(move || work(runtime)).await?;
            created.map_err(|error| format!("apply.file: {error}").into())
        })
    }

    async fn until_created(self, socket: PathBuf) -> Result<(), CliError> {
        if !socket.exists() {
            return Err(CliError::Options {
                reason: "it needs the node's admin.sock; the log says why there is none",
            });
        }
        let (client, throttle) =
            (Client::connect([format!("unix:{}", socket.display())])?, LogThrottle::new(LOG_INTERVAL));
        loop {
            match self.create_missing(&client).await {
                Ok(created) => {
                    tracing::info!(created, "the objects of apply.file exist");
                    return Ok(());
                }
                Err(error) if !is_passing(&error) => return Err(error),
                Err(error) if throttle.try_log(Instant::now()).is_some() => {
                    tracing::info!(%error, "the objects of apply.file wait for the cluster");
                }
                Err(_) => {}
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn create_missing(&self, client: &Client) -> Result<usize, CliError> {
        let plan = plan::all(&self.0, plan::Scope::Missing, client).await?;
        if !plan.problems.is_empty() {
            return Err(refused(plan.problems));
        }
        execute::run(&plan.changes, client).await.map(|()| plan.changes.len())
    }
}

/// Other nodes start at the same time, and create the same topics.
fn is_passing(error: &CliError) -> bool {
    match error {
        CliError::Client(cause) | CliError::PartlyApplied { cause, .. } => {
            cause.is_retriable()
                || matches!(cause.code(), Some(ErrorCode::TopicAlreadyExists | ErrorCode::Timeout))
        }
        _ => false,
    }
}
