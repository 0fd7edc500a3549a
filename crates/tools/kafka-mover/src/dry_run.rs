//! Finds what cannot move. Writes nothing: not to Kafka, to the bucket or to Highwater.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_types::Offset;

use crate::fetch::ONE_BATCH_BYTES;
use crate::finish::WRITTEN_LATE;
use crate::folder::Folder;
use crate::mover::Situation;
use crate::pass::CONCURRENT_PARTITIONS;
use crate::survey::Partition;
use crate::{MoveError, Mover, Report};

impl Mover {
    pub(crate) async fn dry_run(
        &self,
        situation: &Situation<'_>,
        report: &mut Report,
    ) -> Result<(), MoveError> {
        self.pass_of(situation, &situation.unmoved()).reconcile().await?;
        if let Err(MoveError::Refused { problems, .. }) = situation.folder.metadata() {
            report.problems = problems;
        }
        report.problems.extend(written_late(situation));
        report.problems.extend(self.unreadable_topics(situation).await?);
        report.warnings.extend(self.other_bucket(situation.folder).await?);
        let belongings = self.belongings(situation, report).await?;
        let obstacles = self.obstacles(situation, &belongings, report).await?;
        report.problems.extend(obstacles);
        Ok(())
    }

    /// Reads the first and the last batch of one partition of each topic. The survey needs no right to read, and looks at no record.
    async fn unreadable_topics(&self, situation: &Situation<'_>) -> Result<Vec<String>, MoveError> {
        let filled = situation.unmoved().into_iter().filter_map(|name| {
            situation.survey.topics[name].partitions.iter().find(|it| it.start < it.stable_end)
        });
        let read_ends = async |it: &Partition| {
            it.fetch(&self.kafka, it.start, ONE_BATCH_BYTES).await?;
            it.fetch(&self.kafka, Offset(it.stable_end.0 - 1), ONE_BATCH_BYTES).await
        };
        let reads = stream::iter(filled).map(async |it| match read_ends(it).await {
            Err(error) if error.is_passing() => Err(error),
            read => Ok(read.err().map(|error| error.to_string())),
        });
        let problems: Vec<_> = reads.buffered(CONCURRENT_PARTITIONS).try_collect().await?;
        Ok(problems.into_iter().flatten().collect())
    }

    /// A dry run writes no point, so it can only compare addresses. One bucket may have several.
    async fn other_bucket(&self, folder: &Folder) -> Result<Option<String>, MoveError> {
        let (own, status) = (folder.archive.address(), self.client.admin().cluster_status().await?);
        let theirs =
            status.backup.map(|backup| backup.bucket).filter(|theirs| folder.is_new() && *theirs != own);
        Ok(theirs.map(|theirs| {
            format!("the nodes' storage.url is {theirs}: the copy fails unless the nodes also see {own}")
        }))
    }
}

/// Finds the topics that an earlier `--finish` has moved, and that have changed in Kafka since.
fn written_late(situation: &Situation<'_>) -> Vec<String> {
    let copies = situation.folder.topics.borrow();
    let moved = situation.survey.topics.iter().filter(|(name, _)| situation.has_moved(name));
    let changed = moved.filter(|(name, topic)| !copies[*name].is_complete(topic));
    changed.map(|(name, _)| format!("{name} has changed since it moved. {WRITTEN_LATE}")).collect()
}
