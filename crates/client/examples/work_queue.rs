//! Sends e-mails from a work queue. Failed e-mails are retried, and end up in the queue "emails.failed" with the reason.
//! Start the program in several terminals to share the work. On Ctrl-C, it finishes what it has begun.
//!
//! ```sh
//! highwater dev                 # in another terminal
//! cargo run -p highwater-client --example work_queue
//! highwater queue describe emails
//! ```
#![allow(clippy::print_stdout, reason = "the output is for the user")]

use std::future::Future;

use highwater_client::{Client, ClientConfig, ClientError, NewQueue, QueueMessage};

#[tokio::main]
async fn main() -> Result<(), ClientError> {
    let client = Client::with_config(ClientConfig::from_env()?)?;
    work(&client, async { drop(tokio::signal::ctrl_c().await) }).await
}

/// Puts two e-mails into the queue, then sends e-mails until the future `until` completes.
pub(crate) async fn work(client: &Client, until: impl Future<Output = ()>) -> Result<(), ClientError> {
    client.admin().create_queue(NewQueue::new("emails").dead_letter_queue("emails.failed")).await?;
    let emails = client.queue("emails");
    emails.put_all(["ada@example.org", "bob@example.org"]).await?;
    let worker = emails.work(send);
    until.await;
    worker.stop().await
}

/// Stands in for a call to a mail server.
async fn send(email: QueueMessage) -> Result<(), String> {
    println!("sending to {}", email.text());
    match email.text().contains('@') {
        true => Ok(()),
        false => Err("not an address".to_owned()),
    }
}
