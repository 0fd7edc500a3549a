//! Runs the load on a compacted topic, and searches the nodes' files for the values that it has erased.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::Client;
use highwater_crash::TestError;
use highwater_table_load::{Broken, SECRET, TableLoad};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::run_state::RunState;

const STEP_INTERVAL: Duration = Duration::from_millis(300);

/// The running load.
pub struct CompactedTopic {
    state: Arc<RunState>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<TableLoad, Broken>>,
}

impl CompactedTopic {
    /// Creates the topic and starts the load. See [`TableLoad::step`] for `has_right_clocks`.
    pub fn start(client: Client, state: &Arc<RunState>, has_right_clocks: bool) -> Self {
        let ((stop, mut stopped), seed) = (oneshot::channel(), state.seed);
        let task = tokio::spawn(async move {
            highwater_table_load::create_topic(&client).await;
            let mut load = TableLoad::new(client, seed);
            while timeout(STEP_INTERVAL, &mut stopped).await.is_err() {
                load.step(has_right_clocks).await?;
            }
            Ok(load)
        });
        Self { state: Arc::clone(state), stop, task }
    }

    /// Ends the load, erases the secret, and reads each replica. Returns the number of keys whose tombstones were dropped.
    pub async fn finish(self, within: Duration) -> usize {
        drop(self.stop);
        let checked = async {
            let ended = timeout(within, self.task).await;
            let ended =
                ended.map_err(|_| (Violation::NotHealed, "the compacted topic does not answer".to_owned()))?;
            ended.expect("the load does not panic")?.finish(within, None).await
        };
        checked.await.map_err(|(violation, what)| self.state.add(violation, what)).unwrap_or(0)
    }
}

/// Reports the files of a stopped node that contain the secret.
///
/// # Errors
/// Returns an error if the files cannot be searched.
pub fn check_erased(data: &Path, state: &RunState) -> Result<(), TestError> {
    let mut grep = Command::new("grep");
    grep.args(["--recursive", "--files-with-matches", "--fixed-strings", SECRET]).arg(data);
    let output = grep.output().map_err(TestError::io("running grep"))?;
    // Status 1 means that nothing matches.
    if output.status.code() != Some(1) {
        state.add(
            Violation::NotErased,
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        );
    }
    Ok(())
}
