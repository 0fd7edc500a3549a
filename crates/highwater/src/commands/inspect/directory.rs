//! `highwater inspect DIR`: shows the contents of a node's data directory, and reports any corruption.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{print_json, print_text};
use highwater_controller::MetadataState;
use highwater_storage::directory::{disk_for_inspection, locked_by};
use highwater_storage::disk::Disk;
use highwater_storage::inspect::{Inspection, RaftGroupSummary, inspect};
use highwater_storage::journal::scan::Ending;
use highwater_storage::segment::SegmentBatches;
use highwater_types::{FilePosition, RaftGroupId, TopicId};
use serde_json::{Value, json};

use super::{InspectArgs, batch};

/// Prints the contents of the directory, and reports any corruption.
///
/// # Errors
/// Returns an error if the directory cannot be read or contains corrupt data.
pub(super) fn run(args: &InspectArgs, format: OutputFormat) -> Result<(), CliError> {
    // Read the directory first, to return a precise error if the path is missing, unreadable or not a
    // directory.
    std::fs::read_dir(&args.path)
        .map_err(|cause| CliError::Unreadable { name: args.path.display().to_string(), cause })?;
    let disk = disk_for_inspection(&args.path)?;
    let inspection = inspect(&disk, &args.path)?;
    let (names, deleted) = topic_names(&inspection);
    let report = DirectoryReport { names, deleted, in_use_by: locked_by(&args.path), disk, args, inspection };
    match format {
        OutputFormat::Table => {
            let mut text = Vec::new();
            report.print_table(&mut text)?;
            print_text(&String::from_utf8_lossy(&text))?;
        }
        OutputFormat::Json => print_json(&report.to_json())?,
    }
    match report.inspection.findings.len() {
        0 => Ok(()),
        problems => Err(CliError::Damaged { directory: args.path.clone(), problems }),
    }
}

type TopicNames = BTreeMap<TopicId, String>;

/// Rebuilds the metadata in memory. Returns the names of existing topics and those of deleted topics.
fn topic_names(inspection: &Inspection) -> (TopicNames, TopicNames) {
    let metadata = inspection.groups.iter().find(|group| group.id == RaftGroupId::Metadata);
    let Some(group) = metadata else { return Default::default() };
    let mut state = match group.state.is_empty() {
        true => MetadataState::default(),
        false => MetadataState::restore(&group.state).unwrap_or_default(),
    };
    for command in &group.journal_commands {
        // Ignore errors, because a newer version may have written commands that this version cannot read. As a
        // result, some names may be missing.
        let _ = state.apply_encoded(command);
    }
    let image = state.image();
    (
        image.topics().map(|topic| (topic.id, topic.name.to_string())).collect(),
        image.deleted_topics().map(|gone| (gone.topic, gone.name.to_string())).collect(),
    )
}

struct DirectoryReport<'a> {
    names: TopicNames,
    deleted: TopicNames,
    in_use_by: Option<u32>,
    disk: Arc<dyn Disk>,
    args: &'a InspectArgs,
    inspection: Inspection,
}

impl DirectoryReport<'_> {
    fn group_name(&self, id: RaftGroupId) -> String {
        match id {
            RaftGroupId::Metadata => "metadata".to_owned(),
            RaftGroupId::Partition(partition) => match self.names.get(&partition.topic) {
                Some(name) => format!("{name}-{}", partition.index),
                None => partition.to_string(),
            },
        }
    }

    /// Returns the group's name, with a note if its topic was deleted.
    fn heading(&self, id: RaftGroupId) -> String {
        let deleted = match id {
            RaftGroupId::Metadata => None,
            RaftGroupId::Partition(id) => {
                self.deleted.get(&id.topic).map(|name| format!("{name}-{}", id.index))
            }
        };
        match deleted {
            Some(name) => format!("{name}, deleted: a running node removes its data after a minute"),
            None => self.group_name(id),
        }
    }

    /// Returns the partitions sorted by name, with those of deleted topics last.
    fn partitions(&self) -> Vec<&RaftGroupSummary> {
        let named = |group: &RaftGroupSummary| match group.id {
            RaftGroupId::Metadata => None,
            RaftGroupId::Partition(id) => {
                Some((self.deleted.get(&id.topic), self.names.get(&id.topic), group.id))
            }
        };
        let mut partitions: Vec<_> =
            self.inspection.groups.iter().filter(|group| named(group).is_some()).collect();
        partitions.sort_by_key(|group| named(group));
        partitions
    }

    fn print_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if let Some(pid) = self.in_use_by {
            writeln!(
                out,
                "NOTE: process {pid} has this directory open; the following may be outdated or look damaged\n"
            )?;
        }
        let root = self.args.path.display();
        match &self.inspection.identity {
            Some(id) => writeln!(
                out,
                "{root}: node {} of cluster {}, incarnation {}",
                id.node, id.cluster, id.incarnation
            )?,
            None => writeln!(out, "{root}: the identity cannot be read")?,
        }
        if let Some(checkpoint) = &self.inspection.checkpoint {
            writeln!(
                out,
                "checkpoint: number {}, journal durable up to LSN {}",
                checkpoint.sequence, checkpoint.durable_lsn
            )?;
        }
        if let Some(journal) = &self.inspection.journal {
            let ending = JournalEnd::from_scan(&journal.ending).description;
            writeln!(
                out,
                "journal: {} files, {} groups with {} frames ({} bytes) after the checkpoint; {ending}",
                journal.files.len(),
                journal.commit_batches,
                journal.frames,
                journal.payload_bytes
            )?;
        }
        for group in self.partitions() {
            self.print_group(group, out)?;
        }
        writeln!(out)?;
        if self.inspection.findings.is_empty() {
            return writeln!(out, "nothing is wrong");
        }
        let problems = self.inspection.findings.len();
        writeln!(out, "{problems} PROBLEM{}", if problems == 1 { "" } else { "S" })?;
        self.inspection.findings.iter().try_for_each(|finding| writeln!(out, "  {finding}"))
    }

    fn print_group(&self, group: &RaftGroupSummary, out: &mut dyn Write) -> io::Result<()> {
        writeln!(
            out,
            "\n{}  ({})\n  offsets {} up to {} in segments, {} more entries in the journal",
            self.heading(group.id),
            group.directory.display(),
            group.log_start,
            group.next_offset,
            group.journal_entries
        )?;
        for segment in &group.segments {
            let state = if segment.sealed { "sealed" } else { "active" };
            let name = segment.path.file_name().unwrap_or_default().to_string_lossy();
            let (base, next, bytes) = (segment.base_offset, segment.next_offset, segment.bytes);
            writeln!(out, "  {name}  {state}  offsets {base} up to {next}  {bytes} bytes")?;
            if self.args.batches {
                self.print_batches(&segment.path, segment.bytes, out)?;
            }
        }
        Ok(())
    }

    fn print_batches(&self, path: &Path, bytes: u64, out: &mut dyn Write) -> io::Result<()> {
        match SegmentBatches::open(&self.disk, path, Some(FilePosition(bytes))) {
            Err(error) => writeln!(out, "    {error}"),
            Ok(batches) => batches.into_iter().try_for_each(|batch| match batch {
                Ok(batch) => batch::print(&batch, "    ", out),
                Err(finding) => writeln!(out, "    {finding}"),
            }),
        }
    }

    fn to_json(&self) -> Value {
        let inspection = &self.inspection;
        let partitions: Vec<Value> =
            self.partitions().into_iter().map(|group| self.group_json(group)).collect();
        json!({
            "directory": self.args.path,
            "in_use_by_pid": self.in_use_by,
            "node": inspection.identity.as_ref().map(|id| id.node.0),
            "cluster": inspection.identity.as_ref().map(|id| id.cluster.to_string()),
            "incarnation": inspection.identity.as_ref().map(|id| id.incarnation.to_string()),
            "checkpoint": inspection.checkpoint.as_ref().map(|checkpoint| json!({
                "sequence": checkpoint.sequence,
                "durable_lsn": checkpoint.durable_lsn,
            })),
            "journal": inspection.journal.as_ref().map(|journal| json!({
                "files": journal.files.iter().map(|(path, bytes)| json!({"path": path, "bytes": bytes})).collect::<Vec<_>>(),
                "groups": journal.commit_batches,
                "frames": journal.frames,
                "payload_bytes": journal.payload_bytes,
                "ending": JournalEnd::from_scan(&journal.ending).kind,
            })),
            "partitions": partitions,
            "problems": inspection.findings,
        })
    }

    fn group_json(&self, group: &RaftGroupSummary) -> Value {
        let segments = group.segments.iter().map(|segment| {
            let mut value = json!({
                "path": segment.path,
                "base_offset": segment.base_offset,
                "next_offset": segment.next_offset,
                "bytes": segment.bytes,
                "sealed": segment.sealed,
            });
            if self.args.batches {
                value["batches"] = self.batches_json(&segment.path, segment.bytes);
            }
            value
        });
        json!({
            "partition": self.group_name(group.id),
            "directory": group.directory,
            "log_start": group.log_start,
            "next_offset": group.next_offset,
            "journal_entries": group.journal_entries,
            "segments": segments.collect::<Vec<_>>(),
        })
    }

    fn batches_json(&self, path: &Path, bytes: u64) -> Value {
        let Ok(batches) = SegmentBatches::open(&self.disk, path, Some(FilePosition(bytes))) else {
            return Value::Null;
        };
        batches.into_iter().map_while(Result::ok).map(|batch| batch::json(&batch)).collect()
    }
}

/// Describes how the journal ends, with a keyword for scripts and a sentence for people.
struct JournalEnd {
    kind: &'static str,
    description: String,
}

impl JournalEnd {
    fn from_scan(ending: &Ending) -> Self {
        match ending {
            Ending::Clean => Self { kind: "clean", description: "it ends cleanly".to_owned() },
            Ending::Torn(at) => {
                let description =
                    format!("it ends in an unfinished commit batch, at {at} (expected after a crash)");
                Self { kind: "torn", description }
            }
            Ending::Corrupt(corruption) => Self { kind: "corrupt", description: corruption.to_string() },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use highwater_storage::disk::SimDisk;
    use highwater_types::{PartitionId, PartitionIndex};

    use super::*;

    #[test]
    fn partitions_are_sorted_by_name_with_deleted_topics_last() {
        let (apples, pears, gone) = (topic(3), topic(2), topic(1));
        let group = |topic, index| RaftGroupSummary {
            id: RaftGroupId::Partition(PartitionId { topic, index: PartitionIndex(index) }),
            directory: PathBuf::new(),
            log_start: 0,
            next_offset: 0,
            segments: Vec::new(),
            journal_entries: 1,
            journal_commands: Vec::new(),
            state: Default::default(),
        };
        let groups =
            vec![group(gone, 0), group(pears, 3), group(pears, 0), group(apples, 10), group(apples, 9)];
        let report = DirectoryReport {
            names: [(apples, "apples".to_owned()), (pears, "pears".to_owned())].into(),
            deleted: [(gone, "apples".to_owned())].into(),
            in_use_by: None,
            disk: Arc::new(SimDisk::new(1)),
            args: &InspectArgs { path: PathBuf::new(), batches: false },
            inspection: Inspection {
                identity: None,
                checkpoint: None,
                journal: None,
                groups,
                findings: Vec::new(),
            },
        };
        let listed: Vec<_> = report.partitions().iter().map(|group| report.heading(group.id)).collect();
        let deleted = "apples-0, deleted: a running node removes its data after a minute";
        assert_eq!(listed, ["apples-9", "apples-10", "pears-0", "pears-3", deleted]);
    }

    /// Returns a topic id with all bytes set to `byte`.
    fn topic(byte: u8) -> TopicId {
        match RaftGroupId::from_bytes([byte; RaftGroupId::ENCODED_LEN]) {
            RaftGroupId::Partition(partition) => partition.topic,
            RaftGroupId::Metadata => panic!("byte {byte} names no topic"),
        }
    }
}
