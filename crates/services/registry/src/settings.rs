//! The settings of the registry and of its subjects, with Confluent's names.

use highwater_broker::BrokerError;
use highwater_types::ErrorCode;

/// What was set for one subject, or for the registry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(crate) compatibility: Option<Compatibility>,
    pub(crate) spelling: Option<Spelling>,
    /// A property of the metadata. Only versions that agree in it are compared.
    pub(crate) compatibility_group: Option<String>,
    pub(crate) mode: Option<Mode>,
}

/// Which earlier versions a new one must be able to read, or be read by.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Compatibility {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

/// The form in which two schemas must be equal to count as one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Spelling {
    #[default]
    Canonical,
    Normalized,
}

/// Which changes are allowed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Also applies to subjects with a mode of their own.
    ReadOnlyOverride,
    /// New versions bring their ids from another registry.
    Import,
}

/// A setting whose values have names. The log stores the names, so they never change.
pub(crate) trait Named: Copy + PartialEq + 'static {
    const SETTING: &str;
    const NAMES: &[(Self, &str)];

    fn name(self) -> &'static str {
        Self::NAMES
            .iter()
            .find_map(|(value, name)| (*value == self).then_some(*name))
            .expect("each value has a name")
    }

    fn parse(text: &str) -> Result<Self, BrokerError> {
        let found =
            Self::NAMES.iter().find_map(|(value, name)| name.eq_ignore_ascii_case(text).then_some(*value));
        found.ok_or_else(|| {
            let names: Vec<_> = Self::NAMES.iter().map(|(_, name)| *name).collect();
            let message = format!("'{text:.40}' is no {}: use one of {}", Self::SETTING, names.join(", "));
            BrokerError::new(ErrorCode::InvalidConfig, message)
        })
    }
}

impl Settings {
    /// Takes what is not set here from `fallback`.
    pub(crate) fn or(self, fallback: Self) -> Self {
        Self {
            compatibility: self.compatibility.or(fallback.compatibility),
            spelling: self.spelling.or(fallback.spelling),
            compatibility_group: self.compatibility_group.or(fallback.compatibility_group),
            mode: self.mode.or(fallback.mode),
        }
    }

    pub(crate) fn compatibility(&self) -> Compatibility {
        self.compatibility.unwrap_or_default()
    }

    pub(crate) fn spelling(&self) -> Spelling {
        self.spelling.unwrap_or_default()
    }

    pub(crate) fn mode(&self) -> Mode {
        self.mode.unwrap_or_default()
    }
}

impl Compatibility {
    pub(crate) fn new_reads_old(self) -> bool {
        matches!(self, Self::Backward | Self::BackwardTransitive | Self::Full | Self::FullTransitive)
    }

    pub(crate) fn old_reads_new(self) -> bool {
        matches!(self, Self::Forward | Self::ForwardTransitive | Self::Full | Self::FullTransitive)
    }

    pub(crate) fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }
}

impl Spelling {
    pub(crate) fn normalized_if(condition: bool) -> Self {
        if condition { Self::Normalized } else { Self::Canonical }
    }
}

impl Mode {
    pub(crate) fn is_read_only(self) -> bool {
        matches!(self, Self::ReadOnly | Self::ReadOnlyOverride)
    }
}

impl Named for Compatibility {
    const SETTING: &str = "compatibility level";
    const NAMES: &[(Self, &str)] = &[
        (Self::None, "NONE"),
        (Self::Backward, "BACKWARD"),
        (Self::BackwardTransitive, "BACKWARD_TRANSITIVE"),
        (Self::Forward, "FORWARD"),
        (Self::ForwardTransitive, "FORWARD_TRANSITIVE"),
        (Self::Full, "FULL"),
        (Self::FullTransitive, "FULL_TRANSITIVE"),
    ];
}

impl Named for Mode {
    const SETTING: &str = "mode";
    const NAMES: &[(Self, &str)] = &[
        (Self::ReadWrite, "READWRITE"),
        (Self::ReadOnly, "READONLY"),
        (Self::ReadOnlyOverride, "READONLY_OVERRIDE"),
        (Self::Import, "IMPORT"),
    ];
}
