//! Tests publishers of queues on a full disk: no message may vanish without its publisher being told.

use std::time::Duration;

use highwater_amqp_wire::methods::ConnectionClose;
use highwater_amqp_wire::{Method, Table};
use highwater_storage::disk::SimDisk;
use highwater_types::ErrorCode;
use tokio::time::sleep;

use crate::support::amqp_client::AmqpClient;
use crate::support::simulated::{Simulated, live, seeded};

/// Longer than a node retries a message after any other error.
const FULL_FOR: Duration = Duration::from_secs(40);

/// Starts a node with the queue "jobs", which has one message. Its disk has no room for a large one.
async fn full() -> (SimDisk, Simulated, AmqpClient) {
    let disk = SimDisk::new(1);
    let simulated = Simulated::start(&disk, seeded(1)).await;
    let mut client = simulated.amqp_client().await;
    client.declare("jobs", Table::default()).await;
    client.publish("jobs", "first").await;
    client.until_count("jobs", 1, 0).await;
    disk.set_capacity(Some(disk.owned_bytes()));
    (disk, simulated, client)
}

fn large() -> String {
    "x".repeat(4 << 20)
}

#[test]
fn a_publisher_without_confirms_is_blocked_until_there_is_room_and_loses_nothing() {
    live(async {
        let (disk, _simulated, mut client) = full().await;
        client.publish("jobs", &large()).await;
        let blocked = client.response().await;
        assert!(matches!(blocked, Ok(Method::ConnectionBlocked(_))), "{blocked:?}");
        client.publish("jobs", "last").await;
        sleep(FULL_FOR).await;
        disk.set_capacity(None);
        let unblocked = client.response().await;
        assert!(matches!(unblocked, Ok(Method::ConnectionUnblocked(_))), "{unblocked:?}");
        for body in ["first", &large(), "last"] {
            assert!(client.get("jobs").await.expect("a message").body == body);
        }
    });
}

#[test]
fn the_close_of_a_blocked_connection_is_confirmed_once_its_messages_are_stored() {
    live(async {
        let (disk, simulated, mut client) = full().await;
        client.publish("jobs", &large()).await;
        let blocked = client.call_connection(ConnectionClose { reply_code: 200, ..Default::default() }).await;
        assert!(matches!(blocked, Ok(Method::ConnectionBlocked(_))), "{blocked:?}");
        sleep(FULL_FOR).await;
        disk.set_capacity(None);
        let answers = [client.response().await, client.response().await];
        assert!(
            matches!(answers, [Ok(Method::ConnectionUnblocked(_)), Ok(Method::ConnectionCloseOk(_))]),
            "{answers:?}"
        );
        assert_eq!(simulated.amqp_client().await.count("jobs").await, Ok((2, 0)));
    });
}

#[test]
fn a_program_that_puts_a_message_learns_at_once_why_it_waits() {
    live(async {
        let (disk, simulated, _) = full().await;
        let queue = simulated.client(seeded(2)).queue("jobs");
        let watch = async {
            sleep(Duration::from_millis(500)).await;
            assert_eq!(queue.last_error().and_then(|error| error.code()), Some(ErrorCode::NoSpace));
            disk.set_capacity(None);
        };
        let (put, ()) = tokio::join!(queue.put(large()), watch);
        assert!(put.is_ok() && queue.last_error().is_none(), "{put:?}");
    });
}
