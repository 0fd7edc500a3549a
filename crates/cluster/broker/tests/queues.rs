//! Tests exchanges, queues and bindings on a running broker.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{
    Broker, BrokerOptions, CreateTopic, KnownNodes, NoRemote, QueueError, QueueOnTopic, SettingChanges,
    SettingsScope,
};
use highwater_consensus::{HostParts, Member, NoPeers, RaftHost};
use highwater_consumer_groups::GroupsConfig;
use highwater_routing::{
    Arguments, Binding, ConnectionId, Destination, ExchangeKind, ExchangeProperties, Queue, QueueOptions,
    QueueProperties, RoutingErrorKind,
};
use highwater_storage::disk::SimDisk;
use highwater_storage::journal::JournalOptions;
use highwater_storage::{Store, StoreOptions};
use highwater_types::{
    Clock, ClusterId, ConfigOverrides, Incarnation, NodeId, ProcessEpoch, Random, SystemClock, SystemRandom,
};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

/// Starts a single-node cluster on this disk. `epoch` must be higher than in the previous start.
async fn start(disk: &SimDisk, epoch: u64) -> Arc<Broker> {
    let (clock, random): (Arc<dyn Clock>, Arc<dyn Random>) = (Arc::new(SystemClock), Arc::new(SystemRandom));
    let store_options = StoreOptions {
        journal: JournalOptions::default(),
        mapped_segments_max: 10,
        unreadable: Vec::new(),
        power_lost: false,
        on_failure: Arc::new(|error| panic!("{error}")),
    };
    let store = Store::open(Arc::new(disk.for_process()), &store_options, &*random).expect("opened");
    let host = RaftHost::new(HostParts {
        member: Member { node: NodeId(1), incarnation: Incarnation(1) },
        epoch: ProcessEpoch(epoch),
        store,
        clock: Arc::clone(&clock),
        random: Arc::clone(&random),
        transport: Arc::new(NoPeers),
    });
    let options = BrokerOptions {
        bucket: None,
        restore_bucket: None,
        in_flight_bytes_max: highwater_types::limits::NODE_IN_FLIGHT_BYTES_MAX,
        outbound_bytes_max: highwater_types::limits::NODE_OUTBOUND_BYTES_MAX,
        bucket_cache_bytes_max: 0,
        feature_level_max: None,
        node: NodeId(1),
        incarnation: Incarnation(1),
        cluster: ClusterId(Uuid::from_u128(1)),
        client_address: "127.0.0.1:1".to_owned(),
        kafka_address: None,
        external: highwater_broker::ExternalAddresses::default(),
        peer_address: None,
        rack: None,
        seeds: Vec::new(),
        first_voters: Vec::new(),
        first_node_count: 1,
        founder: true,
        default_partitions: 3,
        default_replication_factor: None,
        group_shards: 1,
        groups: GroupsConfig::default(),
        maintenance_interval: Duration::from_secs(3600),
        scrub_bytes_per_second: 0,
        catch_up_bytes_per_second: 0,
    };
    let remote = Arc::new(NoRemote);
    Broker::start(options, host, remote, clock, random, KnownNodes::new()).await.expect("started")
}

fn exclusive_to(connection: ConnectionId) -> QueueProperties {
    QueueProperties { exclusive_to: Some(connection), ..QueueProperties::default() }
}

fn routed(broker: &Broker, routing_key: &str) -> Vec<String> {
    let routes = broker
        .queues()
        .in_host(&"/".into())
        .route("events", [routing_key], &|_| None)
        .expect("a known exchange");
    routes.queues.iter().map(|found| found.queue.name.to_string()).collect()
}

/// Returns the kind of routing error with which the request fails.
async fn refused<T: std::fmt::Debug>(request: impl Future<Output = Result<T, QueueError>>) -> RoutingErrorKind {
    match request.await.expect_err("refused") {
        QueueError::Routing(error) => error.kind(),
        QueueError::Broker(error) => panic!("{error}"),
    }
}

#[tokio::test]
async fn a_deleted_queue_can_be_declared_again_at_once() {
    let broker = start(&SimDisk::new(1), 1).await;
    let (queues, connection) = (broker.queues(), broker.queues().open_connection());
    let host = queues.in_host(&"/".into());
    host.declare_exchange("events", ExchangeProperties::new(ExchangeKind::Topic)).await.expect("declared");
    let binding = Binding {
        destination: Destination::Queue("billing".into()),
        exchange: "events".into(),
        routing_key: "order.*".into(),
        arguments: Arguments::new(),
    };
    let mut topics = Vec::new();
    for _ in 0..3 {
        assert_eq!(refused(host.bind(binding.clone(), connection)).await, RoutingErrorKind::NotFound);
        let (QueueOnTopic { queue, topic_name }, is_new) =
            host.declare_queue("billing", QueueProperties::default()).await.expect("declared");
        assert!(is_new && queue.owns_topic && topic_name.as_str() == "billing");
        assert_eq!(broker.cluster().partition_count("billing"), Some(1));
        let again = host.declare_queue("billing", QueueProperties::default()).await.expect("it exists");
        assert_eq!(again, (host.queue("billing", connection).await.expect("known"), false));
        host.bind(binding.clone(), connection).await.expect("bound");
        assert_eq!(routed(&broker, "order.new"), ["billing"]);
        queues.delete_queue(&queue).await.expect("deleted");
        assert!(routed(&broker, "order.new").is_empty());
        topics.push(queue.topic);
    }
    topics.dedup();
    assert_eq!(topics.len(), 3, "each queue has a new topic");

    let declared = host.declare_queue("billing", QueueProperties::default()).await.expect("declared");
    let deleted = Queue { topic: topics[0], ..Queue::clone(&declared.0.queue) };
    let limit = |settings: &mut QueueOptions| settings.messages_max = Some(7);
    assert_eq!(refused(queues.alter_queue(&deleted, limit)).await, RoutingErrorKind::NotFound);
    queues.alter_queue(&declared.0.queue, limit).await.expect("changed");
    let altered = host.any_queue("billing").await.expect("known").queue;
    assert_eq!(altered.properties.options.messages_max, Some(7));
    broker.shutdown().await.expect("stopped");
}

#[tokio::test]
async fn a_queue_on_an_existing_topic_has_the_changed_default_for_the_size_of_batches() {
    let broker = start(&SimDisk::new(1), 1).await;
    let orders = CreateTopic {
        name: "orders".to_owned(),
        partitions: Some(1),
        replication_factor: None,
        placement: None,
        configs: ConfigOverrides::new(),
        validate_only: false,
        wait_max: None,
    };
    broker.topics().create(orders).await.expect("created");
    let mut limits = Vec::new();
    for (scope, limit) in [(SettingsScope::Cluster, "2000"), (SettingsScope::Node(NodeId(1)), "1000")] {
        let set = ConfigOverrides::from([("max.message.bytes".to_owned(), limit.to_owned())]);
        let changes = SettingChanges { set, reset: Vec::new() };
        broker.cluster().alter_settings(scope, changes, false).await.expect("changed");
        for name in ["orders", "jobs"] {
            let declared =
                broker.queues().in_host(&"/".into()).declare_queue(name, QueueProperties::default()).await;
            let (found, _) = declared.expect("declared");
            limits.push(broker.queues().batch_bytes_max(found.queue.topic));
        }
    }
    assert_eq!(limits, [2000, 16 << 20, 1000, 16 << 20]);
    broker.shutdown().await.expect("stopped");
}

#[tokio::test]
async fn an_exclusive_queue_is_gone_with_its_connection() {
    let broker = start(&SimDisk::new(1), 1).await;
    let queues = broker.queues();
    let host = queues.in_host(&"/".into());
    let (owner, other) = (queues.open_connection(), queues.open_connection());
    let name = "replies";
    let (found, _) = host.declare_queue(name, exclusive_to(owner)).await.expect("declared");
    assert_eq!(host.queue(name, owner).await, Ok(found.clone()));
    assert_eq!(refused(host.queue(name, other)).await, RoutingErrorKind::ResourceLocked);
    queues.close_connection(other).await;
    assert_eq!(queues.queues(), std::slice::from_ref(&found));
    queues.close_connection(owner).await;
    assert_eq!(refused(host.queue(name, owner)).await, RoutingErrorKind::NotFound);
    assert_eq!(broker.cluster().partition_count(found.topic_name.as_str()), None);
    broker.shutdown().await.expect("stopped");
}

#[tokio::test(start_paused = true)]
async fn exclusive_queues_of_a_killed_node_are_deleted_after_its_restart() {
    let disk = SimDisk::new(1);
    let broker = start(&disk, 1).await;
    let queues = broker.queues();
    let host = queues.in_host(&"/".into());
    host.declare_queue("stays", QueueProperties::default()).await.expect("declared");
    host.declare_queue("goes", exclusive_to(queues.open_connection())).await.expect("declared");
    broker.shutdown().await.expect("stopped");

    let broker = start(&disk, 2).await;
    let mine = exclusive_to(broker.queues().open_connection());
    broker.queues().in_host(&"/".into()).declare_queue("new", mine).await.expect("declared");
    let names = || -> Vec<String> {
        broker.queues().queues().iter().map(|found| found.queue.name.to_string()).collect()
    };
    let deleted = async {
        while names() != ["new", "stays"] {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), deleted).await.unwrap_or_else(|_| panic!("still there: {:?}", names()));
    broker.shutdown().await.expect("stopped");
}
