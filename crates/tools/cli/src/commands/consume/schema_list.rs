//! Tells without a call that a record names no schema.
//!
//! Integers often start with a zero byte, and each of them can seem to name another id. A schema is registered before
//! its records are written, so a list of all ids settles the question for each record that is older than the list.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use highwater_client::{Admin, ClientError, v1};
use highwater_schemas::{SchemaId, SchemaRef};
use highwater_types::{Offset, PartitionIndex};
use tokio::time::{Instant, sleep_until};

/// Time between two lists. The records that arrive meanwhile share the next one.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// A large registry takes long to list, so the pause is also this many times as long as the listing.
const PAUSE_FACTOR: u32 = 4;
/// A listing that has waited for an election says nothing about the registry's size.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The ids and GUIDs of all schemas that the user may read.
#[derive(Debug)]
pub(super) struct SchemaList {
    names: HashSet<SchemaRef>,
    /// The topic's high watermarks just before the listing.
    ends: HashMap<PartitionIndex, Offset>,
    pause_until: Instant,
}

impl SchemaList {
    /// Cancel-safe.
    pub(super) async fn fetch(
        admin: &Admin,
        topic: &str,
        previous: Option<&Self>,
    ) -> Result<Self, ClientError> {
        if let Some(previous) = previous {
            sleep_until(previous.pause_until).await;
        }
        let partitions = admin.describe_topic(topic, true).await?.partitions.into_iter();
        let ends = partitions
            .filter_map(|found| Some((PartitionIndex(found.partition), Offset(found.offsets?.high_watermark))))
            .collect();
        let request = v1::ListSchemaVersionsRequest {
            deleted: v1::DeletedSchemas::Included.into(),
            ..Default::default()
        };
        let (began, mut names) = (Instant::now(), HashSet::new());
        for version in admin.list_schema_versions(&request).await? {
            names.insert(SchemaRef::Id(SchemaId(version.id)));
            names.extend(version.guid.parse().map(SchemaRef::Guid));
        }
        let pause = (began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        Ok(Self { names, ends, pause_until: Instant::now() + pause })
    }

    pub(super) fn is_newer_than(&self, partition: PartitionIndex, record: Offset) -> bool {
        self.ends.get(&partition).is_some_and(|end| record < *end)
    }

    pub(super) fn contains(&self, name: SchemaRef) -> bool {
        self.names.contains(&name)
    }
}
