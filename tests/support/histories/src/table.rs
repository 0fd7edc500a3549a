//! Checks what readers find in a compacted partition against what was written to it.

use std::collections::BTreeMap;

use highwater_types::Offset;

use highwater_checker::Violation;

/// A record of a compacted partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableRecord {
    /// Where it was acknowledged or read.
    pub offset: Offset,
    /// Stands for the key.
    pub key: u64,
    /// `None` for a tombstone.
    pub value: Option<Vec<u8>>,
}

/// The writes to a compacted partition. No write may be pending during a read, except those with an unknown outcome.
#[derive(Default)]
pub struct TableHistory {
    keys: BTreeMap<u64, Writes>,
}

#[derive(Default)]
struct Writes {
    acknowledged: Option<TableRecord>,
    /// These may be stored at any time.
    unknown: Vec<Option<Vec<u8>>>,
    /// Offset of the newest tombstone that a reader has found to be dropped.
    dropped: Offset,
}

impl TableHistory {
    /// Notes a write. `offset` is `None` if its outcome is unknown.
    pub fn written(&mut self, key: u64, value: Option<Vec<u8>>, offset: Option<Offset>) {
        let writes = self.keys.entry(key).or_default();
        match offset {
            Some(offset) => writes.acknowledged = Some(TableRecord { offset, key, value }),
            None => writes.unknown.push(value),
        }
    }

    /// Checks all that a reader has got from the start of the log to its end. It has read the first `earlier` records before
    /// the previous call, and has paused since.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn read(&mut self, records: &[TableRecord], earlier: usize) -> Result<(), (Violation, String)> {
        if !records.is_sorted_by(|one, next| one.offset < next.offset) {
            return Err((Violation::ReaderWentBack, "the offsets do not increase".to_owned()));
        }
        for TableRecord { offset, key, value } in &records[earlier..] {
            let writes =
                self.keys.get(key).ok_or_else(|| (Violation::Corrupted, format!("nobody wrote key {key}")))?;
            // After a change of the leader, this reader would miss the tombstone.
            if value.is_some() && *offset < writes.dropped {
                let what = format!(
                    "key {key} has a value at {offset}, whose tombstone at {} was gone",
                    writes.dropped
                );
                return Err((Violation::KeyReturned, what));
            }
        }
        let newest: BTreeMap<_, _> = records.iter().map(|record| (record.key, record)).collect();
        for (key, Writes { acknowledged, unknown, dropped }) in &mut self.keys {
            let (Some(wanted), found) = (&*acknowledged, newest.get(key).copied()) else { continue };
            match found {
                Some(found) if found == wanted => {}
                Some(found) if found.offset > wanted.offset && unknown.contains(&found.value) => {}
                None if wanted.value.is_none() => *dropped = wanted.offset,
                None if unknown.contains(&None) => {}
                _ => {
                    let violation =
                        if wanted.value.is_some() { Violation::Lost } else { Violation::KeyReturned };
                    let found = found.map(|found| found.offset.0);
                    return Err((
                        violation,
                        format!("key {key} was last written at {}, but read at {found:?}", wanted.offset),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Counts the keys of which a tombstone has been dropped.
    pub fn dropped_tombstones(&self) -> usize {
        self.keys.values().filter(|writes| writes.dropped > Offset::ZERO).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_must_come_with_its_tombstone_and_only_while_every_replica_has_that() {
        let log = [(0, 1, Some(vec![7])), (1, 1, None), (2, 2, Some(vec![8]))];
        let log = log.map(|(offset, key, value)| TableRecord { offset: Offset(offset), key, value });
        let mut history = TableHistory::default();
        log.iter().for_each(|record| history.written(record.key, record.value.clone(), Some(record.offset)));
        for (offsets, expected) in [
            (&[0, 1, 2][..], None),
            (&[0, 2], Some(Violation::KeyReturned)),
            (&[1], Some(Violation::Lost)),
            (&[2], None),
            (&[1, 2], None),
            (&[0, 1, 2], Some(Violation::KeyReturned)),
        ] {
            let records: Vec<_> = offsets.iter().map(|offset| log[*offset].clone()).collect();
            assert_eq!(
                history.read(&records, 0).err().map(|(violation, _)| violation),
                expected,
                "{offsets:?}"
            );
        }
    }
}
