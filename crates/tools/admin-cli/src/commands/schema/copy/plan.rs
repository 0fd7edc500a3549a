//! Decides what a copy writes, and in which order. Does no IO.
//!
//! Whether two texts are the same schema depends on the target, so the commands add those conflicts.

use std::collections::{BTreeSet, HashMap};

use highwater_cli::output::counted;
use highwater_client::v1::SchemaVersion;

use super::contents::{Config, Contents, scope_name, version_name};
use crate::commands::schema::settings::IMPORT;

/// What the target lacks.
#[derive(Debug)]
pub(crate) struct Plan<'a> {
    pub(crate) source: &'a Contents,
    /// Those that are new, or deleted on one side only. Each follows those that it refers to.
    pub(crate) versions: Vec<&'a SchemaVersion>,
    pub(crate) configs: Vec<(&'a str, &'a Config)>,
    pub(crate) conflicts: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

impl<'a> Plan<'a> {
    pub(crate) fn new(source: &'a Contents, target: &Contents) -> Self {
        let (mut versions, unresolved) = in_order_of_references(source);
        versions.retain(|version| {
            let present = target.version(&version.subject, version.version);
            present.is_none_or(|present| (present.id, present.is_deleted) != (version.id, version.is_deleted))
        });
        let configs = source.configs.iter().map(|(scope, config)| (scope.as_str(), config));
        let unset = Config::default();
        let configs =
            configs.filter(|(scope, config)| target.configs.get(*scope).unwrap_or(&unset) != *config).collect();
        let (conflicts, warnings) = (source.obstacles.clone(), source.omissions.clone());
        let mut plan = Self { source, versions, configs, conflicts, warnings };
        for version in unresolved {
            let problem = format!("the source cannot resolve the references of {}", version_name(version));
            match version.is_deleted {
                true => plan.warnings.push(format!("{problem}; it is deleted, and is not copied")),
                false => plan.conflicts.push(format!("{problem}; delete it there")),
            }
        }
        plan.check_ids();
        plan.check_modes(target);
        plan.note_surplus(target);
        plan
    }

    /// Names all in which the target is not a copy yet.
    pub(crate) fn differences(&self) -> Vec<String> {
        let versions = self.versions.iter().map(|version| format!("{} differs", version_name(version)));
        let configs =
            self.configs.iter().map(|(scope, _)| format!("the settings of {} differ", scope_name(scope)));
        self.conflicts.iter().cloned().chain(versions).chain(configs).collect()
    }

    /// A registry that once had two leaders can have given one id to two schemas.
    fn check_ids(&mut self) {
        let mut first_with_id = HashMap::new();
        for version in self.source.all_versions() {
            let first = *first_with_id.entry(version.id).or_insert(version);
            if first.definition != version.definition {
                let (id, first, second) = (version.id, version_name(first), version_name(version));
                self.conflicts.push(format!("the source has two schemas with id {id}: {first} and {second}"));
            }
        }
    }

    fn check_modes(&mut self, target: &Contents) {
        for subject in self.versions.iter().map(|version| &version.subject).collect::<BTreeSet<_>>() {
            if let Some(mode) = target.mode(subject).filter(|mode| *mode != IMPORT) {
                self.conflicts
                    .push(format!("{subject} has its own mode {mode} in the target; remove that mode"));
            }
        }
    }

    /// A copy never removes a version, because records in the target's cluster may need it.
    fn note_surplus(&mut self, target: &Contents) {
        for (subject, versions) in &target.versions {
            let live = versions.values().filter(|version| !version.is_deleted);
            let count = live.filter(|version| self.source.version(subject, version.version).is_none()).count();
            if count > 0 {
                let versions = counted(count as u64, "version");
                self.warnings
                    .push(format!("the target keeps {versions} of {subject} that the source does not have"));
            }
        }
    }
}

/// Sorts topologically, and otherwise by id, which is about the order of registration. Also returns the versions that
/// have no place, because a reference leads nowhere or in a circle.
pub(super) fn in_order_of_references(contents: &Contents) -> (Vec<&SchemaVersion>, Vec<&SchemaVersion>) {
    let mut all: Vec<_> = contents.all_versions().collect();
    all.sort_by_key(|version| version.id);
    let (mut referrers, mut waits_for) = (HashMap::<_, Vec<_>>::new(), vec![0_usize; all.len()]);
    for (index, version) in all.iter().enumerate() {
        for reference in version.definition.iter().flat_map(|definition| &definition.references) {
            referrers.entry((&reference.subject, reference.version)).or_default().push(index);
            waits_for[index] += 1;
        }
    }
    let mut ready: BTreeSet<_> = (0..all.len()).filter(|index| waits_for[*index] == 0).collect();
    let mut ordered = Vec::new();
    while let Some(version) = ready.pop_first().map(|index| all[index]) {
        ordered.push(version);
        for referrer in referrers.remove(&(&version.subject, version.version)).unwrap_or_default() {
            waits_for[referrer] -= 1;
            if waits_for[referrer] == 0 {
                ready.insert(referrer);
            }
        }
    }
    (ordered, (0..all.len()).filter(|index| waits_for[*index] > 0).map(|index| all[index]).collect())
}
