//! The setting `apply.file`. A node only creates what is missing, so an old file on one node reverts nothing.

use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_cli::error::CliError;
use highwater_client::v1::{AlterClusterSettingsRequest, ConfigEntry, ConfigSource};
use highwater_client::{Admin, Client, ClientError};
use highwater_server::BeforeReady;
use highwater_storage::directory::layout::ADMIN_SOCKET;
use highwater_types::dynamic_settings::CLUSTER_NAME;
use highwater_types::{ClusterId, ErrorCode, LogThrottle};
use tokio::time::{Instant, sleep};

use super::files::Files;
use super::objects::Objects;
use super::plan::{Plan, Scope};
use super::problems::{Problem, Problems};
use super::{execute, plan, read};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The objects of a file, which a node creates before it is ready.
pub struct ApplyAtStart {
    objects: Objects,
    left_out: Vec<PathBuf>,
}

impl ApplyAtStart {
    /// Fails on every problem that needs no cluster.
    pub fn read(path: &Path) -> Result<Self, CliError> {
        let files = Files::find(&[path.to_owned()], false);
        let (objects, problems) = read::all(&files, read::Passwords::Read);
        problems.refuse()?;
        Ok(Self { objects, left_out: files.left_out })
    }

    /// Names the subdirectories whose files are not read.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.left_out
            .iter()
            .map(|path| format!("apply.file leaves out the files in the subdirectory {}", path.display()))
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
                Ok(()) => return Ok(()),
                Err(error) if !is_passing(&error) => return Err(error),
                Err(error) if throttle.try_log(Instant::now()).is_some() => {
                    tracing::info!(%error, "the objects of apply.file wait for the cluster");
                }
                Err(_) => {}
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn create_missing(&self, client: &Client) -> Result<(), CliError> {
        self.name_new_cluster(&client.admin()).await?;
        // A cluster can be renamed at any time, and its nodes must still restart.
        if let Some(Problem { place, message }) =
            plan::other_clusters(&self.objects, &client.admin()).await?.pop()
        {
            tracing::warn!("apply.file creates nothing: {place}: {message}");
            return Ok(());
        }
        let mut problems = Problems::default();
        let plan = Plan::of(&self.objects, Scope::Missing, client, &mut problems).await?;
        problems.refuse()?;
        execute::run(&plan, client).await?;
        tracing::info!(created = plan.changes().count(), "the objects of apply.file exist");
        Ok(())
    }

    /// Gives the file's name to a cluster that has neither a name nor a topic. Nobody else could before its first start.
    async fn name_new_cluster(&self, admin: &Admin) -> Result<(), ClientError> {
        let Some((_, name)) =
            self.objects.clusters.first().filter(|(_, name)| name.parse::<ClusterId>().is_err())
        else {
            return Ok(());
        };
        let is_name =
            |setting: &ConfigEntry| setting.name == CLUSTER_NAME && setting.source() == ConfigSource::Cluster;
        if !admin.list_topics("", false).await?.is_empty()
            || admin.cluster_settings().await?.iter().any(is_name)
        {
            return Ok(());
        }
        let set = [(CLUSTER_NAME.to_owned(), name.clone())].into();
        match admin.alter_cluster_settings(AlterClusterSettingsRequest { set, reset: Vec::new() }).await {
            Err(error) if error.is_retriable() || error.code() == Some(ErrorCode::Timeout) => {
                return Err(error);
            }
            Err(error) => tracing::warn!(%error, "the cluster cannot take its name from apply.file"),
            Ok(_) => tracing::info!(name, "the cluster has taken its name from apply.file"),
        }
        Ok(())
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
