//! Shows a restore point: its partitions, and the objects that have their records. Never shows a user's credentials.

use std::path::Path;

use highwater_archive::{ObjectRecord, PartitionEntry, RestorePoint};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Table, bytes, counted, print_json, print_text};
use highwater_controller::codec::decode_snapshot;
use serde_json::json;

pub(super) fn run(path: &Path, format: OutputFormat) -> Result<(), CliError> {
    let content = std::fs::read(path)
        .map_err(|cause| CliError::Unreadable { name: path.display().to_string(), cause })?;
    let damaged = |reason: String| CliError::ObjectDamaged { file: path.to_owned(), reason };
    let point = RestorePoint::decode_object(content.into()).map_err(|error| damaged(error.to_string()))?;
    let image = decode_snapshot(&point.metadata).map_err(|error| damaged(error.to_string()))?;
    let id = point.id;
    let mut entries: Vec<_> = image
        .partitions()
        .filter_map(|(id, topic, _)| Some((topic.name.as_str(), id.index.0, point.entry(id)?)))
        .collect();
    entries.sort_by_key(|(topic, index, _)| (*topic, *index));
    let queues = image.hosts().queues().count() as u64;
    let users = image.access().users.len() as u64;
    let cluster_name = image.settings().cluster_name(id.cluster);
    if format == OutputFormat::Json {
        return print_json(&json!({
            "cluster_id": id.cluster.to_string(),
            "cluster_name": cluster_name,
            "number": id.number.0,
            "taken_at_ms": id.at.0,
            "is_restorable": id.is_restorable,
            "is_consistent": point.is_consistent,
            "queues": queues,
            "users": users,
            "partitions": entries.into_iter().map(entry_json).collect::<Vec<_>>(),
        }));
    }
    let mut table = Table::new(&["PARTITION", "FROM", "BELOW", "SIZE", "OBJECT"]);
    for (topic, index, entry) in entries {
        let name = format!("{topic}-{index}{}", if entry.is_stale { " (stale)" } else { "" });
        for ObjectRecord { key, file, .. } in entry.objects() {
            table.row(vec![
                name.clone(),
                file.base.to_string(),
                file.next.to_string(),
                bytes(file.size),
                key.clone(),
            ]);
        }
    }
    let transactions = match point.is_consistent {
        true => "; a consistent cut",
        false if id.is_restorable => "; not a consistent cut, so transactions may be torn",
        false => "",
    };
    print_text(&format!(
        "{} {} of cluster {cluster_name} ({}), taken at {}\n{}, {}, {}{transactions}\n\n{}",
        if id.is_restorable { "restore point" } else { "inventory" },
        id.number,
        id.cluster,
        id.at.date(),
        counted(image.partition_count().into(), "partition"),
        counted(queues, "queue"),
        counted(users, "user"),
        table.render()
    ))
}

fn entry_json((topic, index, entry): (&str, u32, &PartitionEntry)) -> serde_json::Value {
    let objects = entry.objects().map(|ObjectRecord { key, file, .. }| {
        json!({ "key": key, "base_offset": file.base, "next_offset": file.next, "bytes": file.size })
    });
    json!({
        "topic": topic,
        "partition": index,
        "log_start": entry.start.0,
        "high_watermark": entry.end.0,
        "is_stale": entry.is_stale,
        "objects": objects.collect::<Vec<_>>(),
    })
}
