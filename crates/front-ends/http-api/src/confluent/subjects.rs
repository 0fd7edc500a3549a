//! The routes below `/subjects` and `/compatibility`.

use highwater_proto::v1;
use highwater_schemas::{Format, may_have_placeholders};
use prost::Message as _;
use serde_json::json;

use super::call::Call;
use super::refusal::{Code, Refusal};
use super::shapes::{LATEST, SchemaRequest, Version, short_answer, version_number};
use super::{Outcome, list, names, rules, schemas};
use crate::failure::Failure;

pub(super) async fn list(call: Call) -> Outcome {
    let request = v1::ListSubjectsRequest {
        name_prefix: names::subject_filter(call.query.text("subjectPrefix"))?,
        deleted: call.query.deleted().into(),
        ..Default::default()
    };
    list::answer(call, request, |subject| Some(subject.name)).await
}

pub(super) async fn list_versions(call: Call) -> Outcome {
    let negates = call.query.is_set("deletedAsNegative");
    let deleted = if negates { v1::DeletedSchemas::Included } else { call.query.deleted() }.into();
    let request = v1::ListSchemaVersionsRequest { subject: call.subject()?, deleted, ..Default::default() };
    let sign = move |is_deleted| if is_deleted && negates { -1 } else { 1 };
    list::answer(call, request, move |version| Some(sign(version.is_deleted) * i64::from(version.version)))
        .await
}

pub(super) async fn register(mut call: Call) -> Outcome {
    let subject = call.subject()?;
    let mut body: SchemaRequest = call.take_body().await?;
    // Clients send -1 for "no id".
    let id = body.id.and_then(|id| id.try_into().ok());
    let guid = body.guid.take().unwrap_or_default();
    let version = version_number(body.version)?;
    let definition = Some(with_text(&call, body.into_definition()?).await?);
    if let Some(id) = id {
        return import(&call, v1::SchemaVersion { subject, version, id, guid, is_deleted: false, definition })
            .await;
    }
    let (normalize, skips_map_entries) = (call.query.is_set("normalize"), call.is_from_javascript);
    if let Some(mistake) = definition.as_ref().and_then(|it| rules::mistake_in(&it.rule_set)) {
        // Releases have accepted such rules, and producers register their schemas whenever they start.
        let request =
            v1::FindSchemaRequest { subject, definition, normalize, skips_map_entries, ..Default::default() };
        return match call.caller.schemas().find_schema(request).await.map_err(Refusal::from) {
            Ok(found) => answer_version(&call, found.into_inner().version).await,
            Err(Refusal { code: Some(Code::UnknownSubject | Code::UnknownSchema), .. }) => {
                Err(Refusal::new(Code::InvalidRuleSet, mistake))
            }
            Err(refusal) => Err(refusal),
        };
    }
    let request = v1::RegisterSchemaRequest {
        subject,
        definition,
        normalize,
        expected_version: version,
        skips_map_entries,
    };
    answer_version(&call, call.caller.schemas().register_schema(request).await?.into_inner().version).await
}

pub(super) async fn find(mut call: Call) -> Outcome {
    let request = v1::FindSchemaRequest {
        subject: call.subject()?,
        definition: Some(call.take_body::<SchemaRequest>().await?.into_definition()?),
        normalize: call.query.is_set("normalize"),
        include_deleted: call.query.is_set("deleted"),
        serialized: call.query.wants_serialized(),
        skips_map_entries: call.is_from_javascript,
    };
    answer_version(&call, call.caller.schemas().find_schema(request).await?.into_inner().version).await
}

pub(super) async fn get(call: Call) -> Outcome {
    let request = named_version(&call)?;
    let version = if request.version == LATEST {
        latest(&call, request).await?
    } else {
        look_up(&call, request).await?.version
    };
    answer_version(&call, version).await
}

pub(super) async fn get_text(call: Call) -> Outcome {
    let version = formatted(&call, look_up(&call, named_version(&call)?).await?.version).await?;
    call.answer_text(version.definition.unwrap_or_default().text).await
}

pub(super) async fn get_by_metadata(call: Call) -> Outcome {
    let [keys, values]: [Vec<_>; 2] =
        ["key", "value"].map(|name| call.query.all(name).map(str::to_owned).collect());
    if keys.len() != values.len() {
        return Err(Failure::invalid("the query needs one 'value' for each 'key'").into());
    }
    let properties = keys.into_iter().zip(values).collect();
    let request = v1::GetSchemaVersionRequest { properties, ..named_version(&call)? };
    answer_version(&call, latest(&call, request).await?).await
}

/// A producer writes with the id in this answer. JavaScript's gets the id that its own lookup of that schema would.
async fn latest(
    call: &Call,
    request: v1::GetSchemaVersionRequest,
) -> Result<Option<v1::SchemaVersion>, Refusal> {
    let v1::GetSchemaVersionRequest { include_deleted, serialized, .. } = request;
    if call.is_from_javascript {
        let as_text =
            look_up(call, v1::GetSchemaVersionRequest { serialized: false, ..request.clone() }).await?.version;
        let v1::SchemaVersion { subject, definition, .. } = as_text.unwrap_or_default();
        if definition
            .as_ref()
            .is_some_and(|it| it.format == Format::Protobuf.name() && may_have_placeholders(&it.text))
        {
            let request = v1::FindSchemaRequest {
                subject,
                definition,
                include_deleted,
                serialized,
                skips_map_entries: true,
                normalize: false,
            };
            return Ok(call.caller.schemas().find_schema(request).await?.into_inner().version);
        }
    }
    Ok(look_up(call, request).await?.version)
}

pub(super) async fn list_referrers(call: Call) -> Outcome {
    let request = v1::GetSchemaVersionRequest {
        include_referrers: true,
        include_deleted_referrers: call.query.is_set("deleted"),
        ..named_version(&call)?
    };
    let ids = call.query.window()?.take(look_up(&call, request).await?.referenced_by_ids);
    call.answer(size_of_val(ids.as_slice()), ids).await
}

pub(super) async fn delete(call: Call) -> Outcome {
    let version = call.version()?;
    let permanent = call.query.is_set("permanent");
    let request = v1::DeleteSchemaVersionsRequest { subject: call.subject()?, version, permanent };
    let deleted = call.caller.schemas().delete_schema_versions(request).await;
    match (deleted.map(|deleted| deleted.into_inner().versions), version) {
        (Ok(numbers), None) => call.answer(size_of_val(numbers.as_slice()), numbers).await,
        (Ok(numbers), Some(_)) => Ok(short_answer(numbers.first().ok_or_else(Failure::incomplete_response)?)),
        (Err(status), None) => Err(status.into()),
        (Err(status), Some(_)) => Err(Refusal::from(status)
            .replace(Code::SubjectAlreadyDeleted, Code::VersionAlreadyDeleted)
            .replace(Code::SubjectNotDeleted, Code::VersionNotDeleted)),
    }
}

pub(super) async fn check(mut call: Call) -> Outcome {
    let version = call.version()?;
    let definition = Some(call.take_body::<SchemaRequest>().await?.into_definition()?);
    let request = v1::CheckSchemaCompatibilityRequest { subject: call.subject()?, definition, version };
    let checked = call.caller.schemas().check_schema_compatibility(request).await?.into_inner();
    let bytes = checked.encoded_len();
    let mut answer = json!({ "is_compatible": checked.incompatibilities.is_empty() });
    if call.query.is_set("verbose") {
        answer["messages"] = checked.incompatibilities.into();
    }
    call.answer(bytes, answer).await
}

/// A registration with only metadata or rules adds them to the latest version's schema.
async fn with_text(call: &Call, given: v1::SchemaDefinition) -> Result<v1::SchemaDefinition, Refusal> {
    if !given.text.is_empty() {
        return Ok(given);
    }
    let v1::SchemaDefinition { metadata, rule_set, .. } = given;
    if metadata.is_empty() && rule_set.is_empty() {
        let message = r#"the body has no schema: send {"schema": "..."}, with the schema's text as a string"#;
        return Err(Refusal::new(Code::InvalidSchema, message));
    }
    Ok(v1::SchemaDefinition { metadata, rule_set, ..definition(call).await? })
}

async fn import(call: &Call, version: v1::SchemaVersion) -> Outcome {
    let id = version.id;
    let request = v1::ImportSchemasRequest { versions: vec![version], validate_only: false };
    let conflicts = call.caller.schemas().import_schemas(request).await?.into_inner().conflicts;
    if !conflicts.is_empty() {
        return Err(Refusal::new(Code::NotPermitted, conflicts.join("; ")));
    }
    Ok(short_answer(json!({ "id": id })))
}

/// Asks for the version in the path, or else for the latest.
fn named_version(call: &Call) -> Result<v1::GetSchemaVersionRequest, Refusal> {
    Ok(v1::GetSchemaVersionRequest {
        subject: call.subject()?,
        version: call.version()?.unwrap_or(LATEST),
        include_deleted: call.query.is_set("deleted"),
        serialized: call.query.wants_serialized(),
        ..Default::default()
    })
}

async fn look_up(
    call: &Call,
    request: v1::GetSchemaVersionRequest,
) -> Result<v1::GetSchemaVersionResponse, Refusal> {
    Ok(call.caller.schemas().get_schema_version(request).await?.into_inner())
}

async fn definition(call: &Call) -> Result<v1::SchemaDefinition, Refusal> {
    let version = look_up(call, named_version(call)?).await?.version;
    Ok(version.and_then(|version| version.definition).ok_or_else(Failure::incomplete_response)?)
}

async fn answer_version(call: &Call, version: Option<v1::SchemaVersion>) -> Outcome {
    let version = formatted(call, version).await?;
    call.answer(version.encoded_len(), Version::from(version)).await
}

async fn formatted(call: &Call, version: Option<v1::SchemaVersion>) -> Result<v1::SchemaVersion, Refusal> {
    let mut version = version.ok_or_else(Failure::incomplete_response)?;
    schemas::resolve(call, version.id, &mut version.definition).await?;
    Ok(version)
}
