//! Quotas: limits on how fast clients can send and receive records. They follow Kafka's model, so Kafka's tools
//! can manage them.

use std::fmt;
use std::num::NonZeroU64;

/// Whether a quota applies to a user or to a client id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKind {
    /// The quota is shared by all clients that have logged in as the same user.
    User,
    /// The quota is shared by all Kafka clients that use the same client id.
    ClientId,
}

/// The clients that share a quota.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    /// Whether `name` is a user or a client id.
    pub kind: QuotaKind,
    /// User name or client id. `None` stands for the default quota, which applies to all users or client ids
    /// that have no quota of their own.
    pub name: Option<String>,
}

impl QuotaEntity {
    /// Name that stands for the default quota.
    pub const DEFAULT: &str = "*";

    /// Returns the entity for a user or client id, or for the default quota if `name` is [`Self::DEFAULT`].
    pub fn named(kind: QuotaKind, name: &str) -> Self {
        Self { kind, name: Some(name.to_owned()).filter(|name| name != Self::DEFAULT) }
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.kind == QuotaKind::User { "user" } else { "client id" };
        write!(f, "{kind} {}", self.name.as_deref().unwrap_or(Self::DEFAULT))
    }
}

/// Direction in which a client transfers records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Transfer {
    /// The client sends records.
    Produce,
    /// The client receives records.
    Consume,
}

/// A quota's limits, in bytes per second. Each node enforces them separately. `None` means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Quota {
    /// Limit for produced records.
    pub produce: Option<u64>,
    /// Limit for consumed records.
    pub consume: Option<u64>,
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |limit: Option<u64>| limit.map_or("unlimited".to_owned(), |limit| format!("{limit} B/s"));
        write!(f, "produce {}, consume {}", shown(self.produce), shown(self.consume))
    }
}

impl Quota {
    /// Returns this quota with `change` applied. In `change`, `None` keeps the current limit and 0 removes it.
    #[must_use]
    pub fn changed(self, change: Self) -> Self {
        let merge = |new: Option<u64>, old| new.or(old).filter(|limit| *limit > 0);
        Self { produce: merge(change.produce, self.produce), consume: merge(change.consume, self.consume) }
    }

    /// Returns the limit for a transfer.
    pub fn limit(self, transfer: Transfer) -> Option<NonZeroU64> {
        let limit = match transfer {
            Transfer::Produce => self.produce,
            Transfer::Consume => self.consume,
        };
        limit.and_then(NonZeroU64::new)
    }
}
