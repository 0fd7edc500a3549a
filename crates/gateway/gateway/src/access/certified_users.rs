//! Finds the user of a certificate, and notices where different subjects are one user by accident.

use std::collections::{BTreeMap, BTreeSet};

use highwater_access::{ADMIN, ADMIN_SUBJECT, SubjectMapping};
use highwater_broker::SharedUser;
use highwater_tls::Subject;
use highwater_types::dynamic_settings::SUBJECT_MAPPING;
use parking_lot::{Mutex, MutexGuard};

use super::AUDIT;

/// Bounds the memory. Further users are served, but not compared.
const COMPARED_USERS_MAX: usize = 10_000;
/// A warning needs only examples.
const NAMED_MAX: usize = 3;

/// The cluster's mapping, compiled once for each text of its rules.
#[derive(Default)]
pub(super) struct CertifiedUsers(Mutex<Mapped>);

#[derive(Default)]
struct Mapped {
    rules: String,
    mapping: SubjectMapping,
    /// The subjects that have connected under these rules, by their user.
    subjects: BTreeMap<String, BTreeSet<String>>,
}

impl CertifiedUsers {
    pub(super) fn user_of(&self, subject: &Subject, node_subject: &str, rules: &str) -> Option<String> {
        let mut mapped = self.under(rules);
        let Some(user) = mapped.mapping.user_of(&subject.name, &subject.common_names, node_subject) else {
            tracing::info!(target: AUDIT, subject = subject.name, "no rule of {SUBJECT_MAPPING} fits the certificate");
            return None;
        };
        if user.is_common_name
            && (mapped.subjects.len() < COMPARED_USERS_MAX || mapped.subjects.contains_key(&user.name))
        {
            let subjects = mapped.subjects.entry(user.name.clone()).or_default();
            subjects.extend((user.name == ADMIN).then(|| ADMIN_SUBJECT.to_owned()));
            if subjects.len() < NAMED_MAX {
                subjects.insert(subject.name.clone());
            }
        }
        Some(user.name)
    }

    /// The administrator comes first.
    pub(super) fn shared(&self, rules: &str) -> Vec<SharedUser> {
        let mapped = self.under(rules);
        let mut shared: Vec<_> = mapped.subjects.iter().filter(|(_, subjects)| subjects.len() > 1).collect();
        shared.sort_by_key(|(user, _)| *user != ADMIN);
        let named = shared.into_iter().take(NAMED_MAX);
        named
            .map(|(user, all)| SharedUser { user: user.clone(), subjects: all.iter().cloned().collect() })
            .collect()
    }

    fn under(&self, rules: &str) -> MutexGuard<'_, Mapped> {
        let mut mapped = self.0.lock();
        if mapped.rules != rules {
            // Rules are checked before they are stored. Without any, only the administrator can log in, and mend them.
            let mapping = rules.parse().unwrap_or_default();
            *mapped = Mapped { rules: rules.to_owned(), mapping, subjects: BTreeMap::new() };
        }
        mapped
    }
}
