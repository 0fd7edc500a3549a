//! Runs one step of a move, repeats it after a passing failure, and reports what it has found.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_archive::Bucket;
use highwater_client::{Client, v1};
use highwater_types::ConfigOverrides;
use highwater_types::topic_config::Setting;
use highwater_types::topic_name::collision_key;
use highwater_types::wording::{bytes, counted, name_list};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::access_rules::{AccessRules, users_without_password};
use crate::folder::Folder;
use crate::groups::Groups;
use crate::handover::Handover;
use crate::kafka::Kafka;
use crate::pass::Pass;
use crate::survey::{Partition, Survey};
use crate::verify::Compared;
use crate::{Choice, MoveError, Source, quotas, settings};

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Outlasts the restart of a broker. The time begins anew whenever an attempt has copied or compared something.
const RETRY_FOR: Duration = Duration::from_secs(120);
/// A warning names this many topics, and counts the rest.
pub(crate) const NAMED_MAX: usize = 5;

/// What one run does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Finds what cannot move.
    DryRun,
    /// Copies what is new.
    Pass,
    /// Compares both sides.
    Verify,
    /// Copies the rest, and creates everything in Highwater.
    Finish,
}

/// The move from one Kafka to one Highwater.
pub struct Mover {
    pub(crate) kafka: Kafka,
    pub(crate) client: Client,
    pub(crate) wanted: Choice,
    bucket: Arc<dyn Bucket>,
    /// Outlives an attempt, so that the next one goes on even if the bucket has failed.
    folder: OnceCell<Folder>,
    copied_bytes: Cell<u64>,
    /// The offsets that the present pass has to reach, added up.
    goal: RefCell<BTreeMap<String, u64>>,
    /// Outlives an attempt, so that a comparison goes on after a change of leader.
    pub(crate) compared: Compared,
    pub(crate) activity: RefCell<String>,
}

/// The outcome of a step. This is also its JSON.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// The move's folder in the bucket, and the `--from` of a `topic restore`.
    pub folder: String,
    /// The chosen topics.
    pub topics: Vec<TopicReport>,
    /// Size of the batches that this run has copied.
    pub copied_bytes: u64,
    /// Number of Kafka's records that this run has compared.
    pub compared_records: u64,
    /// Number of groups with offsets in these topics. Like the next two, 0 for a pass.
    pub groups: u64,
    /// Number of access rules.
    pub rules: u64,
    /// Number of quotas.
    pub quotas: u64,
    /// What cannot move.
    pub warnings: Vec<String>,
    /// What `--finish` would refuse, or what differs.
    pub problems: Vec<String>,
}

/// One topic of a [`Report`].
#[derive(Debug, Serialize)]
pub struct TopicReport {
    /// Its name.
    pub name: String,
    /// Number of its partitions.
    pub partitions: u64,
    /// Number of offsets in Kafka, some of which may have no record.
    pub offsets: u64,
    /// Number of those that the copy lacks.
    pub offsets_left: u64,
}

/// Both sides at the start of an attempt.
pub(crate) struct Situation<'a> {
    pub(crate) survey: Survey,
    pub(crate) folder: &'a Folder,
    /// Highwater's topics.
    existing: BTreeSet<String>,
    /// The defaults for topics that were changed in Highwater.
    pub(crate) own_defaults: ConfigOverrides,
    pub(crate) handover: Handover,
}

/// All that moves beside the topics.
pub(crate) struct Belongings {
    pub(crate) groups: Groups,
    pub(crate) rules: AccessRules,
    pub(crate) quotas: Vec<v1::Quota>,
}

impl Mover {
    /// Sends no request.
    pub fn new(source: Source, bucket: Arc<dyn Bucket>, client: Client, wanted: Choice) -> Self {
        let (folder, copied_bytes, goal, compared, activity) = Default::default();
        Self {
            kafka: Kafka::new(source),
            client,
            wanted,
            bucket,
            folder,
            copied_bytes,
            goal,
            compared,
            activity,
        }
    }

    /// The future may be dropped at any time.
    ///
    /// # Errors
    /// Returns an error if a side refuses, or fails for two minutes. One that has never answered fails at once.
    pub async fn run(&self, step: Step) -> Result<Report, MoveError> {
        let mut failing_since = None;
        loop {
            let done = || (self.copied_bytes.get(), self.compared.partitions());
            let done_before = done();
            let error = match self.attempt(step).await {
                Err(error) if error.is_passing() && self.has_started(&error) => error,
                ended => return ended,
            };
            failing_since.take_if(|_| done() != done_before);
            if failing_since.get_or_insert_with(Instant::now).elapsed() > RETRY_FOR {
                return Err(error);
            }
            self.activity.replace(format!("trying again: {error}"));
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Says what the step is doing.
    pub fn progress(&self) -> String {
        let (goal, Some(folder)) = (self.goal.borrow(), self.folder.get()) else {
            return self.activity.borrow().clone();
        };
        if goal.is_empty() {
            return self.activity.borrow().clone();
        }
        let topics = folder.topics.borrow();
        let reached = |name| {
            topics.get(name).into_iter().flat_map(|it| &it.partitions).map(|it| it.next().0 as u64).sum()
        };
        let left = goal.iter().map(|(name, end)| end.saturating_sub(reached(name))).sum();
        format!("copied {}, {} left", bytes(self.copied_bytes.get()), counted(left, "offset"))
    }

    /// A wrong address should not take two minutes to show.
    fn has_started(&self, error: &MoveError) -> bool {
        self.folder.get().is_some()
            || matches!(
                error,
                MoveError::Kafka { .. } | MoveError::NoLeader { .. } | MoveError::NoAnswer { .. }
            )
    }

    async fn attempt(&self, step: Step) -> Result<Report, MoveError> {
        self.activity.replace("reading Kafka's topics".to_owned());
        let situation = self.situation().await?;
        let mut report = Report { warnings: situation.warnings(), ..Report::default() };
        report.warnings.extend(self.wanted.unmatched(&situation.survey.all_names));
        match step {
            Step::DryRun => self.dry_run(&situation, &mut report).await?,
            Step::Pass => {
                report.warnings.extend(situation.taken_names());
                self.pass(&situation, Step::Pass).await?;
                Groups::start_coordinators(&self.client.admin()).await;
            }
            Step::Verify => self.verify(&situation, &mut report).await?,
            Step::Finish => self.finish(&situation, &mut report).await?,
        }
        let (folder, topics) = (situation.folder.archive.cluster().to_string(), situation.topics());
        Ok(Report { folder, topics, copied_bytes: self.copied_bytes.get(), ..report })
    }

    async fn situation(&self) -> Result<Situation<'_>, MoveError> {
        let own_defaults = self.own_defaults().await?;
        let (mut survey, existing) =
            (Survey::take(&self.kafka, &self.wanted, &own_defaults).await?, self.existing().await?);
        let folder = match self.folder.get() {
            Some(folder) => folder,
            None => {
                let opened = Folder::open(&self.bucket, &survey.cluster_id).await?;
                self.points_seen_by_nodes(&opened).await?;
                self.folder.get_or_init(|| opened)
            }
        };
        survey.ignore_late_markers(&self.kafka, folder, &existing).await?;
        Ok(Situation {
            survey,
            folder,
            existing,
            own_defaults,
            handover: Handover::load(&folder.archive).await?,
        })
    }

    /// Returns the defaults for topics that were changed in Highwater.
    async fn own_defaults(&self) -> Result<ConfigOverrides, MoveError> {
        let settings = self.client.admin().cluster_settings().await?.into_iter();
        let changed =
            settings.filter(|it| Setting::named(&it.name).is_some_and(|setting| setting.default != it.value));
        Ok(changed.map(|it| (it.name, it.value)).collect())
    }

    /// Returns the names of Highwater's topics.
    pub(crate) async fn existing(&self) -> Result<BTreeSet<String>, MoveError> {
        Ok(self.client.admin().list_topics("", false).await?.into_iter().map(|topic| topic.name).collect())
    }

    /// Finds a wrong bucket before hours of copying. Also fails if the nodes have none.
    async fn points_seen_by_nodes(&self, folder: &Folder) -> Result<(), MoveError> {
        let request = v1::ListRestorePointsRequest { cluster_id: folder.archive.cluster().to_string() };
        match self.client.admin().list_restore_points(&request).await?.points.is_empty() && !folder.is_new() {
            true => Err(MoveError::OtherBucket { bucket: folder.archive.address() }),
            false => Ok(()),
        }
    }

    /// With [`Step::Finish`], its point is the final one.
    pub(crate) async fn pass(&self, situation: &Situation<'_>, step: Step) -> Result<(), MoveError> {
        let (Situation { survey, folder, .. }, names) = (situation, situation.unmoved());
        let pass = self.pass_of(situation, &names);
        pass.reconcile().await?;
        folder.metadata()?;
        if folder.is_new() {
            folder.save(&[]).await?;
            self.points_seen_by_nodes(folder).await?;
        }
        let end_of =
            |name: &String| survey.topics[name].partitions.iter().map(|it| it.stable_end.0 as u64).sum();
        self.goal.replace(names.iter().map(|name| ((*name).clone(), end_of(name))).collect());
        let bytes_before = self.copied_bytes.get();
        let copied = pass.copy().await;
        self.goal.take();
        // On a full disk, each retry would otherwise leave another point.
        if copied.is_err() && self.copied_bytes.get() == bytes_before {
            return copied;
        }
        let saved = folder.save(if copied.is_ok() && step == Step::Finish { &names } else { &[] }).await;
        copied.and(saved)
    }

    pub(crate) fn pass_of<'a>(&'a self, situation: &'a Situation<'_>, names: &'a [&'a String]) -> Pass<'a> {
        Pass {
            kafka: &self.kafka,
            folder: situation.folder,
            survey: &situation.survey,
            names,
            copied_bytes: &self.copied_bytes,
        }
    }

    /// Adds their numbers and warnings to the report.
    pub(crate) async fn belongings(
        &self,
        situation: &Situation<'_>,
        report: &mut Report,
    ) -> Result<Belongings, MoveError> {
        self.activity.replace("reading Kafka's groups, rules and quotas".to_owned());
        let (kafka, admin) = (&self.kafka, self.client.admin());
        let mut groups = Groups::read(kafka, &situation.survey, &self.wanted).await?;
        let foreign: Vec<_> =
            situation.existing.iter().filter(|name| !situation.survey.all_names.contains(*name)).collect();
        let mut rules = AccessRules::default();
        if !self.wanted.skips_rules {
            rules = AccessRules::read(kafka, &admin, &foreign).await?;
            rules.warn_of_open_topics(kafka, &admin, &situation.unmoved()).await?;
            rules.find_revoked(&admin, &situation.handover, &situation.unmoved()).await?;
        }
        if !rules.problems.is_empty() {
            rules.problems.push("to move the rest without any access rule, add --skip-rules".to_owned());
        }
        let quotas = quotas::read(kafka, &mut report.warnings).await?;
        report.warnings.extend(groups.warnings.drain(..).chain(rules.warnings.drain(..)));
        report.warnings.extend(users_without_password(kafka, &admin).await?);
        report.warnings.extend(settings::shorter_transactions(kafka, &admin).await?);
        [report.groups, report.rules, report.quotas] =
            [groups.all.len(), rules.all.len(), quotas.len()].map(|it| it as u64);
        Ok(Belongings { groups, rules, quotas })
    }
}

impl Situation<'_> {
    pub(crate) fn has_moved(&self, name: &str) -> bool {
        self.folder.has_moved(name, &self.existing)
    }

    /// Sorted.
    pub(crate) fn unmoved(&self) -> Vec<&String> {
        self.survey.topics.keys().filter(|name| !self.has_moved(name)).collect()
    }

    pub(crate) fn taken_names(&self) -> Vec<String> {
        let existing: BTreeMap<_, _> = self.existing.iter().map(|name| (collision_key(name), name)).collect();
        let problem = |name: &String| {
            let taken = existing.get(&collision_key(name))?;
            Some(format!(
                "Highwater already has a topic {taken}: delete it, or leave {name} out with --exclude-topics"
            ))
        };
        self.unmoved().into_iter().filter_map(problem).collect()
    }

    fn warnings(&self) -> Vec<String> {
        let mut unsupported = BTreeMap::<_, Vec<String>>::new();
        for (name, topic) in &self.survey.topics {
            topic
                .settings
                .unsupported
                .iter()
                .for_each(|setting| unsupported.entry(setting).or_default().push(name.clone()));
        }
        let warnings = unsupported.into_iter().map(|(setting, names)| {
            format!(
                "Highwater cannot have the setting {setting} of {}",
                name_list(&names, names.len(), NAMED_MAX)
            )
        });
        let unmoved = self.unmoved();
        let inherited = self.own_defaults.iter().filter_map(|(setting, value)| {
            let names: Vec<_> = unmoved
                .iter()
                .filter(|name| self.survey.topics[**name].settings.inherits(setting))
                .map(|name| (*name).clone())
                .collect();
            let list = name_list(&names, names.len(), NAMED_MAX);
            (!names.is_empty()).then(|| format!("Highwater's default {setting}={value} will apply to {list}"))
        });
        self.survey.warnings.iter().cloned().chain(warnings).chain(inherited).collect()
    }

    fn topics(&self) -> Vec<TopicReport> {
        let copies = self.folder.topics.borrow();
        let left = |partition: &Partition| {
            let copy =
                copies.get(&partition.topic).and_then(|copy| copy.partitions.get(partition.index as usize));
            (partition.end.0 - copy.map_or(partition.start, |copy| copy.next().max(partition.start)).0).max(0)
                as u64
        };
        let report = |(name, partitions): (&String, &Vec<Partition>)| TopicReport {
            name: name.clone(),
            partitions: partitions.len() as u64,
            offsets: partitions.iter().map(|partition| (partition.end.0 - partition.start.0) as u64).sum(),
            offsets_left: partitions.iter().map(left).sum(),
        };
        self.survey.topics.iter().map(|(name, topic)| report((name, &topic.partitions))).collect()
    }
}
