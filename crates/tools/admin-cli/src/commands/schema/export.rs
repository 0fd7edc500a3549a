//! `highwater schema export`: copies the cluster's schemas into another registry. Never changes the cluster.
//!
//! The other registry must have the mode `IMPORT`. Without it, it would choose ids of its own.

use std::collections::BTreeMap;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{ProgressBar, say};
use highwater_client::{Admin, v1};
use highwater_https::Method;
use highwater_schemas::{Format, Import, Meaning, SchemaId};
use serde_json::{Value, json};

use super::copy::{
    Config, Contents, LoginArgs, Outcome, Plan, REGISTRY, RemoteApi, RemoteVersion, Report, read_remote,
    scoped_path, version_name, versions_path,
};
use super::settings::{IMPORT, READONLY, READWRITE};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater schema export --to http://registry:8081 --dry-run",
    "highwater schema set --mode READONLY                     # only one registry may hand out ids",
    "highwater schema export --to http://registry:8081 --finish",
))]
pub struct ExportArgs {
    /// Address of a registry with Confluent's API and its mode IMPORT, such as http://registry:8081
    #[arg(long, value_name = "URL")]
    to: String,
    #[command(flatten)]
    login: LoginArgs,
    /// Afterwards, let the other registry accept new schemas
    #[arg(long)]
    finish: bool,
    /// Only report the conflicts, and how much would be copied
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(args: ExportArgs, admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    let (api, mut report) = (RemoteApi::new(&args.to, &args.login)?, Report::new(format));
    let source = Contents::of_cluster(admin).await?;
    let target = read_remote(&api, &Contents::default()).await?;
    let plan = plan_export(&source, &target, admin).await?;
    report.check(&plan)?;
    if args.dry_run {
        return report.print(&plan, Outcome::DryRun);
    }
    set_mode(&api, REGISTRY, IMPORT).await?;
    let warn =
        |_: &CliError| say("warning: the other registry stays in the mode IMPORT; `PUT /mode` ends that");
    write_versions(&api, &plan, &target).await.inspect_err(warn)?;
    for &(scope, config) in &plan.configs {
        write_config(&api, scope, config, &target).await.inspect_err(warn)?;
    }
    // A registry can accept a request, and ignore some of its fields.
    let (current, copy) = (Contents::of_cluster(admin).await?, read_remote(&api, &target).await?);
    let differences = plan_export(&current, &copy, admin).await?.differences();
    if !differences.is_empty() {
        return Err(CliError::RegistriesDiffer { differences });
    }
    if !args.finish {
        return report.print(&plan, Outcome::Copied);
    }
    set_mode(&api, REGISTRY, READWRITE).await?;
    for subject in current.read_only_subjects() {
        set_mode(&api, subject, READONLY).await?;
    }
    report.print(&plan, Outcome::Finished)
}

async fn plan_export<'a>(source: &'a Contents, target: &Contents, admin: &Admin) -> Result<Plan<'a>, CliError> {
    let mut plan = Plan::new(source, target);
    if target.mode(REGISTRY).is_none() {
        plan.conflicts
            .push("the target does not answer /mode, and keeps ids only in the mode IMPORT".to_owned());
    }
    let mut unchecked: BTreeMap<_, _> = target.all_versions().map(|version| (version.id, version)).collect();
    for ours in source.all_versions() {
        let (id, name) = (ours.id, version_name(ours));
        if let Some(theirs) = target.version(&ours.subject, ours.version).filter(|theirs| theirs.id != id) {
            plan.conflicts.push(format!("{name} has id {id} here, and id {} in the target", theirs.id));
        }
        if let Some(theirs) = unchecked.remove(&id)
            && !is_same_schema(ours, theirs, admin).await?
        {
            let other = version_name(theirs);
            plan.conflicts.push(format!("id {id} is {name} here, and another schema in the target: {other}"));
        }
    }
    Ok(plan)
}

/// Each registry prints a schema in its own way.
async fn is_same_schema(
    ours: &v1::SchemaVersion,
    theirs: &v1::SchemaVersion,
    admin: &Admin,
) -> Result<bool, CliError> {
    let id = ours.id;
    let (Some(ours), Some(theirs)) = (&ours.definition, &theirs.definition) else { return Ok(false) };
    if ours.format != theirs.format || ours.references != theirs.references {
        return Ok(false);
    }
    if ours.text == theirs.text {
        return Ok(true);
    }
    let request = v1::GetSchemaRequest { id, include_imports: true, ..Default::default() };
    let imports = admin.get_schema(&request).await?.imports;
    let imports: Vec<_> =
        imports.iter().map(|import| Import { name: &import.name, text: &import.text }).collect();
    let meaning =
        |sent: &v1::SchemaDefinition| Meaning::of(Format::from_name(&sent.format)?, &sent.text, &imports).ok();
    Ok(meaning(ours).zip(meaning(theirs)).is_some_and(|(ours, theirs)| ours.text == theirs.text))
}

async fn write_versions(api: &RemoteApi, plan: &Plan<'_>, target: &Contents) -> Result<(), CliError> {
    let progress = ProgressBar::new(Some(plan.versions.len() as u64));
    for (done, version) in (0..).zip(&plan.versions) {
        progress.show(done, "writing to the other registry");
        if target.version(&version.subject, version.version).is_none_or(|present| present.is_deleted) {
            register(api, version).await?;
        }
    }
    // A version can be deleted only after those that refer to it.
    for version in plan.versions.iter().rev().filter(|version| version.is_deleted) {
        api.delete(&format!("{}/{}", versions_path(&version.subject), version.version)).await?;
    }
    Ok(())
}

async fn register(api: &RemoteApi, version: &v1::SchemaVersion) -> Result<(), CliError> {
    let (path, mut body) = (versions_path(&version.subject), RemoteVersion::new(version));
    let answer: Value = match api.send(Method::POST, &path, &body).await {
        // A registry without GUIDs may refuse the field.
        Err(CliError::RegistryRefused { status: 400 | 422, .. }) => {
            body.guid = None;
            api.send(Method::POST, &path, &body).await?
        }
        answer => answer?,
    };
    if answer["id"] != version.id {
        let (name, given) = (version_name(version), &answer["id"]);
        return Err(CliError::SchemaRenumbered { name, id: SchemaId(version.id), given: given.to_string() });
    }
    Ok(())
}

async fn write_config(
    api: &RemoteApi,
    scope: &str,
    config: &Config,
    target: &Contents,
) -> Result<(), CliError> {
    let path = scoped_path("config", scope);
    // A PUT leaves the settings that it does not name.
    if target.configs.get(scope).is_some_and(|present| present.sets_more_than(config)) {
        api.delete(&path).await?;
    }
    if *config != Config::default() {
        api.send::<Value>(Method::PUT, &path, config).await?;
    }
    Ok(())
}

async fn set_mode(api: &RemoteApi, scope: &str, mode: &str) -> Result<(), CliError> {
    let path = format!("{}?force=true", scoped_path("mode", scope));
    api.send::<Value>(Method::PUT, &path, &json!({ "mode": mode })).await.map(drop)
}
