//! Keeps accounts in a compacted topic, and transfers money between them in transactions. After each commit, a reader adds up
//! all balances. The script `examples/accounts` in the repository runs this program while it kills each node in turn.
//!
//! ```sh
//! highwater dev --nodes 3       # in another terminal; try `highwater dev kill 2` meanwhile
//! cargo run -p highwater-client --example accounts -- 127.0.0.1:7400      # Ctrl-D ends it
//! ```
#![allow(clippy::print_stdout, reason = "the output is for the user")]

use std::error::Error;
use std::time::Duration;

use highwater_client::{
    Client, ConsumerConfig, NewTopic, PartitionIndex, ProducerRecord, StartPosition, Table, Transaction,
    TransactionConfig,
};

const TOPIC: &str = "accounts";
const PARTITIONS: u32 = 3;
pub(crate) const OWNERS: [&str; 7] = ["ada", "bo", "cy", "dee", "eli", "flo", "gus"];
const OPENING_BALANCE: i64 = 1000;
const TOTAL: i64 = OPENING_BALANCE * OWNERS.len() as i64;

type Outcome<T> = Result<T, Box<dyn Error>>;

#[tokio::main]
async fn main() -> Outcome<()> {
    let client = Client::connect([std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7400".to_owned())])?;
    println!("transferring until the input ends");
    let input = std::thread::spawn(|| std::io::stdin().lines().count());
    let commits = transfer(&client, |_| input.is_finished()).await?;
    println!(
        "the sum was {TOTAL} after each of {commits} commits; after compaction, the topic has these records:"
    );
    let records = compact_and_read(&client).await?;
    records.iter().for_each(|(owner, balance)| println!("{balance:8} {owner}"));
    assert!(records.iter().map(|(owner, _)| owner).eq(OWNERS), "each account is there once");
    Ok(())
}

/// Returns the number of committed transfers.
pub(crate) async fn transfer(client: &Client, is_done: impl Fn(usize) -> bool) -> Outcome<usize> {
    let topic = NewTopic::new(TOPIC).partitions(PARTITIONS).config("cleanup.policy", "compact");
    client.admin().create_topic_if_missing(topic).await?;
    // This fences an earlier run and ends its transaction, so the balances are read afterwards.
    let mut teller = client.transactional_producer(TransactionConfig::new("teller")).await?;
    let mut accounts = client.table(TOPIC).await?;
    if accounts.records().len() == 0 {
        commit(teller.begin().await?, &OWNERS.map(|owner| (owner, OPENING_BALANCE)), &mut accounts).await?;
    }
    let mut commits = 0;
    while !is_done(commits) {
        let [from, to] = [commits, commits + 1 + commits % 5].map(|number| OWNERS[number % OWNERS.len()]);
        if commits % 10 == 0 {
            // Half a transfer is stored, and then dropped. No reader ever sees it.
            let mut failed = teller.begin().await?;
            failed.send(TOPIC, ProducerRecord::key_value(OWNERS[0], "0")).await?.await?;
        }
        let amount = balance(&accounts, from)? / 4;
        let changes = [(from, balance(&accounts, from)? - amount), (to, balance(&accounts, to)? + amount)];
        commit(teller.begin().await?, &changes, &mut accounts).await?;
        let sum = OWNERS.iter().map(|owner| balance(&accounts, owner)).sum::<Outcome<i64>>()?;
        assert_eq!(sum, TOTAL, "no money appears or disappears");
        commits += 1;
    }
    Ok(commits)
}

/// Partitions reach a reader one by one, so this waits until it has all the changes.
async fn commit(
    mut transaction: Transaction<'_>,
    changes: &[(&'static str, i64)],
    accounts: &mut Table,
) -> Outcome<()> {
    for (owner, balance) in changes {
        transaction.send(TOPIC, ProducerRecord::key_value(*owner, balance.to_string())).await?;
    }
    transaction.commit().await?;
    while changes.iter().any(|(owner, new)| balance(accounts, owner).ok() != Some(*new)) {
        accounts.update().await?;
    }
    Ok(())
}

fn balance(accounts: &Table, owner: &str) -> Outcome<i64> {
    Ok(str::from_utf8(accounts.get(owner).ok_or("no such account")?)?.parse()?)
}

/// Returns all records that a new reader finds, ordered by owner.
pub(crate) async fn compact_and_read(client: &Client) -> Outcome<Vec<(String, i64)>> {
    let (admin, mut records) = (client.admin(), Vec::new());
    for partition in (0..PARTITIONS).map(PartitionIndex) {
        let end = admin.compact_partition(TOPIC, partition).await?;
        while admin
            .describe_compaction(TOPIC, partition)
            .await?
            .replicas
            .iter()
            .any(|replica| replica.is_reachable && replica.erased_below_offset < end.0)
        {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let mut reader =
            client.consumer(TOPIC, &[partition], ConsumerConfig::starting_at(StartPosition::Earliest)).await?;
        while reader.position(partition).unwrap_or_default() < end {
            for record in reader.next_batch().await?.ok_or("the reader has ended")?.records {
                let [owner, balance] =
                    [record.key, record.value].map(|bytes| String::from_utf8(bytes.unwrap_or_default().into()));
                records.push((owner?, balance?.parse()?));
            }
        }
    }
    records.sort();
    Ok(records)
}
