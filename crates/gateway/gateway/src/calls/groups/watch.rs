//! Looks at the offsets and lags of the groups that this node coordinates, so that it notices their [`Stalls`] while
//! nobody asks.
//!
//! [`Stalls`]: super::stalls::Stalls

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_consumer_groups::{Group, GroupName};
use highwater_types::LogEnds;
use tokio::time::{Instant, sleep};

use super::lag::add_lag;
use super::time_slice::TimeSlice;
use crate::Session;

/// Several looks fit into the shortest stall.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// For each group and each of its partitions, so that looking takes a small share of a core on a node of any size.
const PAUSE_PER_ITEM: Duration = Duration::from_millis(2);
/// Even the largest node reports a stall within minutes.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The groups that need no look until they change, each as it was at its last one.
type Dormant = BTreeMap<GroupName, Weak<Group>>;

impl Session {
    /// Watches the groups until the future is dropped. The session must have the node's own rights.
    pub fn watch_groups(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (mut items, mut dormant) = (0, Dormant::new());
            loop {
                sleep((PAUSE_PER_ITEM * items).clamp(PAUSE_MIN, PAUSE_MAX)).await;
                items = self.look_at_groups(&mut dormant).await.try_into().unwrap_or(u32::MAX);
            }
        })
    }

    /// Returns the number of groups, and of the partitions of those with consumers.
    async fn look_at_groups(&self, dormant: &mut Dormant) -> usize {
        let all = self.broker.groups().describe_all().await;
        self.stalls.lock().retain(&all.iter().map(|group| group.name.as_str()).collect());
        let (earlier, mut active, mut slice) = (std::mem::take(dormant), Vec::new(), TimeSlice::default());
        for description in &all {
            let version = Arc::downgrade(&description.group);
            if !earlier.get(&description.name).is_some_and(|seen| seen.ptr_eq(&version)) {
                let group = self.render(description);
                slice.spend(group.partitions.len()).await;
                let mut stalls = self.stalls.lock();
                // Groups without consumers cost their partitions' leaders nothing.
                if stalls.needs_lag(&group) {
                    active.push(group);
                    continue;
                }
                stalls.observe(&group, Instant::now());
            }
            dormant.insert(description.name.clone(), version);
        }
        let partitions: Vec<_> = active.iter().flat_map(|group| &group.partitions).collect();
        let items = all.len() + partitions.len();
        let bounds = self.bounds(partitions).await;
        for mut group in active {
            for partition in &mut group.partitions {
                add_lag(partition, &bounds);
                if let Some(Ok((_, ends))) = bounds.get(&(partition.topic_id.clone(), partition.partition)) {
                    partition.lag = partition.lag.map(|lag| lag.saturating_sub(out_of_reach(*ends)));
                }
            }
            self.stalls.lock().observe(&group, Instant::now());
            slice.spend(group.partitions.len()).await;
        }
        items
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
