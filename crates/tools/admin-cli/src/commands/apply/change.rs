//! The difference between one listed object and the cluster, and the calls that remove it.

use std::fmt;
use std::sync::Arc;

use highwater_cli::output::escaped;
use highwater_client::v1;
use serde::Serialize;

use super::objects::Topic;
use super::problems::Place;

#[derive(Serialize)]
pub(super) struct Change {
    pub(super) kind: &'static str,
    pub(super) name: String,
    pub(super) action: Action,
    pub(super) settings: Vec<Difference>,
    /// Why it needs `--allow-destructive`.
    pub(super) dangers: Vec<&'static str>,
    #[serde(skip)]
    pub(super) place: Place,
    #[serde(skip)]
    pub(super) steps: Vec<Step>,
    /// Why the object cannot be changed as the files want it.
    #[serde(skip)]
    pub(super) refusals: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Action {
    Create,
    Alter,
    Delete,
}

/// `None` means that the setting is not set.
#[derive(Serialize)]
pub(super) struct Difference {
    name: String,
    old: Option<String>,
    new: Option<String>,
}

/// One call.
pub(super) enum Step {
    CreateTopic(Arc<Topic>),
    AlterTopic(v1::AlterTopicConfigsRequest),
    AddPartitions(v1::AddPartitionsRequest),
    /// A queue comes in a later round than the one that gets its dead letters.
    CreateQueue {
        request: v1::CreateQueueRequest,
        round: u32,
    },
    AlterQueue(v1::AlterQueueRequest),
    ChangeRules {
        add: Vec<v1::AccessRule>,
        remove: Vec<v1::AccessRule>,
    },
    SetQuota(v1::Quota),
    SetPassword(String),
    DeleteUser,
    DeleteQueue,
    DeleteTopic {
        topic_id: String,
    },
}

impl Change {
    pub(super) fn new(kind: &'static str, name: &str, action: Action, place: &Place) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            action,
            settings: Vec::new(),
            dangers: Vec::new(),
            place: place.clone(),
            steps: Vec::new(),
            refusals: Vec::new(),
        }
    }

    /// Notes a setting if it changes. Returns whether it does.
    pub(super) fn compare(&mut self, name: &str, old: Option<String>, new: Option<String>) -> bool {
        let differs = old != new;
        self.settings.extend(differs.then(|| Difference { name: name.into(), old, new }));
        differs
    }

    pub(super) fn warn_if(&mut self, is_dangerous: bool, danger: &'static str) {
        self.dangers.extend(is_dangerous.then_some(danger));
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = match self.action {
            Action::Create => '+',
            Action::Alter => '~',
            Action::Delete => '-',
        };
        writeln!(f, "{sign} {} {}", self.kind, escaped(&self.name))?;
        for Difference { name, old, new } in &self.settings {
            let line = match (old, new) {
                (Some(old), Some(new)) => format!("~ {name}: {old} -> {new}"),
                (Some(old), None) => format!("- {name}: {old}"),
                (None, new) => format!("+ {name}: {}", new.as_deref().unwrap_or_default()),
            };
            writeln!(f, "    {}", escaped(&line))?;
        }
        self.dangers.iter().try_for_each(|danger| writeln!(f, "    ! {danger}"))
    }
}
