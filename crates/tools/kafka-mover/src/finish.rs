//! The last step, while Kafka's clients are stopped. Each of its parts can be repeated.
//!
//! The order keeps a run that dies harmless: deny rules exist before the topics do, and the command only succeeds once
//! the groups have their offsets.

use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_client::v1;
use highwater_types::RestorePointId;
use tokio::time::{Instant, sleep};

use crate::groups::{CONCURRENT_GROUPS, Groups};
use crate::mover::Situation;
use crate::survey::Survey;
use crate::{MoveError, Mover, Report};

/// Each restore waits for an election.
const CONCURRENT_RESTORES: usize = 16;
/// Short, because the clients are stopped meanwhile.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Each poll makes a node read the point, so the interval grows. It adds at most a fifth to the wait.
const WAIT_PER_POLL_INTERVAL: u32 = 5;
const STILL_IN_USE: &str = "Kafka is still in use; stop its clients, and run --finish again";
pub(crate) const WRITTEN_LATE: &str = "Kafka has got records that Highwater lacks; unless Highwater's clients have started, stop the producer, delete the \
     topic in Highwater, and run --finish again";

impl Mover {
    pub(crate) async fn finish(&self, situation: &Situation<'_>, report: &mut Report) -> Result<(), MoveError> {
        let (mut belongings, admin) = (self.belongings(situation, report).await?, self.client.admin());
        MoveError::refuse("nothing has moved", self.obstacles(situation, &belongings, report).await?)?;
        let open = situation.survey.partitions().filter(|partition| partition.stable_end < partition.end);
        let open = open.map(|it| {
            format!("{it} has an open transaction at offset {}: wait for its timeout", it.stable_end)
        });
        MoveError::refuse(STILL_IN_USE, open.chain(belongings.groups.activity()).collect())?;

        self.pass(situation, crate::Step::Finish).await?;
        self.require_same_ends(situation).await?;

        self.activity.replace("adding rules and quotas".to_owned());
        // A topic that was deleted in Highwater moves anew, also if this run dies after its restore.
        let (mut handover, archive) = (situation.handover.clone(), &situation.folder.archive);
        handover.topics.retain(|name| situation.has_moved(name));
        handover.offsets.retain(|name, _| situation.has_moved(name));
        if handover != situation.handover {
            handover.save(archive).await?;
        }
        belongings.rules.omit(&handover);
        belongings.rules.apply(&admin).await?;
        for quota in belongings.quotas.iter().filter(|quota| !handover.quotas.contains(*quota)) {
            admin.set_quota(quota.clone()).await?;
        }
        self.activity.replace("restoring the topics".to_owned());
        let names = stream::iter(situation.survey.topics.keys()).map(Ok);
        names.try_for_each_concurrent(CONCURRENT_RESTORES, |name| self.restore(situation, name)).await?;

        self.activity.replace("committing the groups' offsets".to_owned());
        let groups = Groups::read(&self.kafka, &situation.survey, &self.wanted).await?;
        MoveError::refuse(STILL_IN_USE, groups.activity().collect())?;
        stream::iter(&groups.all)
            .map(Ok)
            .try_for_each_concurrent(CONCURRENT_GROUPS, |group| group.commit(&admin, &handover))
            .await?;
        self.require_same_ends(situation).await?;

        handover.topics.extend(situation.survey.topics.keys().cloned());
        for topic in situation.survey.topics.keys() {
            handover.offsets.entry(topic.clone()).or_default();
        }
        groups.all.iter().for_each(|group| group.note_in(&mut handover));
        handover.rules.extend(&belongings.rules.all);
        handover.quotas.extend(&belongings.quotas);
        handover.save(archive).await
    }

    /// Looks at Kafka once more (M1). A topic that has been restored is not copied again.
    async fn require_same_ends(&self, situation: &Situation<'_>) -> Result<(), MoveError> {
        let (mut now, existing) = tokio::try_join!(
            Survey::take(&self.kafka, &self.wanted, &situation.own_defaults),
            self.existing()
        )?;
        now.ignore_late_markers(&self.kafka, situation.folder, &existing).await?;
        let (copies, mut changed, mut what) = (situation.folder.topics.borrow(), Vec::new(), STILL_IN_USE);
        for (name, topic) in &now.topics {
            if !copies.get(name).is_some_and(|copy| copy.is_complete(topic)) {
                changed.push(format!("{name} has changed since it was copied"));
                what = if existing.contains(name) { WRITTEN_LATE } else { what };
            }
        }
        MoveError::refuse(what, changed)
    }

    /// Waits until all partitions have a leader. The cluster recognizes a repeated call by its point.
    async fn restore(&self, situation: &Situation<'_>, name: &str) -> Result<(), MoveError> {
        let key = situation.folder.topics.borrow()[name].final_point.clone().unwrap_or_default();
        let point = RestorePointId::parse(&key);
        let point = point.ok_or_else(|| MoveError::Progress { key, reason: "it is no point".to_owned() })?;
        let choice = v1::RestorePointChoice {
            cluster_id: point.cluster.to_string(),
            number: Some(point.number.0),
            until_ms: Some(point.at.0),
            ..Default::default()
        };
        let request =
            v1::RestoreTopicRequest { topic: name.to_owned(), choice: Some(choice), ..Default::default() };
        let began = Instant::now();
        while self
            .client
            .admin()
            .restore_topic(&request)
            .await?
            .restore
            .is_some_and(|it| it.pending_partitions > 0)
        {
            sleep(POLL_INTERVAL_MIN.max(began.elapsed() / WAIT_PER_POLL_INTERVAL)).await;
        }
        Ok(())
    }
}
