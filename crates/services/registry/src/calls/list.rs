//! The calls that return pages of subjects or versions. They leave out what the sender may not read.

use std::iter::successors;

use highwater_broker::BrokerError;
use highwater_gateway::access::Rights;
use highwater_gateway::admin::{AdminCall, AnyUser, Call, Reply};
use highwater_gateway::compute::Effort;
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_schemas::{SchemaId, SchemaRef};
use highwater_types::NamePart;

use super::{SCANNERS, convert};
use crate::Registry;
use crate::catalog::{Among, Catalog, Status, Version};
use crate::rights::{may_read, require_schema};
use crate::settings::Named as _;
use crate::subject::{Subject, VersionChoice, VersionKey, VersionNumber};

/// Half of what gRPC clients accept by default.
const PAGE_BYTES_MAX: usize = 2 << 20;

struct Page<T> {
    items: Vec<T>,
    has_more: bool,
}

/// Takes time by the number of subjects, not of their versions.
impl AdminCall<Registry> for v1::ListSubjectsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        let rights = call.session.rights().clone();
        let catalog = registry.current().await?;
        let page = SCANNERS.run(Effort::Long, move || subjects(&rights, &catalog, &self)).await;
        Ok(v1::ListSubjectsResponse { subjects: page.items, has_more: page.has_more })
    }
}

/// Fails if the request names a subject or a schema that the sender may not read.
impl AdminCall<Registry> for v1::ListSchemaVersionsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        let rights = call.session.rights().clone();
        let catalog = registry.current().await?;
        let page = SCANNERS.run(Effort::Long, move || versions(&rights, &catalog, &self)).await?;
        Ok(v1::ListSchemaVersionsResponse { versions: page.items, has_more: page.has_more })
    }
}

fn subjects(rights: &Rights, catalog: &Catalog, request: &v1::ListSubjectsRequest) -> Page<v1::SubjectSummary> {
    let part = NamePart::new(&request.name_contains);
    let subject_after = |bound| catalog.versions_after(bound).next().map(|version| &version.key.subject);
    let start = before(&request.name_prefix)
        .max(Subject::unchecked(&request.after_subject).version(VersionNumber::MAX));
    let summaries =
        successors(subject_after(start), |subject| subject_after(subject.version(VersionNumber::MAX)))
            .take_while(|subject| subject.as_str().starts_with(&request.name_prefix))
            .filter(|subject| part.is_in(subject.as_str()) && may_read(rights, subject))
            .filter_map(|subject| {
                catalog.latest(subject, Among::Live).or_else(|| catalog.latest(subject, Among::All))
            })
            .filter(|latest| among(request.deleted()).includes(latest))
            .map(|Version { key, schema, status }| v1::SubjectSummary {
                name: key.subject.to_string(),
                format: schema.definition.format.name().to_owned(),
                latest_version: key.number.0,
                latest_id: schema.id.0,
                is_deleted: *status == Status::SoftDeleted,
                compatibility: catalog.settings(Some(&key.subject)).compatibility().name().to_owned(),
            });
    Page::of(summaries, request.limit)
}

fn versions(
    rights: &Rights,
    catalog: &Catalog,
    request: &v1::ListSchemaVersionsRequest,
) -> Result<Page<v1::SchemaVersion>, BrokerError> {
    let among = among(request.deleted());
    let subject = convert::read_scope(&request.subject)?;
    if let Some(subject) = &subject {
        rights.require(to::ReadSchemas, subject.as_str())?;
        catalog.choose(subject, VersionChoice::Latest, Among::all_if(among != Among::Live))?;
    }
    let last_listed = Subject::unchecked(&request.after_subject).version(VersionNumber(request.after_version));
    let start = before(&request.subject).max(before(&request.subject_prefix)).max(last_listed);
    let candidates: Box<dyn Iterator<Item = &Version>> = match request.id.map(SchemaId) {
        Some(id) => {
            require_schema(rights, catalog, SchemaRef::Id(id))?;
            Box::new(catalog.uses(id).skip_while(move |version| version.key <= start))
        }
        None => Box::new(catalog.versions_after(start)),
    };
    let is_latest = |version: &Version| {
        catalog.latest(&version.key.subject, among).is_some_and(|latest| latest.key == version.key)
    };
    let listed = candidates
        .take_while(|version| subject.as_ref().is_none_or(|subject| *subject == version.key.subject))
        .take_while(|version| version.key.subject.as_str().starts_with(&request.subject_prefix))
        .filter(|version| among.includes(version) && (!request.latest_only || is_latest(version)))
        .filter(|version| may_read(rights, &version.key.subject))
        .map(|version| {
            let definition =
                request.include_definitions.then(|| convert::write_definition(&version.schema.definition));
            convert::write_version(version, definition)
        });
    Ok(Page::of(listed, request.limit))
}

impl<T: prost::Message> Page<T> {
    /// Takes at least one item. A limit of 0 means none.
    fn of(all: impl Iterator<Item = T>, limit: u32) -> Self {
        let mut items = Vec::new();
        let mut bytes = 0;
        for item in all {
            bytes += item.encoded_len();
            if !items.is_empty() && (items.len() == limit as usize || bytes > PAGE_BYTES_MAX) {
                return Self { items, has_more: true };
            }
            items.push(item);
        }
        Self { items, has_more: false }
    }
}

/// Returns an exclusive bound below all subjects with a prefix.
fn before(prefix: &str) -> VersionKey {
    Subject::unchecked(prefix).version(VersionNumber::NONE)
}

fn among(deleted: v1::DeletedSchemas) -> Among {
    match deleted {
        v1::DeletedSchemas::Unspecified => Among::Live,
        v1::DeletedSchemas::Included => Among::All,
        v1::DeletedSchemas::Only => Among::SoftDeleted,
    }
}
