//! Decides with which versions a new schema is compared, and in which direction.

use highwater_broker::BrokerError;
use highwater_schemas::Incompatibility;

use super::{Candidate, Draft, refused};
use crate::catalog::{Among, Version};
use crate::settings::Compatibility;
use crate::subject::{Subject, VersionChoice};

/// Bounds the time of a transitive check, by the memory of all pairs of parsed schemas. Thousands of usual versions fit.
const COMPARED_BYTES_MAX: usize = 1 << 30;

impl Draft<'_> {
    /// Returns why the subject's level does not allow a schema. Without a choice, answers as a registration would.
    pub(crate) fn check_compatibility(
        &self,
        subject: &Subject,
        mut candidate: Candidate,
        choice: Option<VersionChoice>,
    ) -> Result<Vec<String>, BrokerError> {
        candidate.schema()?;
        match choice {
            None if candidate.find_in(&self.catalog, subject, Among::Live).is_some() => Ok(Vec::new()),
            None => {
                candidate.inherit(&self.catalog, subject);
                self.compare_with_history(subject, &candidate)
            }
            // Build pipelines ask this before their first registration too.
            Some(VersionChoice::Latest) if self.catalog.latest(subject, Among::Live).is_none() => {
                Ok(Vec::new())
            }
            Some(choice) => {
                let version = self.catalog.choose(subject, choice, Among::Live)?;
                self.compare(self.catalog.settings(Some(subject)).compatibility(), &candidate, [version])
            }
        }
    }

    pub(super) fn compare_with_history(
        &self,
        subject: &Subject,
        candidate: &Candidate,
    ) -> Result<Vec<String>, BrokerError> {
        let settings = self.catalog.settings(Some(subject));
        let level = settings.compatibility();
        let group = settings.compatibility_group.map(|name| (candidate.definition.property(&name), name));
        let is_in_group = |version: &&Version| {
            group.as_ref().is_none_or(|(own, name)| version.schema.definition.property(name) == *own)
        };
        let newest_first = self.catalog.versions_of(subject, Among::Live).rev().filter(is_in_group);
        self.compare(level, candidate, newest_first.take(if level.is_transitive() { usize::MAX } else { 1 }))
    }

    /// Stops at the first version that is incompatible.
    fn compare<'v>(
        &self,
        level: Compatibility,
        candidate: &Candidate,
        versions: impl IntoIterator<Item = &'v Version>,
    ) -> Result<Vec<String>, BrokerError> {
        let new = candidate.schema()?;
        let mut reasons = Vec::new();
        if level == Compatibility::None {
            return Ok(reasons);
        }
        let mut compared_bytes = 0;
        for Version { key, schema, .. } in versions {
            let number = key.number;
            let old = match self.parsed.get(&self.catalog, schema) {
                Ok(old) => old,
                Err(error) => return Ok(vec![format!("version {number} cannot be compared: {error}")]),
            };
            compared_bytes += new.memory_bytes() + old.memory_bytes();
            if compared_bytes > COMPARED_BYTES_MAX {
                return Err(refused(format!(
                    "the versions are too many to compare: delete {key} and the older ones, or choose a level that is not \
                     transitive"
                )));
            }
            let mut report = |direction: String, found: Vec<Incompatibility>| {
                reasons.extend(found.iter().map(|reason| format!("{direction}: {reason}")));
            };
            if level.new_reads_old() {
                report(
                    format!("the new schema cannot read version {number}"),
                    new.incompatibilities_with(&old),
                );
            }
            if level.old_reads_new() {
                report(format!("version {number} cannot read the new schema"), old.incompatibilities_with(new));
            }
            if !reasons.is_empty() {
                break;
            }
        }
        Ok(reasons)
    }
}
