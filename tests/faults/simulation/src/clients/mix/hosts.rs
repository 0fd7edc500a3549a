//! Virtual hosts whose queues have the same names. In each, a message is delayed, expires, and must arrive among that
//! host's dead letters. Hosts are deleted and created again while delayed messages are on their way.

use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::v1::{DeleteDefinitionRequest, SetDefinitionRequest};
use highwater_client::{Client, NewQueue};

use super::{Calls, Problem};
use crate::clock::EPOCH_MS;
use crate::features::Feature;

const HOSTS: [&str; 3] = ["/", "north", "south"];
const QUEUE: &str = "hosted";
const DEAD_LETTERS: &str = "hosted-dead";
const KIND: &str = "vhosts";
const MOMENT: Duration = Duration::from_millis(10);
/// Usually ends when the next host with the name has its queues.
const OUTLASTING_DELAY: Duration = Duration::from_secs(2);
/// No run lasts an hour, and no clock jumps by less.
const WRONG_TIME_MS_MIN: i64 = EPOCH_MS + 3_600_000;

pub(super) async fn play(calls: &Calls<'_>) {
    if Feature::VirtualHosts.is_in(calls.shared.seed) {
        futures_util::future::join_all(HOSTS.map(|host| use_host(calls, host))).await;
    }
}

async fn use_host(calls: &Calls<'_>, host: &str) {
    let (shared, admin) = (calls.shared, calls.client.admin());
    let chance = shared.chance(&format!("host {host}"));
    for life in 0..u32::MAX {
        let (client, origin) = (create(calls, host).await, format!("life {life} of host {host}"));
        let queue = client.queue(QUEUE);
        for number in 0..u32::MAX {
            let body = format!("message {number} in {origin}");
            calls.until_prompt(|| queue.put_delayed(body.clone(), MOMENT)).await;
            calls.until_ok(|| receive(calls, &client, &origin, &body)).await;
            shared.trace.note(format_args!("mix: {body} has arrived"));
            if !shared.is_loading() {
                return;
            }
            if host != "/" && chance.one_in(3) {
                break;
            }
        }
        calls
            .until_prompt(|| queue.put_delayed(format!("the last message in {origin}"), OUTLASTING_DELAY))
            .await;
        let request =
            DeleteDefinitionRequest { kind: KIND.to_owned(), name: host.to_owned(), ..Default::default() };
        calls.until_prompt(|| admin.delete_definition(&request)).await;
    }
}

async fn create(calls: &Calls<'_>, host: &str) -> Client {
    let request =
        SetDefinitionRequest { kind: KIND.to_owned(), definition: format!(r#"{{"name": "{host}"}}"#) };
    let create = || async {
        calls.client.admin().set_definition(&request).await?;
        let client = calls.client.in_virtual_host(host).await?;
        let queue = NewQueue::new(QUEUE).dead_letter_queue(DEAD_LETTERS).message_ttl(MOMENT);
        client.admin().create_queue(queue).await.map(|_| client)
    };
    calls.until_ok(create).await
}

/// Takes dead letters until it finds `body`. Faults can repeat earlier ones.
async fn receive(calls: &Calls<'_>, client: &Client, origin: &str, body: &str) -> Result<(), Problem> {
    // Counting wakes the queue's upkeep, in case the report of the new message was lost with its node.
    if client.queue(QUEUE).len().await? > 0 && !calls.shared.is_loading() {
        reject_postdated(calls, client).await?;
    }
    while let Some(held) = client.queue(DEAD_LETTERS).get().await? {
        let found = held.message.text().into_owned();
        if !found.ends_with(origin) {
            calls.shared.add(Violation::Corrupted, format!("{found} has reached {origin}"));
        }
        if found == body {
            // The next call finishes it. If this one timed out after that, it would miss the message forever.
            return Ok(());
        }
        held.finish().await?;
    }
    Err(Problem(Violation::MessageLost, format!("{body} is not among the dead letters")))
}

/// Until restarted nodes agree on the time, a message gets that of the latest clock, so that it cannot expire early. It then
/// expires hours late. Rejecting it sends it the same way now.
async fn reject_postdated(calls: &Calls<'_>, client: &Client) -> Result<(), Problem> {
    let oldest_ms = client.admin().describe_queue(QUEUE).await?.queue.and_then(|queue| queue.oldest_ms);
    if oldest_ms >= Some(WRONG_TIME_MS_MIN)
        && let Some(held) = client.queue(QUEUE).get().await?
    {
        calls.shared.trace.note(format_args!("mix: {} is stamped {oldest_ms:?}", held.message.text()));
        held.reject("postdated").await?;
    }
    Ok(())
}
