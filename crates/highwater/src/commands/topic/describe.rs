//! `highwater topic describe`: shows a topic's partitions and configs, with the source of each config value.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Screen, print_json, print_text};
use highwater_client::{Client, v1};
use serde_json::{Value, json};

use crate::views::{PartitionView, config_table, configs_json, partition_table};

pub(super) async fn run(name: &str, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let topic = client.admin().describe_topic(name, true).await?;
    let partitions: Vec<PartitionView> = topic.partitions.iter().cloned().map(PartitionView::from).collect();
    match format {
        OutputFormat::Json => print_json(&topic_json(&topic, &partitions)),
        OutputFormat::Table => print_text(&topic_text(&topic, &partitions, &Screen::stdout())),
    }
}

fn topic_json(topic: &v1::TopicDescription, partitions: &[PartitionView]) -> Value {
    json!({
        "name": topic.name,
        "topic_id": topic.topic_id,
        "replication_factor": topic.replication_factor,
        "internal": topic.internal,
        "partitions": partitions,
        "configs": configs_json(&topic.configs),
    })
}

fn topic_text(topic: &v1::TopicDescription, partitions: &[PartitionView], screen: &Screen) -> String {
    format!(
        "topic              {}\nid                 {}\nreplication factor {}\n\n{}\n{}{}",
        topic.name,
        topic.topic_id,
        topic.replication_factor,
        partition_table(partitions).render_on(screen),
        config_table("CONFIG", &topic.configs).render_on(screen),
        compaction_note(topic)
    )
}

/// If the topic's cleanup policy includes compaction, returns a note that compaction does not run yet.
/// Otherwise, returns an empty string.
fn compaction_note(topic: &v1::TopicDescription) -> &'static str {
    let policy = topic.configs.iter().find(|config| config.name == "cleanup.policy");
    match policy.map(|config| config.value.as_str()) {
        Some("compact") => "\ncompaction does not run yet: the topic keeps all records\n",
        Some(policy) if policy.contains("compact") => {
            "\ncompaction does not run yet: only retention removes records\n"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compacted_topic_says_that_it_is_not_compacted_yet() {
        let note = |policy: &str| {
            let mut topic = v1::TopicDescription { configs: vec![Default::default()], ..Default::default() };
            (topic.configs[0].name, topic.configs[0].value) = ("cleanup.policy".to_owned(), policy.to_owned());
            compaction_note(&topic).trim()
        };
        assert_eq!(note("compact"), "compaction does not run yet: the topic keeps all records");
        assert_eq!(note("compact,delete"), "compaction does not run yet: only retention removes records");
        assert_eq!(note("delete"), "");
    }
}
