//! Makes the calls of a plan in phases, so that nothing is used before it exists, and deletions come last.

use std::collections::BTreeMap;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_cli::error::CliError;
use highwater_client::{Admin, Client, ClientError, v1};
use highwater_types::ErrorCode;

use super::change::{Change, Step};
use crate::commands::quota::set_quota;

/// A call mostly waits for a commit, which concurrent ones share.
pub(super) const CALLS_AT_ONCE: usize = 32;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Topics,
    Partitions,
    NewQueues { round: usize },
    Queues,
    Rules,
    Quotas,
    Passwords,
    DeletedUsersAndQueues,
    DeletedTopics,
}

pub(super) async fn run(changes: &[Change], client: &Client) -> Result<(), CliError> {
    let admin = client.admin();
    let mut phases: BTreeMap<Phase, Vec<(&Change, &Step)>> = BTreeMap::new();
    for change in changes {
        change.steps.iter().for_each(|step| phases.entry(phase(step)).or_default().push((change, step)));
    }
    for (phase, steps) in phases {
        if phase == Phase::Rules {
            change_rules(&steps, &admin).await.map_err(|cause| failed("the access rules".to_owned(), cause))?;
            continue;
        }
        let mut calls = FuturesUnordered::new();
        for (change, step) in steps {
            if calls.len() == CALLS_AT_ONCE {
                calls.next().await.transpose()?;
            }
            calls.push(call_for(change, step, &admin));
        }
        while calls.next().await.transpose()?.is_some() {}
    }
    Ok(())
}

fn phase(step: &Step) -> Phase {
    match step {
        Step::CreateTopic(_) | Step::AlterTopic(_) => Phase::Topics,
        Step::AddPartitions(_) => Phase::Partitions,
        Step::CreateQueue { round, .. } => Phase::NewQueues { round: *round },
        Step::AlterQueue(_) => Phase::Queues,
        Step::ChangeRules { .. } => Phase::Rules,
        Step::SetQuota(_) => Phase::Quotas,
        Step::SetPassword(_) => Phase::Passwords,
        Step::DeleteUser | Step::DeleteQueue => Phase::DeletedUsersAndQueues,
        Step::DeleteTopic { .. } => Phase::DeletedTopics,
    }
}

/// One change for all users, so that no program is between its old and its new rights.
async fn change_rules(steps: &[(&Change, &Step)], admin: &Admin) -> Result<(), ClientError> {
    let (mut added, mut removed) = (Vec::new(), Vec::new());
    for (_, step) in steps {
        if let Step::ChangeRules { add, remove } = step {
            added.extend_from_slice(add);
            removed.extend_from_slice(remove);
        }
    }
    admin.change_access_rules(added, removed).await
}

async fn call_for(
    Change { kind, name, place, .. }: &Change,
    step: &Step,
    admin: &Admin,
) -> Result<(), CliError> {
    let called = match step {
        Step::CreateTopic(topic) => admin.create_topic(topic.request(name)).await.map(drop),
        Step::AlterTopic(request) => admin.alter_topic_configs(*request.clone()).await.map(drop),
        Step::AddPartitions(request) => admin.add_partitions(*request.clone()).await.map(drop),
        Step::CreateQueue { request, .. } => admin.create_queue((**request).clone()).await.map(drop),
        Step::AlterQueue(request) => admin.alter_queue(*request.clone()).await,
        Step::ChangeRules { .. } => unreachable!("all rules change together"),
        Step::SetQuota(quota) => set_quota(admin, *quota.clone()).await,
        Step::SetPassword(password) => admin.set_user(name, password).await,
        Step::DeleteUser => admin.delete_user(name).await,
        Step::DeleteQueue => admin.delete_queue(name).await,
        Step::DeleteTopic { topic_id } => {
            match admin
                .delete_topic(v1::DeleteTopicRequest { topic: name.clone(), topic_id: topic_id.clone() })
                .await
            {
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
