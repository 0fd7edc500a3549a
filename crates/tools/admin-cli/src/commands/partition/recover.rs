//! `highwater partition recover`: says what is at risk, asks, and continues a partition from its survivor.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{print_json, print_text};
use highwater_client::{Client, v1};
use highwater_types::topic_name::GROUPS_TOPIC;
use serde_json::json;

use crate::confirm::confirm_by_word;
use crate::views::PartitionName;

pub(super) async fn run(
    name: &PartitionName,
    yes: bool,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    let request = v1::RecoverPartitionRequest {
        topic: name.topic.clone(),
        partition: name.partition,
        ..Default::default()
    };
    let mut found = client.admin().recover_partition(request.clone()).await?;
    if !found.has_leader {
        confirm_by_word(&format!("{name} would continue {}", outcome(name, &found)), "recover", yes)?;
        let consent = v1::RecoverPartitionRequest { accepted_end_offset: Some(found.end_offset), ..request };
        found = client.admin().recover_partition(consent).await?;
    }
    match format {
        OutputFormat::Json => print_json(&json!({
            "topic": name.topic,
            "partition": name.partition,
            "leader_node_id": found.node_id,
            "is_recovered": !found.has_leader,
            "lost_node_ids": found.lost_node_ids,
            "end_offset": (!found.has_leader).then_some(found.end_offset),
            "may_lack_acknowledged": found.may_lack_acknowledged,
        })),
        OutputFormat::Table if found.has_leader => {
            print_text(&format!("{name} is led by node {}, and needs no recovery\n", found.node_id))
        }
        OutputFormat::Table => print_text(&format!("{name} continues {}\n", outcome(name, &found))),
    }
}

fn outcome(name: &PartitionName, found: &v1::RecoverPartitionResponse) -> String {
    let lost: Vec<String> = found.lost_node_ids.iter().map(|node| format!("node {node}")).collect();
    let (node, lost, end) = (found.node_id, lost.join(" and "), found.end_offset);
    let risk = match (found.may_lack_acknowledged, name.topic == GROUPS_TOPIC) {
        (false, _) => "It has everything that was acknowledged.".to_owned(),
        (true, true) => {
            "It may lack the newest changes to groups, queues and transactions. Consumers then get records \
                         again."
                .to_owned()
        }
        (true, false) => format!(
            "It has the records below offset {end}. Later ones may have been acknowledged: they are lost, and new \
             records get their offsets. Restart its producers afterwards."
        ),
    };
    format!("from its replica on node {node}, without what was on {lost}.\n{risk}")
}
