//! One row of the table of queue settings. Declarations, policies, exports and the manual all follow that table.

mod table;

pub use self::table::QUEUE_SETTINGS;
use crate::argument::{Argument, Given};
use crate::error::RoutingError;
use crate::queue::{QueueOptions, QueueType};

/// An argument of queues, a key of policies, or both.
#[derive(Debug)]
pub struct QueueSetting {
    /// Name in a declaration.
    pub argument: Option<&'static str>,
    /// Name in a policy. A `*` at the end stands for any text.
    pub policy_key: Option<&'static str>,
    /// Whether an operator policy can have the key too.
    pub is_for_operators: bool,
    /// The types that have the setting in RabbitMQ. The others skip a policy with its key.
    pub types: &'static [QueueType],
    /// Which value applies if there is both an argument and a policy.
    pub merge: Merge,
    /// What the setting does here.
    pub effect: Effect,
    /// Checks a value, and stores it if [`QueueOptions`] has a field for it.
    pub(crate) read: fn(&mut QueueOptions, Given<'_>) -> Result<(), RoutingError>,
    /// Returns that field, unless it has its default.
    pub(crate) show: fn(&QueueOptions) -> Option<Argument>,
    /// How errors show the default.
    pub(crate) default: &'static str,
    /// Whether the metadata's state machine compares the value in a repeated declaration, and refuses it where only
    /// streams or only other queues have it. Released nodes must decide alike, so this never changes.
    pub(crate) is_strict: bool,
}

/// Chooses between a queue's own value and that of a policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Merge {
    /// The queue's own value.
    Argument,
    /// The policy's value.
    Policy,
    /// The lower limit.
    Lower,
    /// The policy's value for a quorum queue, and otherwise the queue's own.
    PolicyIfQuorum,
    /// The policy's value for a stream, and otherwise the lower limit.
    PolicyIfStream,
}

/// What a setting does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It works, and cannot change after the declaration.
    Fixed,
    /// It works, and a policy can change it.
    Changeable {
        /// What a change does to the messages that wait in the queue.
        waiting: &'static str,
        /// What it does to those that a consumer holds.
        held: &'static str,
    },
    /// It is only stored, because it cannot matter here for this reason.
    Moot(&'static str),
    /// It is refused for this reason.
    Refused(&'static str),
}

impl QueueSetting {
    /// Finds a setting by its name in a declaration.
    pub fn of_argument(name: &str) -> Option<&'static Self> {
        QUEUE_SETTINGS.iter().find(|setting| setting.argument == Some(name))
    }

    pub(crate) fn of_policy_key(key: &str) -> Option<&'static Self> {
        let is_it = |own: &str| own.strip_suffix('*').map_or(own == key, |prefix| key.starts_with(prefix));
        QUEUE_SETTINGS.iter().find(|setting| setting.policy_key.is_some_and(is_it))
    }

    /// Returns the settings that a declaration can have, each with the name of its argument.
    pub(crate) fn arguments() -> impl Iterator<Item = (&'static str, &'static Self)> {
        QUEUE_SETTINGS.iter().filter_map(|setting| Some((setting.argument?, setting)))
    }

    pub(crate) fn works(&self) -> bool {
        matches!(self.effect, Effect::Fixed | Effect::Changeable { .. })
    }

    /// Returns a queue's value as errors show it.
    pub(crate) fn text(&self, options: &QueueOptions) -> String {
        match (self.show)(options) {
            Some(value) => value.as_text().map_or_else(|| value.to_string(), str::to_owned),
            None => self.default.to_owned(),
        }
    }
}
