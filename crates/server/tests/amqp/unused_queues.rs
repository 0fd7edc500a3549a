//! A queue is deleted automatically only if no client has used it since that was decided.

use std::time::Duration;

use highwater_amqp_wire::methods::QueueDeclare;
use highwater_amqp_wire::{ReplyCode, Table, Value};
use highwater_storage::disk::SimDisk;
use tokio::time::sleep;

use crate::support::amqp_client::AmqpClient;
use crate::support::simulated::{Simulated, live_for};

const MINUTE: Duration = Duration::from_secs(60);

fn expires(time: Duration) -> Table {
    [("x-expires", Value::I64(time.as_millis() as i64))].into_iter().collect()
}

async fn declare_auto_delete(client: &mut AmqpClient) {
    client
        .call(QueueDeclare { queue: "events".to_owned(), auto_delete: true, ..Default::default() })
        .await
        .unwrap();
}

#[test]
fn each_kind_of_use_after_the_last_look_cancels_the_deletion() {
    live_for(MINUTE, async {
        let node = Simulated::with_running_clock(|config| config).await;
        let queues = node.node.broker().queues();
        for name in ["declare", "passive", "get", "consume", "nothing"] {
            let mut client = node.amqp_client().await;
            client.declare(name, expires(10 * MINUTE)).await;
            let queue = queues.hosts().queue(&"/".into(), name).cloned().unwrap();
            let use_after_the_look = async {
                match name {
                    "declare" => drop(client.declare(name, expires(10 * MINUTE)).await),
                    "passive" => drop(client.count(name).await.unwrap()),
                    "get" => drop(client.get(name).await),
                    "consume" => client.consume(name, 1).await.unwrap(),
                    _ => {}
                }
                Ok(true)
            };
            assert_eq!(
                queues.delete_if_unused(&queue, use_after_the_look).await,
                Ok(name == "nothing"),
                "{name}"
            );
        }
    });
}

#[test]
fn a_use_that_only_the_previous_coordinator_has_seen_is_not_forgotten() {
    live_for(MINUTE, async {
        let disk = SimDisk::new(1);
        let node = Simulated::with_running_clock_on(&disk, |config| config).await;
        let mut client = node.amqp_client().await;
        client.declare("jobs", expires(10 * MINUTE)).await;
        assert_eq!(client.count("jobs").await, Ok((0, 0)));
        let node = node.restart(&disk, |config| config).await;
        sleep(MINUTE / 2).await;
        let (broker, queue) = (node.node.broker(), node.node.broker().queues().queues().remove(0));
        let group = highwater_consumer_groups::GroupName::new(queue.topic_name.as_str()).unwrap();
        let backlog = broker.groups().backlog(group, Vec::new(), None).await.unwrap();
        assert!(backlog.unused.is_some_and(|unused| unused < MINUTE), "{backlog:?}");
    });
}

#[test]
fn an_auto_delete_queue_that_is_declared_again_waits_for_its_next_consumer() {
    live_for(4 * MINUTE, async {
        let node = Simulated::with_running_clock(|config| config).await;
        for _ in 0..2 {
            let mut client = node.amqp_client().await;
            declare_auto_delete(&mut client).await;
            sleep(MINUTE).await;
            client.consume("events", 1).await.expect("the queue has waited");
            drop(client);
            sleep(Duration::from_secs(1)).await;
        }
        sleep(MINUTE).await;
        assert_eq!(node.amqp_client().await.count("events").await, Err(ReplyCode::NotFound.code()));
    });
}

#[test]
fn a_refused_declaration_is_no_use_and_a_queue_on_an_adopted_topic_starts_anew() {
    live_for(3 * MINUTE, async {
        let node = Simulated::with_running_clock(|config| config).await;
        node.create("events", 1).await;
        for _ in 0..2 {
            let mut client = node.amqp_client().await;
            declare_auto_delete(&mut client).await;
            sleep(MINUTE / 2).await;
            client.consume("events", 1).await.expect("the queue has waited");
            drop(client);
            sleep(Duration::from_secs(1)).await;
            let other = QueueDeclare { queue: "events".to_owned(), ..Default::default() };
            assert_eq!(
                node.amqp_client().await.call(other).await.err(),
                Some(ReplyCode::PreconditionFailed.code())
            );
            sleep(MINUTE / 2).await;
            assert_eq!(node.amqp_client().await.count("events").await, Err(ReplyCode::NotFound.code()));
        }
    });
}
