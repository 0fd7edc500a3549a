//! Repeatedly queries every node for the log start offset and high watermark of each partition. Neither may
//! ever decrease, and the high watermark must cover every record known to be committed before the request.
//! These checks detect a former leader that still responds as if it were the leader.

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::Floor;
use highwater_client::v1::OffsetPlace;
use highwater_client::{Client, ClientError};
use highwater_types::PartitionIndex;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::clients::Clients;
use crate::cluster::NODES;
use crate::run_state::RunState;
use crate::test_partition::TestPartition;
use crate::topics::TOPICS;

/// Delay between two rounds of queries.
const INTERVAL: Duration = Duration::from_millis(200);

/// Task that queries the offsets. Aborted on drop.
pub struct WatermarkProbe(JoinHandle<()>);

impl WatermarkProbe {
    /// Starts the task.
    pub fn start(clients: &Clients, state: &Arc<RunState>) -> Self {
        Self(tokio::spawn(probe(clients.clone(), Arc::clone(state))))
    }
}

impl Drop for WatermarkProbe {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn probe(clients: Clients, state: Arc<RunState>) {
    let clients: Vec<Client> = NODES.iter().filter_map(|id| clients.of_node(*id).ok()).collect();
    for client in clients.iter().cycle() {
        for topic in 0..TOPICS.len() {
            // Ignore errors, because requests fail while a partition has no leader.
            let _ = check_bounds(client, topic, &state).await;
        }
        sleep(INTERVAL).await;
    }
}

/// Fetches and checks the log start offset and high watermark of every partition of a topic.
///
/// # Errors
/// Returns an error if no node responds.
pub async fn check_bounds(client: &Client, topic: usize, state: &RunState) -> Result<(), ClientError> {
    let name = TOPICS[topic].name;
    let indexes: Vec<_> = (0..TOPICS[topic].partitions).map(PartitionIndex).collect();
    let partition = |index: &PartitionIndex| TestPartition { topic, partition: index.0 };
    let floors: Vec<Floor> = {
        let history = state.history.lock();
        indexes.iter().map(|index| history.floor(&partition(index))).collect()
    };
    let ends = client.admin().offsets(name, &indexes, OffsetPlace::Latest).await?;
    let starts = client.admin().offsets(name, &indexes, OffsetPlace::Earliest).await?;
    let mut history = state.history.lock();
    for (((index, floor), end), start) in indexes.iter().zip(floors).zip(ends).zip(starts) {
        if let (Some(start), Some(end)) = (start, end) {
            history.high_watermark_reported(&partition(index), end, floor);
            history.log_start_reported(&partition(index), start, floor);
        }
    }
    Ok(())
}
