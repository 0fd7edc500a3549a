//! Queues whose logs contain transactions: markers and aborted records are no messages, but those behind an open
//! transaction are.

use highwater_amqp_wire::methods::{QueueDelete, QueuePurge};
use highwater_amqp_wire::{Method, ReplyCode, Value};
use highwater_client::{Client, ProducerRecord, Transaction, TransactionConfig, TransactionalProducer};
use highwater_harness::soon;

use crate::support::TestNode;
use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::work_queues::{queues, until_length};

const QUEUE: &str = "jobs";
const REJECTS: (&str, Value<'static>) = ("x-overflow", Value::LongString(b"reject-publish"));

async fn start(
    arguments: Vec<(&'static str, Value<'static>)>,
) -> (TestNode, AmqpClient, TransactionalProducer) {
    let node = TestNode::start_in(tempfile::tempdir().unwrap(), with_amqp).await;
    let mut amqp = AmqpClient::connect(&node).await;
    amqp.declare(QUEUE, arguments.into_iter().collect()).await;
    amqp.confirm().await;
    let client = Client::connect([node.node.grpc_address().to_string()]).unwrap();
    let producer = client.transactional_producer(TransactionConfig::new("writer")).await.unwrap();
    (node, amqp, producer)
}

async fn write(producer: &mut TransactionalProducer, count: usize) -> Transaction<'_> {
    let mut transaction = producer.begin().await.unwrap();
    for _ in 0..count {
        transaction.send(QUEUE, ProducerRecord::key_value("key", "t")).await.unwrap().await.unwrap();
    }
    transaction
}

async fn publish(amqp: &mut AmqpClient, body: &str) {
    amqp.publish(QUEUE, body).await;
    amqp.all_confirmed().await;
}

#[tokio::test]
async fn markers_and_aborted_records_take_no_room_in_a_queue() {
    let (length, bytes) = (|| ("x-max-length", Value::I32(4)), || ("x-max-length-bytes", Value::I32(4)));
    for arguments in [vec![length()], vec![bytes()], vec![length(), REJECTS], vec![bytes(), REJECTS]] {
        let (_node, mut amqp, mut producer) = start(arguments).await;
        publish(&mut amqp, "a").await;
        write(&mut producer, 5).await.abort().await.unwrap();
        write(&mut producer, 1).await.commit().await.unwrap();
        amqp.until_count(QUEUE, 2, 0).await;
        publish(&mut amqp, "b").await;
        assert_eq!(amqp.get(QUEUE).await.unwrap().body, "a");
        let purged = amqp.call(QueuePurge { queue: QUEUE.to_owned(), ..Default::default() }).await;
        let Ok(Method::QueuePurgeOk(purged)) = purged else { panic!("{purged:?}") };
        assert_eq!(purged.message_count, 2);
    }
}

#[tokio::test]
async fn committed_records_above_the_limit_push_out_as_many_messages() {
    let (_node, mut amqp, mut producer) = start(vec![("x-max-length", Value::I32(3))]).await;
    publish(&mut amqp, "a").await;
    publish(&mut amqp, "b").await;
    write(&mut producer, 2).await.commit().await.unwrap();
    amqp.until_count(QUEUE, 3, 0).await;
    assert_eq!(amqp.get(QUEUE).await.unwrap().body, "b");
}

#[tokio::test]
async fn a_priority_queue_delivers_if_its_log_ends_in_a_marker() {
    let (_node, mut amqp, mut producer) = start(vec![("x-max-priority", Value::I32(5))]).await;
    write(&mut producer, 1).await.commit().await.unwrap();
    soon("the message is delivered", async { while amqp.get(QUEUE).await.is_none() {} }).await;
    assert_eq!(amqp.count(QUEUE).await, Ok((0, 0)));
}

#[tokio::test]
async fn a_message_behind_an_open_transaction_fills_its_queue_and_keeps_it() {
    let (_node, mut amqp, mut producer) = start(vec![("x-max-length", Value::I32(1)), REJECTS]).await;
    let _open = write(&mut producer, 1).await;
    publish(&mut amqp, "a").await;
    amqp.publish(QUEUE, "b").await;
    assert_eq!(amqp.rejected().await, [2]);
    let delete = QueueDelete { queue: QUEUE.to_owned(), if_empty: true, ..Default::default() };
    assert_eq!(amqp.call(delete).await, Err(ReplyCode::PreconditionFailed.code()));
}

#[tokio::test]
async fn a_queue_shows_the_backlog_behind_an_open_transaction() {
    let (node, mut amqp, mut producer) = start(Vec::new()).await;
    let mut queues = queues(&node).await;
    let open = write(&mut producer, 1).await;
    publish(&mut amqp, "a").await;
    assert_eq!(until_length(&mut queues, QUEUE, 0, 0).await.queue.unwrap().blocked, 2);
    open.abort().await.unwrap();
    assert_eq!(until_length(&mut queues, QUEUE, 1, 0).await.queue.unwrap().blocked, 0);
}
