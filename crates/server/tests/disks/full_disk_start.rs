//! Tests a killed node that restarts on a full disk. Its partitions must respond with `NO_SPACE`, and recover
//! automatically once space is available.

use highwater_harness::soon;
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_storage::disk::SimDisk;
use highwater_types::{ClusterId, SystemRandom};

use crate::support::broker_on_store::{open, serve, small_journal};
use crate::support::{append, batch, bounds, code, produce};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_on_a_full_disk_answers_no_space_and_recovers_once_there_is_space() {
    const RECORDS: i64 = 20;
    let disk = SimDisk::new(41);
    let cluster = ClusterId::draw(&SystemRandom);
    let channel = serve(open(disk.for_process(), small_journal()), cluster).await;
    let mut log = LogServiceClient::new(channel.clone());
    let create = v1::CreateTopicRequest { name: "orders".into(), partitions: 2, ..Default::default() };
    AdminServiceClient::new(channel).create_topic(create).await.expect("created");
    for offset in 0..RECORDS {
        for partition in 0..2 {
            assert_eq!(append(&mut log, "orders", partition, &[7; 100]).await, offset);
        }
    }
    disk.crash();

    // The segments were never synced, so recovery has to rewrite their records from the journal.
    let store = open(disk.for_process(), small_journal());
    disk.set_capacity(Some(0));
    let mut log = LogServiceClient::new(serve(store, cluster).await);
    for partition in 0..2 {
        let request = produce("orders", partition, batch(1, 100).into_bytes());
        let refused = log.produce(request).await.expect_err("full");
        assert_eq!(code(&refused), "NO_SPACE", "{refused}");
        let refused = bounds(&mut log, "orders", partition).await.expect_err("not started");
        assert_eq!(refused, "NO_SPACE");
    }
    disk.set_capacity(None);
    for partition in 0..2 {
        let healed = async {
            while bounds(&mut log, "orders", partition).await != Ok((0, RECORDS)) {
                tokio::task::yield_now().await;
            }
        };
        soon("the partition serves again", healed).await;
        assert_eq!(append(&mut log, "orders", partition, &[7; 100]).await, RECORDS);
    }
}
