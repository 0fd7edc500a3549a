//! The metric that tells the clusters in one Prometheus apart.

use highwater_broker::Broker;

use super::family::Family;

pub(super) fn info(broker: &Broker) -> Family {
    let (cluster, _) = broker.cluster().identity();
    Family::gauge("highwater_cluster_info", "Id of the node's cluster, as a label. The value is always 1.")
        .with(vec![("cluster_id", cluster.to_string())], 1)
}
