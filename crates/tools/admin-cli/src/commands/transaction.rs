//! `highwater transaction`: finds the transactions that hold readers back, and aborts them.

use std::cmp::Reverse;
use std::time::Duration;

use clap::Subcommand;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Screen, Table, escaped, print_json, print_text, say, span};
use highwater_client::Client;
use highwater_client::v1::TransactionSummary;
use serde_json::{Value, json};

use crate::confirm::warn_before;

#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List the unfinished transactions, oldest first
    #[command(after_help = examples!("highwater transaction list"))]
    List {
        /// Also list the transactional ids that have no unfinished transaction
        #[arg(long)]
        all: bool,
    },
    /// Show the latest transaction of an id, and the partitions in which it holds readers back
    #[command(after_help = examples!("highwater transaction describe payments-1"))]
    Describe {
        /// The transactional id
        id: String,
    },
    /// Abort an open transaction. If a Flink checkpoint includes the transaction, its records are lost
    #[command(after_help = examples!("highwater transaction abort payments-1"))]
    Abort {
        /// The transactional id
        id: String,
    },
}

pub async fn run(command: TransactionCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    match command {
        TransactionCommand::List { all } => {
            let list = client.admin().list_transactions(all).await?;
            let if_empty = if all {
                "no transactional ids"
            } else {
                "no unfinished transactions; --all also lists the idle ids"
            };
            print_list(list.transactions, if_empty, format)?;
            let errors: Vec<_> = list.errors.into_iter().map(Into::into).collect();
            if errors.is_empty() {
                Ok(())
            } else {
                Err(CliError::IncompleteList { what: "transactions", errors })
            }
        }
        TransactionCommand::Describe { id } => describe(&id, client, format).await,
        TransactionCommand::Abort { id } => abort(&id, client, format).await,
    }
}

fn print_list(
    mut transactions: Vec<TransactionSummary>,
    if_empty: &str,
    format: OutputFormat,
) -> Result<(), CliError> {
    transactions.sort_by_key(|transaction| Reverse(transaction.age_ms));
    match format {
        OutputFormat::Json => print_json(&transactions.iter().map(view).collect::<Vec<_>>())?,
        OutputFormat::Table if transactions.is_empty() => say(if_empty),
        OutputFormat::Table => print_text(&table(&transactions))?,
    }
    Ok(())
}

async fn abort(id: &str, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let admin = client.admin();
    let transaction = admin.describe_transaction(id).await?.transaction.unwrap_or_default();
    let is_unfinished = transaction.age_ms.is_some();
    if is_unfinished {
        warn_before(
            "an abort discards the transaction's records. If a Flink checkpoint includes them, Flink does not \
             write them again: restart the job instead, which commits them",
        )
        .await;
    }
    admin.abort_transaction(&transaction).await?;
    describe(id, client, format).await
}

async fn describe(id: &str, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let described = client.admin().describe_transaction(id).await?;
    let transaction = described.transaction.unwrap_or_default();
    let partitions = described.partitions.iter();
    if format == OutputFormat::Json {
        let mut view = view(&transaction);
        view["partitions"] =
            partitions.map(|of| json!({"topic": of.topic, "partition": of.partition})).collect();
        return print_json(&view);
    }
    print_text(&table(&[transaction]))?;
    let names: Vec<_> = partitions.map(|of| format!("{}-{}", of.topic, of.partition)).collect();
    if names.is_empty() { Ok(()) } else { print_text(&format!("\npartitions: {}\n", names.join(" "))) }
}

fn table(transactions: &[TransactionSummary]) -> String {
    let mut table = Table::new(&["ID", "STATE", "AGE", "TIMEOUT", "PRODUCER", "EPOCH"]);
    let time = |ms| span(Duration::from_millis(ms));
    for transaction in transactions {
        table.row(vec![
            escaped(&transaction.transactional_id).into_owned(),
            state(transaction),
            transaction.age_ms.map_or_else(|| "-".to_owned(), time),
            time(transaction.timeout_ms.into()),
            transaction.producer_id.to_string(),
            transaction.producer_epoch.to_string(),
        ]);
    }
    table.render_on(&Screen::stdout())
}

fn view(transaction: &TransactionSummary) -> Value {
    json!({
        "transactional_id": transaction.transactional_id,
        "state": state(transaction),
        "age_ms": transaction.age_ms,
        "timeout_ms": transaction.timeout_ms,
        "producer_id": transaction.producer_id,
        "producer_epoch": transaction.producer_epoch,
    })
}

fn state(transaction: &TransactionSummary) -> String {
    transaction.state().as_str_name().trim_start_matches("TRANSACTION_STATE_").to_ascii_lowercase()
}
