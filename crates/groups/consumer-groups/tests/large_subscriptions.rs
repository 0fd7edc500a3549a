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

#[test]
fn a_member_subscribes_to_30_000_topics() {
    let topics = Topics::default();
    assert_eq!(join(&topics, 30_000), Ok(()));
}
