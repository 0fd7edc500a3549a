//! `highwater reassign plan`: plans the moves needed to reach a goal, and shows their cost.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{ArgGroup, Args};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Screen, print_json, print_text, say};
use highwater_client::v1::plan_reassignment_request::Goal;
use highwater_client::{Client, v1};

use super::plan_file;
use crate::views::{PartitionName, Plan};

/// Arguments of `reassign plan`. Clap requires exactly one goal.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("goal").required(true))]
#[command(after_help = examples!(
    "highwater reassign plan --balance --file plan.json       # if the balancer is off",
    "highwater reassign plan --replication-factor orders=3 --file plan.json",
    "highwater reassign apply plan.json                       # makes the moves",
))]
pub struct PlanArgs {
    /// Distribute replicas and leaders evenly across the active nodes
    #[arg(long, group = "goal")]
    balance: bool,
    /// Move all replicas off this node
    #[arg(long, group = "goal", value_name = "NODE")]
    drain: Option<u64>,
    /// Change the replication factor of a topic (for example, orders=3). The topic __groups contains the
    /// committed offsets of consumer groups
    #[arg(long, group = "goal", value_name = "TOPIC=N")]
    replication_factor: Option<ReplicationFactor>,
    /// Place a partition on these nodes, with the preferred leader first (for example, orders-0=1,2,4); may
    /// be repeated
    #[arg(long = "assign", group = "goal", value_name = "TOPIC-N=NODES")]
    assignments: Vec<Assignment>,
    /// Also write the plan to this file, for `reassign apply`
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

pub(super) async fn run(args: PlanArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let file = args.file.clone();
    if let Some(ReplicationFactor { topic, factor }) = &args.replication_factor {
        crate::commands::topic::warn_of_two_replicas(topic, *factor);
    }
    let plan = Plan::from(client.admin().plan_reassignment(args.into_goal()).await?);
    if let Some(file) = &file {
        plan_file::write(&plan, file)?;
    }
    if format == OutputFormat::Json {
        return print_json(&plan);
    }
    print_text(&plan.render(&Screen::stdout()))?;
    match (plan.moves.is_empty(), file) {
        (true, _) if plan.stuck.is_empty() => say("nothing needs to move"),
        (true, _) => {}
        (false, Some(file)) => say(&format!("apply it with: highwater reassign apply {}", file.display())),
        (false, None) => {
            say("to apply it, save it with --file plan.json and run `highwater reassign apply plan.json`")
        }
    }
    Ok(())
}

impl PlanArgs {
    fn into_goal(self) -> Goal {
        if let Some(node_id) = self.drain {
            return Goal::Drain(v1::DrainGoal { node_id });
        }
        if let Some(ReplicationFactor { topic, factor }) = self.replication_factor {
            let topic_id = String::new();
            return Goal::Replication(v1::ReplicationGoal { topic, topic_id, replication_factor: factor });
        }
        if self.balance {
            return Goal::Balance(v1::BalanceGoal {});
        }
        let assignment = |assigned: Assignment| v1::PartitionAssignment {
            topic: assigned.partition.topic,
            topic_id: String::new(),
            partition: assigned.partition.partition,
            replica_node_ids: assigned.nodes,
        };
        Goal::Assignment(v1::AssignmentGoal {
            partitions: self.assignments.into_iter().map(assignment).collect(),
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct ReplicationFactor {
    topic: String,
    factor: u32,
}

impl FromStr for ReplicationFactor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.rsplit_once('=').filter(|(topic, _)| !topic.is_empty());
        let read = parts
            .and_then(|(topic, factor)| Some(Self { topic: topic.to_owned(), factor: factor.parse().ok()? }));
        read.ok_or_else(|| "expected a topic and how many replicas, such as orders=3".to_owned())
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Assignment {
    partition: PartitionName,
    nodes: Vec<u64>,
}

impl FromStr for Assignment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = || "expected a partition and its nodes, such as orders-0=1,2,4".to_owned();
        let (partition, nodes) = text.rsplit_once('=').ok_or_else(expected)?;
        let nodes = nodes.split(',').map(|node| node.trim().parse().map_err(|_| expected()));
        Ok(Self { partition: partition.parse()?, nodes: nodes.collect::<Result<_, _>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replication_factor_is_parsed_as_topic_and_number() {
        let wanted = ReplicationFactor { topic: "a-b".to_owned(), factor: 3 };
        assert_eq!("a-b=3".parse(), Ok(wanted));
        for text in ["", "orders", "orders=", "=3", "orders=x", "orders=-1"] {
            assert!(text.parse::<ReplicationFactor>().is_err(), "{text}");
        }
    }

    #[test]
    fn an_assignment_is_parsed_as_partition_and_nodes() {
        let assignment: Assignment = "a-b-0=3,1, 2".parse().expect("an assignment");
        assert_eq!(assignment.partition.to_string(), "a-b-0");
        assert_eq!(assignment.nodes, [3, 1, 2]);
        for text in ["", "orders-0", "orders-0=", "orders-0=1,x", "orders=1,2", "orders-0=1,"] {
            assert!(text.parse::<Assignment>().is_err(), "{text}");
        }
    }
}
