//! Clients that come and go under new names. They delete their topics, but leave their groups, producers, transactional
//! ids and temporary queues for the cluster to clean up.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use highwater_amqp_wire::Content;
use highwater_amqp_wire::methods::{BasicConsume, BasicGet, BasicPublish, ConfirmSelect, QueueDeclare};
use highwater_client::v1;
use highwater_client::v1::admin_service_client::AdminServiceClient;
use highwater_client::v1::record_service_client::RecordServiceClient;
use highwater_client::v1::transaction_service_client::TransactionServiceClient;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::amqp_connection::AmqpConnection;
use crate::machine::name_of;
use crate::network::{GRPC_PORT, Identity, SimNetwork};
use crate::seeded_random::SeededRandom;
use crate::trace::Trace;

pub(crate) const NODES: u64 = 3;
/// In the first week, these fill the list of forgotten producers that a partition keeps.
const PRODUCERS_PER_VISIT: usize = 30;
const LASTING_TOPIC: &str = "events";
/// It is never empty.
const LASTING_QUEUE: &str = "jobs";

/// Visits each node once.
pub(crate) async fn shift(seed: u64, number: usize, trace: &Trace) {
    let visits = (1..=NODES).map(async |node| {
        let name = format!("visit-{number}-{node}");
        let network = SimNetwork::new(Arc::new(SeededRandom::new(seed, &name)), Identity::None);
        while let Err(error) = visit(&network, node, &name, number == 0).await {
            trace.note(format_args!("{name} begins again: {error}"));
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    });
    join_all(visits).await;
}

async fn visit(network: &SimNetwork, node: u64, name: &str, is_first: bool) -> turmoil::Result {
    let channel = network.dial()(Endpoint::from_shared(format!("http://{}:{GRPC_PORT}", name_of(node)))?);
    let mut topics = AdminServiceClient::new(channel.clone());
    for topic in [LASTING_TOPIC, name] {
        let configs = ["retention.ms", "segment.ms"].map(|key| (key.to_owned(), "86400000".to_owned())).into();
        let request =
            v1::CreateTopicRequest { name: topic.to_owned(), partitions: 1, configs, ..Default::default() };
        match topics.create_topic(request).await {
            Err(status) if status.code() != Code::AlreadyExists => return Err(status.into()),
            _ => write(&channel, topic, None).await?,
        }
    }
    let mut records = RecordServiceClient::new(channel.clone());
    let (group, subscribed) = (name.to_owned(), vec![name.to_owned(), LASTING_TOPIC.to_owned()]);
    let poll =
        v1::PollRequest { group: group.clone(), topics: subscribed, wait_ms: Some(500), ..Default::default() };
    let producers = try_join_all((0..PRODUCERS_PER_VISIT).map(|_| write(&channel, LASTING_TOPIC, None)));
    let (polled, ..) = tokio::try_join!(records.poll(poll), producers, transact(&channel, name))?;
    records.commit(v1::CommitRequest { group, token: polled.into_inner().token, ..Default::default() }).await?;
    topics.delete_topic(v1::DeleteTopicRequest { topic: name.to_owned(), ..Default::default() }).await?;
    Ok(use_queues(AmqpConnection::open(network, node).await?, name, is_first).await?)
}

/// Writes one record as a new producer.
async fn write(
    channel: &Channel,
    topic: &str,
    transaction: Option<v1::TransactionHandle>,
) -> Result<(), Status> {
    let (mut client, topic) = (RecordServiceClient::new(channel.clone()), topic.to_owned());
    let token = client.init_writer(v1::InitWriterRequest { topic: topic.clone() }).await?.into_inner().token;
    let records = vec![v1::NewRecord::default()];
    client.write(v1::WriteRequest { topic, records, token, transaction, ..Default::default() }).await.map(drop)
}

async fn transact(channel: &Channel, name: &str) -> Result<(), Status> {
    let mut client = TransactionServiceClient::new(channel.clone());
    let request = v1::InitTransactionsRequest { transactional_id: name.to_owned(), timeout_ms: 60_000 };
    let transaction = client.init_transactions(request).await?.into_inner().next;
    write(channel, LASTING_TOPIC, transaction.clone()).await?;
    client.end_transaction(v1::EndTransactionRequest { transaction, commit: true }).await.map(drop)
}

async fn use_queues(mut connection: AmqpConnection, name: &str, is_first: bool) -> std::io::Result<()> {
    let temporary = format!("replies-{name}");
    connection.call(ConfirmSelect::default().into()).await?;
    for (queue, durable) in [(LASTING_QUEUE.to_owned(), true), (temporary.clone(), false)] {
        connection
            .call(
                QueueDeclare { queue: queue.clone(), durable, exclusive: !durable, ..Default::default() }
                    .into(),
            )
            .await?;
        let content = Content { properties: Default::default(), body: Vec::new() };
        connection.publish(BasicPublish { routing_key: queue, ..Default::default() }, &content).await?;
        connection.next().await?;
    }
    if !is_first {
        connection
            .call(BasicGet { queue: LASTING_QUEUE.to_owned(), no_ack: true, ..Default::default() }.into())
            .await?;
    }
    connection.call(BasicConsume { queue: temporary, ..Default::default() }.into()).await?;
    connection.next().await.map(drop)
}
