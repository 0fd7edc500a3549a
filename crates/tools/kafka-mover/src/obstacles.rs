//! Finds all that Highwater would refuse in the middle of `--finish`. The dry run lists it, and `--finish` looks before
//! it changes anything.

use std::collections::{BTreeMap, HashSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_client::v1::quota::Entity;
use highwater_types::limits::{
    ACCESS_NAME_BYTES_MAX, ACCESS_RULES_MAX, GROUPS_MAX, PARTITIONS_PER_CLUSTER_MAX, QUOTAS_MAX,
};

use crate::groups::{CONCURRENT_GROUPS, Group};
use crate::mover::{Belongings, Situation};
use crate::{MoveError, Mover, Report};

impl Mover {
    /// Adds warnings to the report.
    pub(crate) async fn obstacles(
        &self,
        situation: &Situation<'_>,
        belongings: &Belongings,
        report: &mut Report,
    ) -> Result<Vec<String>, MoveError> {
        let of_groups = self.obstacles_of_groups(situation, &belongings.groups.all, report).await?;
        let limits = self.exceeded_limits(situation, belongings).await?;
        Ok([situation.taken_names(), belongings.rules.problems.clone(), of_groups, limits].concat())
    }

    async fn obstacles_of_groups(
        &self,
        situation: &Situation<'_>,
        groups: &[Group],
        report: &mut Report,
    ) -> Result<Vec<String>, MoveError> {
        let admin = self.client.admin();
        let present = if groups.is_empty() { Vec::new() } else { admin.list_groups("").await?.groups };
        let members: BTreeMap<_, _> = present.iter().map(|group| (&group.group, group.members)).collect();
        let looks = stream::iter(groups).map(async |group| {
            let to_commit = match group.oddity() {
                Some(_) => Vec::new(),
                None => {
                    group.to_commit(&admin, &situation.handover, |topic| situation.has_moved(topic)).await?
                }
            };
            Ok::<_, MoveError>((group, to_commit))
        });
        let mut problems = Vec::new();
        for (group, to_commit) in looks.buffered(CONCURRENT_GROUPS).try_collect::<Vec<_>>().await? {
            let name = &group.name;
            let is_running = !to_commit.is_empty() && members.get(name).is_some_and(|members| *members > 0);
            let reason =
                group.oddity().or_else(|| is_running.then(|| "it has members in Highwater".to_owned()));
            problems.extend(reason.map(|reason| {
                format!(
                    "the group '{name}' cannot move, because {reason}: leave it out with --exclude-groups '{}'",
                    regex::escape(name)
                )
            }));
            let was_handed_over =
                |topic: &str| situation.has_moved(topic) && situation.handover.topics.contains(topic);
            if let Some(topic) =
                to_commit.iter().map(|commit| &commit.partition.topic).find(|topic| was_handed_over(topic))
            {
                report.warnings.push(format!(
                    "the group {name} has read on in Kafka since {topic} moved: --finish raises its offsets in Highwater"
                ));
            }
            let is_unknown =
                |topic: &str| was_handed_over(topic) && !situation.handover.offsets.contains_key(topic);
            if group.oddity().is_none() && !group.missing(&admin, is_unknown).await?.is_empty() {
                report.warnings.push(format!(
                    "the group {name} has lower offsets in Highwater than in Kafka, in a topic that has moved earlier: unless \
                     you have rewound it, set them with `highwater group reset`"
                ));
            }
        }
        let added = groups.iter().filter(|group| !members.contains_key(&group.name)).count();
        problems.extend(excess(
            "groups",
            present.len(),
            added,
            GROUPS_MAX,
            "leave some out with --exclude-groups",
        ));
        Ok(problems)
    }

    async fn exceeded_limits(
        &self,
        situation: &Situation<'_>,
        belongings: &Belongings,
    ) -> Result<Vec<String>, MoveError> {
        let (admin, mut problems) = (self.client.admin(), Vec::new());
        let present = admin.list_topics("", true).await?.iter().map(|topic| topic.partitions as usize).sum();
        let added =
            situation.unmoved().into_iter().map(|name| situation.survey.topics[name].partitions.len()).sum();
        let max = PARTITIONS_PER_CLUSTER_MAX as usize;
        problems.extend(excess("partitions", present, added, max, "leave some out with --exclude-topics"));

        if !belongings.rules.all.is_empty() {
            let present: HashSet<_> = admin.list_access_rules().await?.into_iter().collect();
            let is_new = |rule: &&_| !present.contains(*rule) && !situation.handover.rules.contains(*rule);
            let added = belongings.rules.all.iter().filter(is_new).count();
            let advice = "replace some by rules for prefixes in Kafka, or add --skip-rules";
            problems.extend(excess("access rules", present.len(), added, ACCESS_RULES_MAX, advice));
        }
        if !belongings.quotas.is_empty() {
            let present: HashSet<_> =
                admin.list_quotas().await?.into_iter().map(|quota| quota.entity).collect();
            let added = belongings.quotas.iter().filter(|quota| !present.contains(&quota.entity)).count();
            problems.extend(excess("quotas", present.len(), added, QUOTAS_MAX, "delete some in Kafka"));
        }
        for quota in &belongings.quotas {
            if let Some(Entity::User(name) | Entity::ClientId(name)) = &quota.entity
                && (!(1..=ACCESS_NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control))
            {
                problems.push(format!(
                    "the quota of '{name}' cannot move, because a name has 1 to {ACCESS_NAME_BYTES_MAX} printable bytes: delete it in Kafka"
                ));
            }
        }
        Ok(problems)
    }
}

fn excess(what: &str, present: usize, added: usize, max: usize, advice: &str) -> Option<String> {
    let total = present + added;
    (added > 0 && total > max)
        .then(|| format!("Highwater would have {total} {what}, and can have {max}: {advice}"))
}
