//! Checks what `tests/released/write-data` stores since version 0.2.0: queues, users, rules, and the groups of Kafka's
//! clients.

use std::net::TcpStream;
use std::path::Path;

use highwater_client::Client;
use highwater_harness::wait_for;
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, RequestGroup,
};
use serde_json::Value;

use crate::released::kafka_call::call;
use crate::support::node::{Node, stderr};

/// Topics that store the messages of the queues.
pub(crate) const QUEUES: [&str; 3] = ["emails", "failed", "reminders"];

/// Compares the policies, users, rules and quotas with what the released version has listed. Ignores new fields.
pub(crate) fn assert_lists_hold(node: &Node, lists: &Path) {
    for file in std::fs::read_dir(lists).expect("the lists").map(|file| file.expect("a file").path()) {
        let command = format!("{} list --output json", file.file_stem().expect("a name").display());
        let listed = node.stdout(&command.split(' ').collect::<Vec<_>>());
        let listed: Vec<Value> = serde_json::from_str(&listed).expect("JSON");
        let released: Vec<Value> =
            serde_json::from_slice(&std::fs::read(&file).expect("a list")).expect("JSON");
        assert!(!released.is_empty() && listed.len() == released.len(), "{command}: {listed:?}");
        for (now, before) in listed.iter().zip(&released) {
            match before.as_object() {
                Some(fields) => fields.iter().for_each(|(name, value)| assert_eq!(&now[name], value, "{name}")),
                None => assert_eq!(now, before),
            }
        }
    }
}

/// Checks that the share group has still finished its records.
pub(crate) fn assert_share_group_holds(node: &Node) {
    let group = RequestGroup { group_id: "packers".to_owned(), topics: None };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
    let mut link = TcpStream::connect(&node.kafka).expect("the node listens");
    let response: DescribeShareGroupOffsetsResponse =
        call(&mut link, Api::DescribeShareGroupOffsets, 1, &request);
    let topic = &response.groups[0].topics[0];
    assert_eq!((topic.topic_name.as_str(), topic.partitions[0].start_offset), ("relaxed", 120));
}

/// Checks the messages, the settings and the bindings of the queues.
pub(crate) fn assert_queues_hold(node: &Node) {
    let take = |queue| node.stdout(&["queue", "take", queue, "--until-empty"]);
    let describe = |queue| -> Value {
        serde_json::from_str(&node.stdout(&["queue", "describe", queue, "--output", "json"])).expect("JSON")
    };
    let emails = describe("emails");
    assert_eq!((&emails["delivery_limit"], &emails["dead_letter_queues"][0]), (&7.into(), &"failed".into()));
    assert_eq!(emails["returned_messages"][0]["returns"], 1);

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let shop = Client::connect([node.address.as_str()]).expect("an address").event_bus("shop");
        shop.emit("order.shipped", "bound").await.expect("stored");
    });
    let taken = node.stdout(&["queue", "take", "emails", "--count", "4"]);
    let mut taken: Vec<&str> = taken.lines().collect();
    taken.sort_unstable();
    assert_eq!(taken, ["bound", "returned", "unacknowledged", "waiting"]);
    assert_eq!((take("emails").as_str(), take("failed").as_str()), ("", "rejected\n"));

    wait_for("the short delay is over", || describe("reminders")["waiting"] == 1);
    assert_eq!(describe("reminders")["policy"], "short-lived");
    assert_eq!(take("reminders"), "due\n");
    wait_for("only the long delay is left", || {
        stderr(&node.run(&["queue", "list"])).contains(": 1 delayed message")
    });
}
