//! The routes below `/config` and `/mode`, which are two views of the same settings.

use highwater_proto::v1;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::Outcome;
use super::call::Call;
use super::refusal::{Code, Refusal};
use super::shapes::{Unsupported, refuse_unsupported, short_answer};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an object with a field such as 'compatibility'")]
struct ConfigRequest {
    compatibility: Option<String>,
    /// The name in responses, for a client that sends back what it has read.
    compatibility_level: Option<String>,
    normalize: Option<bool>,
    compatibility_group: Option<String>,
    alias: Unsupported,
    alias_for_deks: Unsupported,
    compatibility_policy: Unsupported,
    default_metadata: Unsupported,
    override_metadata: Unsupported,
    default_rule_set: Unsupported,
    override_rule_set: Unsupported,
    validate_fields: Unsupported,
    validate_rules: Unsupported,
    validate_new_schemas: Option<bool>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with the field 'mode'")]
struct ModeRequest {
    /// `null` removes it. A missing field is an error.
    #[serde(deserialize_with = "Option::deserialize")]
    mode: Option<String>,
}

pub(super) async fn get_config(call: Call) -> Outcome {
    let (shown, effective) = read(&call).await?;
    if shown.compatibility.is_none() && shown.normalize.is_none() && shown.compatibility_group.is_none() {
        return Err(nothing_of_its_own(Code::NoOwnConfig, &call.subject()?, "compatibility level"));
    }
    // Clients expect a level in each response.
    let shown = v1::SchemaSettings { compatibility: effective.compatibility, ..shown };
    Ok(short_answer(config("compatibilityLevel", shown)))
}

pub(super) async fn set_config(mut call: Call) -> Outcome {
    let body: ConfigRequest = call.take_body().await?;
    let is_off = |option: &Unsupported| option.as_ref().is_some_and(|json| json.get() == "false");
    let switched_off = [
        ("validateFields", is_off(&body.validate_fields)),
        ("validateRules", is_off(&body.validate_rules)),
        ("validateNewSchemas", body.validate_new_schemas == Some(false)),
    ];
    refuse_unsupported(&[
        ("alias", body.alias),
        ("aliasForDeks", body.alias_for_deks),
        ("compatibilityPolicy", body.compatibility_policy.filter(|policy| policy.get() != r#""STRICT""#)),
        ("defaultMetadata", body.default_metadata),
        ("overrideMetadata", body.override_metadata),
        ("defaultRuleSet", body.default_rule_set),
        ("overrideRuleSet", body.override_rule_set),
        ("validateFields", body.validate_fields),
        ("validateRules", body.validate_rules),
    ])?;
    let set = v1::SchemaSettings {
        compatibility: body.compatibility.or(body.compatibility_level).map(|level| level.to_ascii_uppercase()),
        normalize: body.normalize,
        compatibility_group: body.compatibility_group,
        mode: None,
    };
    alter(&call, v1::AlterSchemaSettingsRequest { set: Some(set.clone()), ..Default::default() }).await?;
    // Clients compare the answer with their request.
    let mut answer = config("compatibility", set);
    answer.extend(
        switched_off.into_iter().filter(|(_, is_off)| *is_off).map(|(name, _)| (name.into(), false.into())),
    );
    Ok(short_answer(answer))
}

pub(super) async fn reset_config(call: Call) -> Outcome {
    let previous =
        alter(&call, v1::AlterSchemaSettingsRequest { reset_config: true, ..Default::default() }).await?;
    Ok(short_answer(config("compatibilityLevel", without_defaults(previous))))
}

pub(super) async fn get_mode(call: Call) -> Outcome {
    match read(&call).await?.0.mode {
        Some(mode) => Ok(short_answer(json!({ "mode": mode }))),
        None => Err(nothing_of_its_own(Code::NoOwnMode, &call.subject()?, "mode")),
    }
}

pub(super) async fn set_mode(mut call: Call) -> Outcome {
    let mode = call.take_body::<ModeRequest>().await?.mode.map(|mode| mode.to_ascii_uppercase());
    let request = v1::AlterSchemaSettingsRequest {
        set: Some(v1::SchemaSettings { mode: mode.clone(), ..Default::default() }),
        reset_mode: mode.is_none(),
        force: call.query.is_set("force"),
        ..Default::default()
    };
    alter(&call, request).await.map_err(|refusal| refusal.replace(Code::InvalidConfig, Code::InvalidMode))?;
    Ok(short_answer(json!({ "mode": mode })))
}

pub(super) async fn reset_mode(call: Call) -> Outcome {
    let previous =
        alter(&call, v1::AlterSchemaSettingsRequest { reset_mode: true, ..Default::default() }).await?;
    Ok(short_answer(json!({ "mode": previous.mode })))
}

/// Returns the settings that the client has asked for, and those that apply.
async fn read(call: &Call) -> Result<(v1::SchemaSettings, v1::SchemaSettings), Refusal> {
    let subject = call.subject_or_registry()?;
    let inherits = subject.is_empty() || call.query.is_set("defaultToGlobal");
    let request = v1::GetSchemaSettingsRequest { subject };
    let settings = call.caller.schemas().get_schema_settings(request).await?.into_inner();
    let effective = without_defaults(settings.effective.unwrap_or_default());
    Ok((if inherits { effective.clone() } else { settings.own.unwrap_or_default() }, effective))
}

/// Returns the settings that applied before.
async fn alter(call: &Call, change: v1::AlterSchemaSettingsRequest) -> Result<v1::SchemaSettings, Refusal> {
    let request = v1::AlterSchemaSettingsRequest { subject: call.subject_or_registry()?, ..change };
    let altered = call.caller.schemas().alter_schema_settings(request).await?.into_inner();
    Ok(altered.previous_effective.unwrap_or_default())
}

/// Old clients know no other field than the level.
fn without_defaults(settings: v1::SchemaSettings) -> v1::SchemaSettings {
    v1::SchemaSettings { normalize: settings.normalize.filter(|is_on| *is_on), ..settings }
}

fn config(level_field: &str, settings: v1::SchemaSettings) -> Map<String, Value> {
    let fields = [
        (level_field, settings.compatibility.map(Value::from)),
        ("normalize", settings.normalize.map(Value::from)),
        ("compatibilityGroup", settings.compatibility_group.map(Value::from)),
    ];
    fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

fn nothing_of_its_own(code: Code, subject: &str, setting: &str) -> Refusal {
    let message = format!(
        "the subject '{subject}' has no {setting} of its own: add ?defaultToGlobal=true for the one that applies"
    );
    Refusal::new(code, message)
}
