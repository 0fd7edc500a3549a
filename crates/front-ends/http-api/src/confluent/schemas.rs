//! The routes below `/schemas`, and the contexts in which ids are valid.

use highwater_proto::v1;
use highwater_schemas::Format;
use prost::Message as _;
use serde_json::json;

use super::call::Call;
use super::names::{self, DEFAULT_CONTEXT};
use super::refusal::{Code, Refusal};
use super::shapes::{Schema, Version, short_answer};
use super::{Outcome, list};

pub(super) async fn list(call: Call) -> Outcome {
    let request = v1::ListSchemaVersionsRequest {
        subject_prefix: names::subject_filter(call.query.text("subjectPrefix"))?,
        deleted: call.query.deleted().into(),
        latest_only: call.query.is_set("latestOnly"),
        include_definitions: true,
        ..Default::default()
    };
    list::answer(call, request, |version| Some(Version::from(version))).await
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
    let found = look_up(&call).await?;
    call.answer(found.encoded_len(), Schema::new(found.id, found.guid, found.definition)).await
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
    let mut request = v1::GetSchemaRequest { serialized: call.query.wants_serialized(), ..Default::default() };
    match call.variable("{guid}") {
        Some(guid) => request.guid = guid.to_owned(),
        None => request.id = id(call)?,
    }
    Ok(call.caller.schemas().get_schema(request).await?.into_inner())
}

fn versions_with_id(call: &Call) -> Result<v1::ListSchemaVersionsRequest, Refusal> {
    let deleted = call.query.deleted().into();
    Ok(v1::ListSchemaVersionsRequest { id: Some(id(call)?), deleted, ..Default::default() })
}

fn id(call: &Call) -> Result<u32, Refusal> {
    // The parameter only chooses a context. In another one, the same id would mean another schema.
    names::subject_filter(call.query.text("subject"))?;
    let text = call.variable("{id}").unwrap_or_default();
    text.parse().map_err(|_| Refusal::new(Code::UnknownSchema, format!("no schema has the id '{text}'")))
}
