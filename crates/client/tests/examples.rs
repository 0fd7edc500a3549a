//! Runs all examples against an embedded node, to ensure that code copied from them works.

#[path = "../examples/accounts.rs"]
#[allow(dead_code, reason = "an example has a main function")]
mod accounts;
#[path = "../examples/embedded.rs"]
#[allow(dead_code, reason = "an example has a main function")]
mod embedded;
#[path = "../examples/word_count.rs"]
#[allow(dead_code, reason = "an example has a main function")]
mod word_count;
#[path = "../examples/work_queue.rs"]
#[allow(dead_code, reason = "an example has a main function")]
mod work_queue;
#[path = "../examples/worker_pool.rs"]
#[allow(dead_code, reason = "an example has a main function")]
mod worker_pool;

use highwater_harness::{eventually, in_time};

use crate::embedded_node;

#[tokio::test]
async fn the_accounts_example_keeps_its_sum_and_ends_with_each_account_once() {
    let (_node, client) = embedded_node::start().await;
    for _run in 0..2 {
        in_time(accounts::transfer(&client, |commits| commits == 15)).await.expect("transferred");
    }
    let records = in_time(accounts::compact_and_read(&client)).await.expect("read");
    assert!(records.iter().map(|(owner, _)| owner).eq(accounts::OWNERS), "{records:?}");
    assert_eq!(records.iter().map(|(_, balance)| balance).sum::<i64>(), 7000);
}

#[tokio::test]
async fn the_embedded_node_example_keeps_its_data() {
    let data = tempfile::tempdir().expect("a directory");
    for visit in 1..=3 {
        assert_eq!(in_time(embedded::visit(data.path())).await.expect("counted"), visit);
    }
}

#[tokio::test]
async fn the_word_count_example_gives_the_same_counts_twice() {
    let (_node, client) = embedded_node::start().await;
    let (first, second) = in_time(word_count::count_twice(&client)).await.expect("counted");
    assert_eq!(first, second);
    assert_eq!((first["river"], first["mark"], first["below"]), (3, 2, 1));
}

#[tokio::test]
async fn the_worker_pool_example_processes_every_job() {
    let (_node, client) = embedded_node::start().await;
    let all_are_done = eventually("the group has no lag", async || {
        let is_done = |group: highwater_client::GroupDescription| {
            group.partitions.len() == 8 && group.partitions.iter().all(|partition| partition.lag == Some(0))
        };
        client.admin().describe_group("workers", true).await.is_ok_and(is_done)
    });
    in_time(worker_pool::work(&client, all_are_done)).await.expect("stopped in good order");
}

#[tokio::test]
async fn the_work_queue_example_empties_its_queue() {
    let (_node, client) = embedded_node::start().await;
    let is_empty =
        eventually("the queue is empty", async || client.queue("emails").is_empty().await.expect("a length"));
    in_time(work_queue::work(&client, is_empty)).await.expect("stopped in good order");
}
