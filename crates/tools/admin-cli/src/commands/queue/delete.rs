//! `highwater queue delete` and `queue undelete`.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, escaped, print_json, print_text, say};
use highwater_client::{Client, ClientError, ErrorCode, v1};
use serde_json::json;

use super::command_in;
use crate::confirm::{confirm, is_typed};
use crate::delete_by_name::delete_by_name;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater queue delete emails                            # on a terminal, asks first",
    "highwater queue delete emails --yes",
))]
pub(crate) struct DeleteArgs {
    /// Names of the queues
    #[arg(required = true, value_name = "QUEUE")]
    queues: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(args: DeleteArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    if is_typed() && !args.yes {
        let mut lines = Vec::new();
        for name in &args.queues {
            // If a queue cannot be described, its deletion reports why.
            let described = client.admin().describe_queue(name).await.ok();
            lines.extend(described.and_then(|described| described.queue).as_ref().map(contents));
        }
        confirm(&format!("This deletes\n{}", lines.join("\n")), lines.is_empty())?;
    }
    let first = args.queues[0].clone();
    let delete = async |queue: &str| client.admin().delete_queue(queue).await;
    delete_by_name("queue", "queue", args.queues, format, delete).await?;
    if is_typed() && find_deleted(&first, client).await.is_ok_and(|found| found.is_some()) {
        say(&format!("for a while, `{} undelete {}` brings it back", command_in(client), escaped(&first)));
    }
    Ok(())
}

fn contents(queue: &v1::Queue) -> String {
    let messages = match queue.error {
        Some(_) => "all its messages".to_owned(),
        None => counted(queue.waiting + queue.held + queue.blocked, "message"),
    };
    format!("  {} with {messages}, and its bindings", escaped(&queue.name))
}

/// Returns the topic of the last deleted queue with a name.
async fn find_deleted(queue: &str, client: &Client) -> Result<Option<v1::DeletedTopic>, ClientError> {
    let host = client.virtual_host().unwrap_or("/");
    let deleted = client.admin().list_deleted_topics().await?;
    Ok(deleted.into_iter().find(|topic| topic.queue == queue && topic.virtual_host == host))
}

pub(super) async fn undo(queue: &str, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let not_back = |reason: String| CliError::QueueNotBack { queue: queue.to_owned(), reason };
    let Some(v1::DeletedTopic { name: topic, topic_id, .. }) = find_deleted(queue, client).await? else {
        let reason = "it is not among those that `highwater topic list --deleted` shows; if its topic still exists, \
                      create the queue again";
        return Err(not_back(reason.to_owned()));
    };
    let request =
        v1::UndeleteTopicRequest { topic: topic.clone(), topic_id: topic_id.clone(), ..Default::default() };
    match client.admin().undelete_topic(request).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {
            return Err(not_back(format!(
                "a new queue or topic has taken its name; to get the messages as a queue beside it, run \
                 `highwater topic undelete {topic} --id {topic_id} --as rescued` and `highwater queue create rescued`"
            )));
        }
        back => back?,
    };
    match format {
        OutputFormat::Json => print_json(&json!({ "queue": queue, "topic": topic })),
        OutputFormat::Table => print_text(&format!("queue {} is back\n", escaped(queue))),
    }
}
