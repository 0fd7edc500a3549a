//! The routes below `/schemas`, and the contexts in which ids are valid.

use highwater_gateway::compute::Effort;
use highwater_proto::v1;
use highwater_schemas::{Format, Import};
use prost::Message as _;
use serde_json::json;

use super::call::Call;
use super::names::{self, DEFAULT_CONTEXT};
use super::refusal::{Code, Refusal};
use super::shapes::{Schema, Version, short_answer};
use super::{Outcome, list, rules};
use crate::schema::PARSERS;

pub(super) async fn list(call: Call) -> Outcome {
    let request = v1::ListSchemaVersionsRequest {
        subject_prefix: names::subject_filter(call.query.text("subjectPrefix"))?,
        deleted: call.query.deleted().into(),
        latest_only: call.query.is_set("latestOnly"),
        include_definitions: true,
        ..Default::default()
    };
    let rule_type = call.query.text("ruleType").to_owned();
    let is_wanted = move |version: &v1::SchemaVersion| {
        rule_type.is_empty()
            || version.definition.as_ref().is_some_and(|it| rules::has_type(&it.rule_set, &rule_type))
    };
    list::answer(call, request, move |version| Some(version).filter(&is_wanted).map(Version::from)).await
}

pub(super) async fn list_formats(_: Call) -> Outcome {
    Ok(short_answer(Format::ALL.map(Format::name)))
}

pub(super) async fn list_contexts(call: Call) -> Outcome {
    let mut contexts = vec![DEFAULT_CONTEXT];
    contexts.retain(|context| context.starts_with(call.query.text("contextPrefix")));
    Ok(short_answer(call.query.window()?.take(contexts)))
}

pub(super) async fn get(call: Call) -> Outcome {
    #[derive(serde::Serialize)]
    #[serde(rename_all = "camelCase")]
    struct Found {
        #[serde(skip_serializing_if = "Option::is_none")]
        subject: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        version: Option<u32>,
        #[serde(flatten)]
        schema: Schema,
        #[serde(skip_serializing_if = "Option::is_none")]
        max_id: Option<u32>,
    }

    let found = look_up(&call).await?;
    let bytes = found.encoded_len();
    let v1::GetSchemaResponse { id, guid, definition, version, last_id: max_id, .. } = found;
    let subject = version.is_some().then_some(subject(&call)?);
    call.answer(bytes, Found { subject, version, schema: Schema::new(id, guid, definition), max_id }).await
}

pub(super) async fn get_text(call: Call) -> Outcome {
    call.answer_text(look_up(&call).await?.definition.unwrap_or_default().text).await
}

pub(super) async fn list_ids(call: Call) -> Outcome {
    let id = look_up(&call).await?.id;
    Ok(short_answer(json!([{ "context": DEFAULT_CONTEXT, "id": id }])))
}

pub(super) async fn list_subjects(call: Call) -> Outcome {
    let request = versions_with_id(&call)?;
    let mut previous = None;
    let once_each = move |v1::SchemaVersion { subject, .. }| {
        (previous.replace(subject.clone()).as_ref() != Some(&subject)).then_some(subject)
    };
    list::answer(call, request, once_each).await
}

pub(super) async fn list_versions(call: Call) -> Outcome {
    #[derive(serde::Serialize)]
    struct Usage {
        subject: String,
        version: u32,
    }

    let request = versions_with_id(&call)?;
    list::answer(call, request, |v1::SchemaVersion { subject, version, .. }| Some(Usage { subject, version }))
        .await
}

async fn look_up(call: &Call) -> Result<v1::GetSchemaResponse, Refusal> {
    let mut request = v1::GetSchemaRequest {
        serialized: call.query.wants_serialized(),
        subject: subject(call)?,
        include_last_id: call.query.is_set("fetchMaxId"),
        ..Default::default()
    };
    match call.variable("{guid}") {
        Some(guid) => request.guid = guid.to_owned(),
        None => request.id = id(call)?,
    }
    let mut found = call.caller.schemas().get_schema(request).await?.into_inner();
    resolve(call, found.id, &mut found.definition).await?;
    if call.is_from_javascript
        && call.query.wants_serialized()
        && let Some(definition) = found.definition.as_mut().filter(|it| it.format == Format::Protobuf.name())
        && let Some(descriptor) = descriptor_for_javascript(call, found.id).await?
    {
        definition.text = descriptor;
    }
    Ok(found)
}

/// JavaScript's deserializer skips the entries of maps in a descriptor. It counts like the readers of the text only if the
/// descriptor has the placeholders too. Returns `None` if the text has none.
async fn descriptor_for_javascript(call: &Call, id: u32) -> Result<Option<String>, Refusal> {
    let request = v1::GetSchemaRequest { id, include_imports: true, ..Default::default() };
    let v1::GetSchemaResponse { definition, imports, .. } =
        call.caller.schemas().get_schema(request).await?.into_inner();
    let Some(definition) = definition.filter(|it| highwater_schemas::may_have_placeholders(&it.text)) else {
        return Ok(None);
    };
    let serialize = move || {
        let imports: Vec<_> = imports.iter().map(|it| Import { name: &it.name, text: &it.text }).collect();
        let parse = |text: &str| highwater_schemas::Schema::parse(Format::Protobuf, text, &imports).ok();
        parse(&parse(&definition.text)?.with_visible_placeholders()?)?.serialized()
    };
    Ok(PARSERS.run(Effort::Long, serialize).await)
}

/// Writes the references into an Avro schema, if the request has `format=resolved`.
pub(super) async fn resolve(
    call: &Call,
    id: u32,
    definition: &mut Option<v1::SchemaDefinition>,
) -> Result<(), Refusal> {
    let needs_it =
        |it: &&mut v1::SchemaDefinition| it.format == Format::Avro.name() && !it.references.is_empty();
    let Some(definition) = definition.as_mut().filter(|it| call.query.wants_resolved() && needs_it(it)) else {
        return Ok(());
    };
    let request = v1::GetSchemaRequest { id, include_imports: true, ..Default::default() };
    let imports = call.caller.schemas().get_schema(request).await?.into_inner().imports;
    let text = std::mem::take(&mut definition.text);
    let resolved = PARSERS.run(Effort::Long, move || {
        let imports: Vec<_> = imports.iter().map(|it| Import { name: &it.name, text: &it.text }).collect();
        highwater_schemas::Schema::parse(Format::Avro, &text, &imports)?.resolved_text(&imports)
    });
    definition.text = resolved.await.map_err(|error| {
        Refusal::new(Code::InvalidSchema, format!("schema {id} cannot be resolved: {error}"))
    })?;
    Ok(())
}

fn subject(call: &Call) -> Result<String, Refusal> {
    Ok(names::subject_filter(call.query.text("subject"))?)
}

fn versions_with_id(call: &Call) -> Result<v1::ListSchemaVersionsRequest, Refusal> {
    let deleted = call.query.deleted().into();
    Ok(v1::ListSchemaVersionsRequest { id: Some(id(call)?), deleted, ..Default::default() })
}

fn id(call: &Call) -> Result<u32, Refusal> {
    // The parameter can name a context. In another one, the same id would mean another schema.
    subject(call)?;
    let text = call.variable("{id}").unwrap_or_default();
    text.parse().map_err(|_| Refusal::new(Code::UnknownSchema, format!("no schema has the id '{text}'")))
}
