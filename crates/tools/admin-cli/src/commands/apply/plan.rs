//! Compares the listed objects with the cluster. Changes nothing.

mod queues;
mod topics;
mod users;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_cli::error::CliError;
use highwater_client::v1::{AddPartitionsRequest, AlterTopicConfigsRequest, CreateTopicRequest};
use highwater_client::{Admin, Client, ClientError, ErrorCode};

use super::change::{Action, Change, Step};
use super::current::Current;
use super::document::{Place, Problem};
use super::execute::CALLS_AT_ONCE;
use super::objects::Objects;

/// Which differences count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Everything,
    /// The same, for a caller who may have no right to make the changes.
    Preview,
    /// Existing objects stay as they are.
    Missing,
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) changes: Vec<Change>,
    /// What cannot be changed as the files want it.
    pub(super) problems: Vec<Problem>,
}

pub(super) async fn all(objects: &Objects, scope: Scope, client: &Client) -> Result<Plan, CliError> {
    let (mut plan, admin) = (Plan::default(), client.admin());
    plan.problems = other_clusters(objects, &admin).await?;
    if !plan.problems.is_empty() {
        return Ok(plan);
    }
    let current = Current::of(objects, client).await?;
    topics::plan(objects, &current, scope, &admin, &mut plan).await?;
    queues::plan(objects, &current, scope, &mut plan);
    users::plan(objects, &current, scope, &admin, &mut plan).await?;
    plan.changes.retain(|change| scope != Scope::Missing || change.action == Action::Create);
    plan.validate(scope, &admin).await?;
    Ok(plan)
}

/// Returns a problem for each file that names another cluster.
pub(super) async fn other_clusters(objects: &Objects, admin: &Admin) -> Result<Vec<Problem>, ClientError> {
    if objects.clusters.is_empty() {
        return Ok(Vec::new());
    }
    let status = admin.cluster_status().await?;
    let (name, id) = (&status.cluster_name, &status.cluster_id);
    let others = objects.clusters.iter().filter(|(_, wanted)| wanted != name && wanted != id);
    let problems = others.map(|(place, wanted)| Problem {
        place: place.clone(),
        message: format!(
            "the file is for the cluster {wanted}, but this is {name}; `highwater cluster set cluster.name=NAME` names one"
        ),
    });
    Ok(problems.collect())
}

impl Scope {
    /// Returns whether a plan goes on without the answer that an error stands for.
    pub(super) fn does_without(self, error: &ClientError) -> bool {
        self == Self::Preview && error.code() == Some(ErrorCode::AccessDenied)
    }
}

impl Plan {
    /// Adds a change, unless it has nothing to do. Spare capacity would double the size of a large plan.
    fn add(&mut self, mut change: Change) {
        if !change.steps.is_empty() {
            change.settings.shrink_to_fit();
            change.steps.shrink_to_fit();
            self.changes.push(change);
        }
    }

    fn refuse(&mut self, place: &Place, message: String) {
        self.problems.push(Problem { place: place.clone(), message });
    }

    /// Lets the cluster check the calls that it can try without a change.
    async fn validate(&mut self, scope: Scope, admin: &Admin) -> Result<(), ClientError> {
        let (mut tries, changes) = (FuturesUnordered::new(), &self.changes);
        let steps: Vec<_> =
            changes.iter().flat_map(|change| change.steps.iter().map(move |step| (change, step))).collect();
        let mut steps = steps.into_iter();
        loop {
            // A call takes kilobytes, so it is created only when it is due.
            for (change, step) in steps.by_ref().take(CALLS_AT_ONCE - tries.len()) {
                tries.push(async move { (change, try_out(&change.name, step, scope, admin).await) });
            }
            let Some((Change { kind, name, place, .. }, tried)) = tries.next().await else { return Ok(()) };
            match tried {
                Err(error) if scope.does_without(&error) => {}
                Err(error @ ClientError::Api(_)) if !error.is_retriable() => {
                    let (object, cause) = (format!("{kind} {name}: "), error.to_string());
                    let message = if cause.starts_with(&object) { cause } else { object + &cause };
                    self.problems.push(Problem { place: place.clone(), message });
                }
                tried => tried?,
            }
        }
    }
}

async fn try_out(name: &str, step: &Step, scope: Scope, admin: &Admin) -> Result<(), ClientError> {
    let validate_only = true;
    match step {
        // Another starting node may just have created it.
        Step::CreateTopic(topic) if scope == Scope::Missing => admin
            .create_topic_if_missing(CreateTopicRequest { validate_only, ..topic.request(name) })
            .await
            .map(drop),
        Step::CreateTopic(topic) => {
            admin.create_topic(CreateTopicRequest { validate_only, ..topic.request(name) }).await.map(drop)
        }
        Step::AlterTopic(request) => admin
            .alter_topic_configs(AlterTopicConfigsRequest { validate_only, ..*request.clone() })
            .await
            .map(drop),
        Step::AddPartitions(request) => {
            admin.add_partitions(AddPartitionsRequest { validate_only, ..*request.clone() }).await.map(drop)
        }
        _ => Ok(()),
    }
}

/// Returns whether a limit lets less through than before. `None` is no limit.
fn is_tighter<T: Ord>(old: Option<T>, new: Option<T>) -> bool {
    new.is_some_and(|new| old.is_none_or(|old| new < old))
}
