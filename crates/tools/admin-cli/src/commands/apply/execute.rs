//! Makes the calls of a plan in phases, so that nothing is used before it exists, and deletions come last.

use std::collections::BTreeSet;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_cli::error::CliError;
use highwater_client::{Admin, Client, ClientError, v1};
use highwater_types::ErrorCode;

use super::change::{Change, Step};
use super::plan::Plan;
use crate::commands::quota::set_quota;

/// A call mostly waits for a commit, which concurrent ones share.
pub(super) const CALLS_AT_ONCE: usize = 32;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Topics,
    Partitions,
    NewQueues,
    Queues,
    Rules,
    Quotas,
    Passwords,
    DeletedUsersAndQueues,
    DeletedTopics,
}

pub(super) async fn run(plan: &Plan<'_>, client: &Client) -> Result<(), CliError> {
    let admin = client.admin();
    let phases: BTreeSet<Phase> =
        plan.changes().flat_map(|change| change.steps).map(|step| phase(&step)).collect();
    for current in phases {
        let changes = plan.changes().filter_map(|mut change| {
            let step = change.steps.extract_if(.., |step| phase(step) == current).next()?;
            assert!(change.steps.iter().all(|step| phase(step) != current), "a change has one step in a phase");
            Some((change, step))
        });
        if current == Phase::Rules {
            let steps = changes.map(|(_, step)| step);
            change_rules(steps, &admin).await.map_err(|cause| failed("the access rules".to_owned(), cause))?;
        } else {
            call_all(changes, &admin).await?;
        }
    }
    Ok(())
}

/// The calls of one round end before those of the next begin.
async fn call_all(steps: impl Iterator<Item = (Change, Step)>, admin: &Admin) -> Result<(), CliError> {
    let mut calls = FuturesUnordered::new();
    let mut last_round = 0;
    for (change, step) in steps {
        let round = if let Step::CreateQueue { round, .. } = step { round } else { 0 };
        let running_max = if round == last_round { CALLS_AT_ONCE - 1 } else { 0 };
        while calls.len() > running_max {
            calls.next().await.transpose()?;
        }
        last_round = round;
        calls.push(call_for(change, step, admin));
    }
    while calls.next().await.transpose()?.is_some() {}
    Ok(())
}

fn phase(step: &Step) -> Phase {
    match step {
        Step::CreateTopic(_) | Step::AlterTopic(_) => Phase::Topics,
        Step::AddPartitions(_) => Phase::Partitions,
        Step::CreateQueue { .. } => Phase::NewQueues,
        Step::AlterQueue(_) => Phase::Queues,
        Step::ChangeRules { .. } => Phase::Rules,
        Step::SetQuota(_) => Phase::Quotas,
        Step::SetPassword(_) => Phase::Passwords,
        Step::DeleteUser | Step::DeleteQueue => Phase::DeletedUsersAndQueues,
        Step::DeleteTopic { .. } => Phase::DeletedTopics,
    }
}

/// One change for all users, so that no program is between its old and its new rights.
async fn change_rules(steps: impl Iterator<Item = Step>, admin: &Admin) -> Result<(), ClientError> {
    let (mut added, mut removed) = (Vec::new(), Vec::new());
    for step in steps {
        if let Step::ChangeRules { add, remove } = step {
            added.extend(add);
            removed.extend(remove);
        }
    }
    admin.change_access_rules(added, removed).await
}

async fn call_for(change: Change, step: Step, admin: &Admin) -> Result<(), CliError> {
    let Change { kind, name, place, .. } = &change;
    let called = match step {
        Step::CreateTopic(topic) => admin.create_topic(topic.request(name)).await.map(drop),
        Step::AlterTopic(request) => admin.alter_topic_configs(request).await.map(drop),
        Step::AddPartitions(request) => admin.add_partitions(request).await.map(drop),
        Step::CreateQueue { request, .. } => admin.create_queue(request).await.map(drop),
        Step::AlterQueue(request) => admin.alter_queue(request).await,
        Step::ChangeRules { .. } => unreachable!("all rules change together"),
        Step::SetQuota(quota) => set_quota(admin, quota).await,
        Step::SetPassword(password) => admin.set_user(name, &password).await,
        Step::DeleteUser => admin.delete_user(name).await,
        Step::DeleteQueue => admin.delete_queue(name).await,
        Step::DeleteTopic { topic_id } => {
            match admin.delete_topic(v1::DeleteTopicRequest { topic: name.clone(), topic_id }).await {
                // It went with its queue.
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(()),
                deleted => deleted.map(drop),
            }
        }
    };
    called.map_err(|cause| failed(format!("{place}: {kind} {name}"), cause))
}

fn failed(object: String, cause: ClientError) -> CliError {
    CliError::PartlyApplied { object, cause }
}
