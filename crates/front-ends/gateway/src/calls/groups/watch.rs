//! Looks at the offsets and lags of the groups that this node coordinates, so that it notices their [`Stalls`] while
//! nobody asks.
//!
//! [`Stalls`]: super::stalls::Stalls

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_types::LogEnds;
use tokio::time::{Instant, sleep};

use super::lag::add_lag;
use crate::Session;

/// Several looks fit into the shortest stall.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// For each group and each of its partitions, so that looking takes a small share of a core on a node of any size.
const PAUSE_PER_ITEM: Duration = Duration::from_millis(2);
/// Even the largest node reports a stall within minutes.
const PAUSE_MAX: Duration = Duration::from_secs(60);

impl Session {
    /// Watches the groups until the future is dropped. The session must have the node's own rights.
    pub fn watch_groups(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut items = 0;
            loop {
                sleep((PAUSE_PER_ITEM * items).clamp(PAUSE_MIN, PAUSE_MAX)).await;
                items = self.look_at_groups().await.try_into().unwrap_or(u32::MAX);
            }
        })
    }

    /// Returns the number of groups and partitions.
    async fn look_at_groups(&self) -> usize {
        let all = self.broker.groups().describe_all().await;
        let mut groups: Vec<_> = all.into_iter().map(|group| self.render(&group)).collect();
        // Groups without consumers cost their partitions' leaders nothing.
        let active: Vec<_> = {
            let stalls = self.stalls.lock();
            groups.iter().filter(|group| stalls.needs_lag(group)).flat_map(|group| &group.partitions).collect()
        };
        let bounds = self.bounds(active).await;
        for partition in groups.iter_mut().flat_map(|group| &mut group.partitions) {
            add_lag(partition, &bounds);
            if let Some(Ok((_, end))) = bounds.get(&(partition.topic_id.clone(), partition.partition)) {
                partition.lag = partition.lag.map(|lag| lag.saturating_sub(out_of_reach(end.log_ends())));
            }
        }
        self.stalls.lock().observe(&groups, Instant::now());
        groups.iter().map(|group| 1 + group.partitions.len()).sum()
    }
}

/// Returns how much of a lag the consumer is not to blame for: what an open transaction holds back, and the marker of the
/// transaction before it, which many clients never commit.
fn out_of_reach(ends: LogEnds) -> u64 {
    match ends.held_back() {
        0 => 0,
        held_back => held_back + 1,
    }
}
