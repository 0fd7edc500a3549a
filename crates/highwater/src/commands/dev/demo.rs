//! `highwater dev --demo`: the workload of a made-up shop, so that each page of the console has something to show.
//!
//! Its topics and queues have limits, so it can run for days.

mod payments;

use std::time::Duration;

use highwater_cli::error::CliError;
use highwater_cli::output::say;
use highwater_client::{
    Client, ClientError, GroupConsumerConfig, NewQueue, NewTopic, OutOfRange, ProducerConfig, ProducerRecord,
};
use highwater_types::random::{Random as _, SystemRandom};
use serde_json::json;
use tokio::time::{Instant, sleep};

const ITEMS: [(&str, u64); 5] =
    [("anchor", 8900), ("compass", 3450), ("lantern", 2200), ("rope", 1275), ("tide-table", 600)];
/// Orders arrive this often on average.
const ORDER_INTERVAL: Duration = Duration::from_millis(100);
/// These arrive at once, so that there is a backlog from the start.
const FIRST_ORDERS: u64 = 150;
const RESTART_PAUSE: Duration = Duration::from_secs(5);

/// Runs the shop if it `is_wanted`. Starts it again after an error, because people try out deleting things.
pub(super) async fn run(is_wanted: bool, servers: Vec<String>) -> ! {
    if !is_wanted {
        std::future::pending::<()>().await;
    }
    loop {
        let Err(error) = run_shop(&servers).await;
        say(&format!("the demo starts again: {error}"));
        sleep(RESTART_PAUSE).await;
    }
}

async fn run_shop(servers: &[String]) -> Result<!, CliError> {
    let client = Client::connect(servers)?;
    let admin = client.admin();
    for (name, partitions, policy) in
        [("orders", 6, "delete"), ("page-views", 3, "delete"), ("stock", 1, "compact")]
    {
        let topic = limited_topic(name).partitions(partitions).config("cleanup.policy", policy);
        admin.create_topic_if_missing(topic).await?;
    }
    // The user may have changed the settings of an existing queue.
    let existing = admin.list_queues("emails").await?;
    for (name, dead_letters) in [("emails.failed", ""), ("emails", "emails.failed")] {
        if existing.iter().all(|queue| queue.name != name) {
            admin.create_queue(NewQueue::new(name).dead_letter_queue(dead_letters).max_messages(1000)).await?;
        }
    }
    let Err(error) = tokio::select! {
        failed = payments::run(&client) => return failed,
        failed = sell(&client) => failed,
        failed = consume(&client, "billing", "orders", Duration::ZERO) => failed,
        failed = consume(&client, "recommendations", "page-views", Duration::ZERO) => failed,
        // Too slow, so that its lag grows.
        failed = consume(&client, "analytics", "orders", ORDER_INTERVAL.mul_f32(1.5)) => failed,
        failed = send_emails(&client) => failed,
    };
    Err(error.into())
}

fn limited_topic(name: &str) -> NewTopic {
    NewTopic::new(name).config("retention.ms", "21600000").config("segment.ms", "3600000")
}

fn below(end: u64) -> u64 {
    SystemRandom.next_u64() % end
}

async fn sell(client: &Client) -> Result<!, ClientError> {
    let (producer, emails, began) =
        (client.producer(ProducerConfig::default())?, client.queue("emails"), Instant::now());
    let mut number = 0_u64;
    loop {
        let (id, customer, quantity) = (below(1 << 63), format!("customer-{}", below(200)), 1 + below(4));
        let (item, cents) = ITEMS[below(ITEMS.len() as u64) as usize];
        for _ in 0..below(9) {
            let view = json!({ "path": format!("/items/{item}"), "load_ms": 40 + below(300) });
            drop(
                producer
                    .send("page-views", ProducerRecord::key_value(customer.clone(), view.to_string()))
                    .await?,
            );
        }
        drop(producer.send("stock", ProducerRecord::key_value(item, below(500).to_be_bytes().to_vec())).await?);
        let order = json!({ "id": id, "item": item, "quantity": quantity, "total_cents": quantity * cents, "gift": below(8) == 0 });
        let order = ProducerRecord::key_value(customer.clone(), order.to_string());
        producer.send("orders", order.header("trace", format!("{:08x}", below(1 << 32)))).await?.await?;
        if number.is_multiple_of(4) {
            let domain = if number.is_multiple_of(200) { "mail.invalid" } else { "example.org" };
            emails.put(json!({ "to": format!("{customer}@{domain}"), "order": id }).to_string()).await?;
        }
        number += 1;
        if number > FIRST_ORDERS {
            // Business comes in waves.
            sleep(ORDER_INTERVAL.div_f32(1.0 + 0.6 * (began.elapsed().as_secs_f32() / 25.0).sin())).await;
        }
    }
}

async fn consume(client: &Client, group: &str, topic: &str, work: Duration) -> Result<!, ClientError> {
    let config = GroupConsumerConfig {
        client_id: format!("{group}-1"),
        out_of_range: OutOfRange::Earliest,
        ..GroupConsumerConfig::new(group, [topic])
    };
    let mut consumer = client.group_consumer(config, ())?;
    loop {
        consumer.next().await?;
        sleep(work).await;
    }
}

async fn send_emails(client: &Client) -> Result<!, ClientError> {
    let mut emails = client.queue("emails").consumer(3);
    loop {
        let email = emails.next().await?;
        sleep(ORDER_INTERVAL.mul_f32(3.5)).await;
        match email.message.text().contains(".invalid") {
            true => email.reject("550 the domain mail.invalid does not exist").await?,
            false => email.finish().await?,
        }
    }
}
