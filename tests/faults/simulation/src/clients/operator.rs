//! An operator who believes every word. The operator stops whichever node the cluster calls safe, however many are down
//! already, starts a twin of a running node, and boots nodes without their disks. The balancer runs meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::Client;
use highwater_client::v1::AlterClusterSettingsRequest;
use tokio::time::{Instant, sleep, timeout};

use super::{CALL_TIMEOUT, Shared};
use crate::console::Order;
use crate::machine::{Machine, NodeState};

/// Time for which the operator works.
pub(crate) const SHIFT: Duration = Duration::from_secs(30);
/// Maximum time from sending a record to its acknowledgement: an election, and the client's search for the new leader.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(4);
/// Short enough that some stopped nodes count as dead, and get replicas again after their return.
const SETTINGS: [(&str, &str); 2] = [("balance.dead.node.ms", "3000"), ("balance.delay.ms", "1000")];
/// Maximum time for which a node is stopped or lacks its disk.
const AWAY_MS_MAX: u64 = 8000;

/// Works until the load ends.
pub(super) async fn run(shared: Arc<Shared>) {
    let (client, chance) = (shared.client("operator"), shared.chance("operator"));
    change_settings(&client, &SETTINGS).await;
    let machines = shared.console.machines.lock().clone();
    let mut unmounted_until = BTreeMap::new();
    while shared.is_loading() {
        sleep(Duration::from_millis(chance.within(50..1200))).await;
        let index = usize::try_from(chance.below(shared.load.nodes)).unwrap_or(0);
        let is_busy = unmounted_until.get(&index).is_some_and(|until| Instant::now() < *until);
        if chance.one_in(8) {
            start_twin(&shared, &machines).await;
        } else if !is_busy
            && machines[index].state() == NodeState::Running
            && may_stop(&client, &machines[index]).await
        {
            let for_ms = chance.within(10..AWAY_MS_MAX);
            let order = if chance.one_in(3) {
                unmounted_until.insert(index, Instant::now() + Duration::from_millis(for_ms + 100));
                Order::BootUnmounted { index, for_ms }
            } else {
                Order::Stop { index, for_ms }
            };
            shared.console.orders.lock().push_back(order);
        }
    }
}

/// Sets settings of the cluster, with as many attempts as it takes.
pub(super) async fn change_settings(client: &Client, settings: &[(&str, &str)]) {
    let set = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let request = AlterClusterSettingsRequest { set, reset: Vec::new() };
    while !matches!(
        timeout(CALL_TIMEOUT, client.admin().alter_cluster_settings(request.clone())).await,
        Ok(Ok(_))
    ) {
        sleep(Duration::from_millis(200)).await;
    }
}

/// Waits until the balancer has nothing left to do.
pub(super) async fn wait_until_balanced(shared: &Shared, client: &Client) {
    loop {
        if let Ok(Ok(status)) = timeout(CALL_TIMEOUT, client.admin().cluster_status()).await {
            match status.balancing.unwrap_or_default() {
                balancing if balancing.is_balanced => return,
                balancing => shared.trace.note(format_args!("not balanced: {:?}", balancing.activities)),
            }
        }
        sleep(Duration::from_millis(500)).await;
    }
}

async fn may_stop(client: &Client, machine: &Machine) -> bool {
    let described = timeout(CALL_TIMEOUT, client.admin().describe_node(machine.node)).await;
    matches!(described, Ok(Ok(node)) if node.stop_check.as_ref().is_some_and(|check| check.may_stop))
}

/// Starts the twin of a running node, and checks that the cluster refuses it.
async fn start_twin(shared: &Shared, machines: &[Arc<Machine>]) {
    let twin = shared.console.twin.lock().clone().expect("a run with an operator has a twin");
    if machines.iter().any(|machine| machine.node == twin.node && machine.state() != NodeState::Running) {
        return;
    }
    twin.set_state(NodeState::Down);
    shared.console.orders.lock().push_back(Order::StartTwin);
    while matches!(twin.state(), NodeState::Down | NodeState::Starting) {
        sleep(Duration::from_millis(50)).await;
    }
    if !matches!(twin.state(), NodeState::ShutOut(reason) if reason.contains("is already running")) {
        shared.add(Violation::Lost, format!("the twin of running node {} is {:?}", twin.node, twin.state()));
    }
}
