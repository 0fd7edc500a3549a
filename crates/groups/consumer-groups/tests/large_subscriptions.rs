//! Members that subscribe to thousands of topics.

use std::time::Duration;

use highwater_consumer_groups::{GroupName, GroupsConfig, GroupsError, JoinRequest, MemberId, Subscription};
use highwater_types::TopicName;

use crate::support::cluster::Cluster;
use crate::support::topics::Topics;

fn join(topics: &Topics, subscribed: usize) -> Result<(), GroupsError> {
    let names = (0..subscribed).map(|number| TopicName::new(&format!("topic-{number}")).unwrap());
    let request = JoinRequest {
        group: GroupName::new("mirror").unwrap(),
        member: MemberId::new("a").unwrap(),
        instance: None,
        client_id: "app".to_owned(),
        client_host: "10.0.0.1".to_owned(),
        subscription: Subscription::matching(names)?,
        assignor: None,
        session_timeout: None,
        rebalance_timeout: Duration::from_secs(60),
    };
    let mut cluster = Cluster::new(GroupsConfig::default());
    cluster.coordinator.join(cluster.now(), topics, &request).answer.map(drop)
}

/// Nodes of version 0.2.0 take a subscription to more than 1,000 topics for corrupt.
#[test]
fn the_old_limit_applies_until_every_node_is_upgraded() {
    let mut topics = Topics::default();
    topics.has_small_groups = true;
    assert_eq!(join(&topics, 1000), Ok(()));
    assert_eq!(join(&topics, 1001), Err(GroupsError::SubscriptionSize { topics: 1001, max: 1000 }));
    topics.has_small_groups = false;
    assert_eq!(join(&topics, 30_000), Ok(()));
}
