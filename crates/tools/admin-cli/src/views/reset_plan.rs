//! The changes that `group reset` makes to committed offsets. The user can review them before they are applied.

use highwater_cli::output::{Cell, Screen, Table, Tone, counted, escaped};
use serde::Serialize;

use super::PartitionName;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct OffsetChange {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    /// Committed offset, if any.
    pub(crate) from_offset: Option<i64>,
    /// New offset. `None` if the request is relative to a committed offset and the partition has none.
    pub(crate) to_offset: Option<i64>,
    /// `to_offset` minus `from_offset`.
    pub(crate) difference: Option<i64>,
    /// True if the requested offset was outside the log. In that case, `to_offset` is the start or end of the
    /// log.
    pub(crate) is_clamped: bool,
    pub(crate) log_start_offset: i64,
    pub(crate) high_watermark: i64,
}

/// Planned or executed changes, as printed by `group reset --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct ResetPlan {
    pub(crate) group: String,
    pub(crate) is_executed: bool,
    /// The changes, sorted by topic and partition.
    pub(crate) changes: Vec<OffsetChange>,
}

impl OffsetChange {
    /// Creates the change. If the requested offset `wanted` is outside the log, the new offset is the start or
    /// end of the log.
    pub(crate) fn new(
        name: PartitionName,
        from_offset: Option<i64>,
        wanted: Option<i64>,
        (log_start_offset, high_watermark): (i64, i64),
    ) -> Self {
        let to_offset = wanted.map(|wanted| wanted.min(high_watermark).max(log_start_offset));
        Self {
            topic: name.topic,
            partition: name.partition,
            from_offset,
            to_offset,
            difference: to_offset.zip(from_offset).map(|(to, from)| to.saturating_sub(from)),
            is_clamped: to_offset != wanted,
            log_start_offset,
            high_watermark,
        }
    }

    /// Returns whether the committed offset changes.
    pub(crate) fn is_effective(&self) -> bool {
        self.to_offset.is_some() && self.to_offset != self.from_offset
    }

    fn note(&self) -> &'static str {
        match self.to_offset {
            None => "unchanged: no committed offset to count from",
            Some(to) if self.is_clamped && to == self.log_start_offset => "the first record that exists",
            Some(_) if self.is_clamped => "the end of the log",
            Some(_) => "",
        }
    }
}

impl ResetPlan {
    pub(crate) fn effective_changes(&self) -> u64 {
        self.changes.iter().filter(|change| change.is_effective()).count() as u64
    }

    pub(crate) fn render(&self, screen: &Screen) -> String {
        let mut table = Table::new(&["PARTITION", "FROM", "TO", "DIFFERENCE", "NOTE"]).optional(&["NOTE"]);
        for change in &self.changes {
            let offset =
                |offset: Option<i64>| offset.map_or_else(|| "none".to_owned(), |offset| offset.to_string());
            let difference = change.difference.map(|difference| match difference {
                0 => "0".to_owned(),
                difference => format!("{difference:+}"),
            });
            table.row(vec![
                PartitionName { topic: change.topic.clone(), partition: change.partition }.to_string().into(),
                offset(change.from_offset).into(),
                offset(change.to_offset.or(change.from_offset)).into(),
                difference.unwrap_or_default().into(),
                Cell::toned(change.note(), Some(Tone::Notice)),
            ]);
        }
        let (offsets, group) = (counted(self.effective_changes(), "offset"), escaped(&self.group));
        let outcome = match (self.effective_changes(), self.is_executed) {
            (0, _) => format!("group {group} already has these offsets"),
            (_, true) => format!("set {offsets} of group {group}"),
            (_, false) => format!("would set {offsets} of group {group}; add --execute to do it"),
        };
        format!("{}\n{outcome}\n", table.render_on(screen))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_offsets_are_limited_to_the_log() {
        let change = |from, wanted| {
            let name = PartitionName { topic: "orders".to_owned(), partition: 0 };
            let change = OffsetChange::new(name, from, wanted, (10, 100));
            (change.to_offset, change.difference, change.is_clamped, change.is_effective())
        };
        assert_eq!(change(Some(50), Some(40)), (Some(40), Some(-10), false, true));
        assert_eq!(change(Some(50), Some(4)), (Some(10), Some(-40), true, true));
        assert_eq!(change(Some(50), Some(400)), (Some(100), Some(50), true, true));
        assert_eq!(change(None, Some(100)), (Some(100), None, false, true));
        assert_eq!(change(Some(50), Some(50)), (Some(50), Some(0), false, false));
        assert_eq!(change(None, None), (None, None, false, false));
    }
}
