//! Compares the listed objects with the cluster. Changes nothing.
//!
//! A change takes half a kilobyte, and a file can ask for 200,000. So a plan keeps only what the cluster has said, and
//! derives the changes from that for each pass: to check them, to make them, and to print them.

mod queues;
mod topics;
mod users;

use std::collections::BTreeSet;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_client::v1::{AddPartitionsRequest, AlterTopicConfigsRequest, CreateTopicRequest};
use highwater_client::{Admin, Client, ClientError, ErrorCode};
use highwater_types::ConfigOverrides;

use self::queues::NewQueue;
use super::change::{Action, Change, Step};
use super::current::Current;
use super::execute::CALLS_AT_ONCE;
use super::objects::Objects;
use super::problems::{Problem, Problems};

/// Which differences count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Everything,
    /// The same, for a caller who may have no right to make the changes.
    Preview,
    /// Existing objects stay as they are.
    Missing,
}

pub(super) struct Plan<'a> {
    objects: &'a Objects,
    scope: Scope,
    current: Current,
    /// The cluster's defaults for topics. Only read if the settings of a topic change.
    defaults: ConfigOverrides,
    /// In the order of their creation.
    new_queues: Vec<NewQueue<'a>>,
    /// The users who already have the password that the files give them.
    current_passwords: BTreeSet<&'a str>,
}

impl<'a> Plan<'a> {
    /// Adds to `problems` what cannot be changed as the files want it.
    pub(super) async fn of(
        objects: &'a Objects,
        scope: Scope,
        client: &Client,
        problems: &mut Problems,
    ) -> Result<Self, ClientError> {
        let admin = client.admin();
        let current = Current::of(objects, client).await?;
        let plan = Self {
            objects,
            scope,
            defaults: topics::cluster_defaults(objects, &current, scope, &admin).await?,
            new_queues: queues::in_rounds(objects, &current),
            current_passwords: users::current_passwords(objects, &current, scope, &admin).await?,
            current,
        };
        topics::check_new_names(&plan, problems);
        plan.validate(&admin, problems).await?;
        Ok(plan)
    }

    /// Returns the same changes each time.
    pub(super) fn changes(&self) -> impl Iterator<Item = Change> {
        self.comparisons().filter(|change| self.includes(change))
    }

    /// Also returns those that have nothing to do.
    fn comparisons(&self) -> impl Iterator<Item = Change> {
        topics::changes(self).chain(queues::changes(self)).chain(users::changes(self))
    }

    fn includes(&self, change: &Change) -> bool {
        !change.steps.is_empty() && (self.scope != Scope::Missing || change.action == Action::Create)
    }

    /// Collects the refusals, and lets the cluster check the calls that it can try without a change.
    async fn validate(&self, admin: &Admin, problems: &mut Problems) -> Result<(), ClientError> {
        let mut comparisons = self.comparisons();
        let mut tries = FuturesUnordered::new();
        loop {
            while tries.len() < CALLS_AT_ONCE
                && let Some(mut change) = comparisons.next()
            {
                change.refusals.drain(..).for_each(|message| problems.add(&change.place, message));
                if self.includes(&change) {
                    tries.push(self.problems_of(change, admin));
                }
            }
            let Some(found) = tries.next().await else { return Ok(()) };
            problems.extend(found?);
        }
    }

    async fn problems_of(&self, change: Change, admin: &Admin) -> Result<Vec<Problem>, ClientError> {
        let mut problems = Vec::new();
        for step in change.steps {
            match try_out(&change.name, step, self.scope, admin).await {
                Err(error) if self.scope.does_without(&error) => {}
                Err(error @ ClientError::Api(_)) if !error.is_retriable() => {
                    let object = format!("{} {}: ", change.kind, change.name);
                    let cause = error.to_string();
                    let message = if cause.starts_with(&object) { cause } else { object + &cause };
                    problems.push(Problem { place: change.place.clone(), message });
                }
                tried => tried?,
            }
        }
        Ok(problems)
    }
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

async fn try_out(name: &str, step: Step, scope: Scope, admin: &Admin) -> Result<(), ClientError> {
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
        Step::AlterTopic(request) => {
            admin.alter_topic_configs(AlterTopicConfigsRequest { validate_only, ..request }).await.map(drop)
        }
        Step::AddPartitions(request) => {
            admin.add_partitions(AddPartitionsRequest { validate_only, ..request }).await.map(drop)
        }
        _ => Ok(()),
    }
}

/// Returns whether a limit lets less through than before. `None` is no limit.
fn is_tighter<T: Ord>(old: Option<T>, new: Option<T>) -> bool {
    new.is_some_and(|new| old.is_none_or(|old| new < old))
}
