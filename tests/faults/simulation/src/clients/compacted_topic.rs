//! Runs the load on a compacted topic. Meanwhile, one node's cleaner may be much slower than the others.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use highwater_table_load::TableLoad;
use highwater_types::dynamic_settings::CLEANER_RATE;
use tokio::time::{sleep, timeout};

use super::kafka_connection::KafkaConnection;
use super::single_replica_topic::node_awaiting_consent;
use super::{CALL_TIMEOUT, FINISH_TIMEOUT, Shared};
use crate::machine::name_of;
use crate::network::KAFKA_PORT;

/// Kafka's type of resource for the settings of a node.
const BROKER: i8 = 4;

pub(super) async fn run(shared: Arc<Shared>) {
    let (mut load, chance) = (TableLoad::new(shared.client("table"), shared.seed), shared.chance("table"));
    let slow_node = chance.one_in(3).then(|| chance.within(1..4));
    let checked = async {
        set_rate(&shared, slow_node, "5000").await;
        while shared.is_loading() {
            load.step(shared.has_right_clocks).await?;
            sleep(Duration::from_millis(chance.below(100))).await;
        }
        set_rate(&shared, slow_node, CLEANER_RATE.default).await;
        // A node with an empty disk may still wait for consent to join.
        let absent = *shared.emptied.lock();
        load.finish(FINISH_TIMEOUT, absent).await
    };
    match checked.await {
        Ok(keys) => shared.trace.note(format_args!("tombstones of {keys} keys were dropped")),
        Err((violation, what)) => shared.add(violation, what),
    }
    shared.in_flight.send_modify(|count| *count -= 1);
}

/// Only Kafka's protocol changes the setting of a single node.
async fn set_rate(shared: &Shared, node: Option<u64>, bytes_per_second: &str) {
    let Some(node) = node else { return };
    let (name, value) = (CLEANER_RATE.name.to_owned(), Some(bytes_per_second.to_owned()));
    let configs = vec![AlterableConfig { name, config_operation: 0, value }];
    let resources =
        vec![AlterConfigsResource { resource_type: BROKER, resource_name: node.to_string(), configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let (network, address) =
        (shared.network(Arc::new(shared.chance("rate"))), format!("{}:{KAFKA_PORT}", name_of(node)));
    while node_awaiting_consent(shared) != Some(node) {
        let is_set = async {
            let mut connection = KafkaConnection::open(&network, &address).await?;
            let response: IncrementalAlterConfigsResponse =
                connection.call(Api::IncrementalAlterConfigs, 1, &request).await?;
            io::Result::Ok(response.responses.iter().all(|resource| resource.error_code == 0))
        };
        if matches!(timeout(CALL_TIMEOUT, is_set).await, Ok(Ok(true))) {
            return;
        }
        sleep(Duration::from_millis(200)).await;
    }
}
