//! Tests the Rust client's conditional writes and watches while the leader of their keys is cut off.

use futures_util::future::join_all;
use highwater_client::{Client, ClientError, KeyedTopic, ProducerRecord, StartPosition};
use highwater_harness::soon;
use tokio::sync::watch;

use crate::support::clusters::leader;
use crate::support::peer_link::three_linked_nodes;

const KEYS: [&str; 4] = ["ada", "bo", "cy", "dee"];
const WRITERS_PER_KEY: usize = 2;
const WRITES: usize = 20;

/// Each value names the write and the length of the history on which it rests.
async fn append(topic: &KeyedTopic, key: &'static str, name: String) {
    loop {
        let history = topic.history(key).await.expect("read");
        let record = ProducerRecord::key_value(key, format!("{} {name}", history.records.len()));
        match topic.write_if_unchanged(history.next_offset, [record]).await {
            Err(ClientError::Conflict { .. }) => {}
            Err(error) => panic!("{error}"),
            Ok(_) => return,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_and_a_watch_leave_an_isolated_leader_without_a_gap_or_a_duplicate() {
    let (nodes, links) = three_linked_nodes().await;
    nodes[0].create_replicated("accounts", 1, 3, &[("keyed", "true")]).await;
    let place = leader(&nodes, "accounts", 0).await as usize - 1;
    let client = Client::connect([nodes[place].node.grpc_address().to_string()]).expect("an address");
    let topic = client.keyed_topic("accounts").await.expect("it exists");
    let mut watched = topic.watch(KEYS[0], StartPosition::Latest).await.expect("a watch");
    let (written, mut progress) = watch::channel(0);
    let writers = KEYS.into_iter().flat_map(|key| (0..WRITERS_PER_KEY).map(move |writer| (key, writer))).map(
        |(key, writer)| {
            let (topic, written) = (topic.clone(), written.clone());
            tokio::spawn(async move {
                for write in 0..WRITES {
                    append(&topic, key, format!("{writer}-{write}")).await;
                    written.send_modify(|count| *count += 1);
                }
            })
        },
    );
    let cut = async {
        progress.wait_for(|count| *count >= WRITES).await.expect("writers run");
        links[place].cut();
    };
    let watch = async {
        let mut records = Vec::new();
        while records.len() < WRITERS_PER_KEY * WRITES {
            records.push(watched.next_record().await.expect("no error surfaces"));
        }
        records
    };
    let (writers, (), seen) =
        soon("all is written", async { tokio::join!(join_all(writers), cut, watch) }).await;
    writers.into_iter().for_each(|writer| writer.expect("no panic"));

    assert_eq!(seen, topic.history(KEYS[0]).await.expect("read").records);
    for key in KEYS {
        let records = topic.history(key).await.expect("read").records;
        assert_eq!(records.len(), WRITERS_PER_KEY * WRITES, "{key}");
        for (place, record) in records.into_iter().enumerate() {
            assert!(record.value.as_ref().unwrap().starts_with(format!("{place} ").as_bytes()), "{record:?}");
        }
    }
}
