//! Reads all of another registry, with one request for each version and four for each subject.
//!
//! Only the paths below `/subjects` must exist. Some registries lack `/contexts` or `/mode`.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_cli::error::CliError;
use highwater_cli::output::ProgressBar;
use highwater_client::v1::SchemaVersion;
use highwater_https::Method;
use serde::de::DeserializeOwned;

use super::contents::scope_name;
use super::plan::in_order_of_references;
use super::remote_json::{RemoteConfig, RemoteMode};
use super::{CONCURRENT_CALLS_MAX, Contents, REGISTRY, RemoteApi, RemoteVersion, scoped_path, versions_path};
use crate::commands::schema::settings::LEVELS;

/// A list of this length may have been cut off at the registry's limit.
const FULL_PAGE_ITEMS_MIN: usize = 100;
/// Ends the reading of a server whose list never ends.
const LIST_ITEMS_MAX: usize = 10_000_000;
const DEFAULT_CONTEXT: &str = ".";

/// A version that is listed, and not yet read.
struct Listed<'a> {
    subject: &'a str,
    number: u32,
    is_deleted: bool,
}

/// Does not fetch the texts of the versions in `known` again. Cancel-safe.
pub(crate) async fn read_remote(api: &RemoteApi, known: &Contents) -> Result<Contents, CliError> {
    let contents = read_once(api, known).await?;
    let (_, unresolved) = in_order_of_references(&contents);
    // A version can refer to one that was registered after its subject was listed.
    if unresolved.iter().any(|version| !version.is_deleted) {
        read_once(api, &contents).await
    } else {
        Ok(contents)
    }
}

async fn read_once(api: &RemoteApi, known: &Contents) -> Result<Contents, CliError> {
    let mut contents = Contents::default();
    let subjects = read_subjects(api, &mut contents).await?;
    let lists = stream::iter(&subjects).map(|subject| list_versions(api, subject));
    let listed: Vec<_> = lists.buffered(CONCURRENT_CALLS_MAX).try_concat().await?;
    let progress = ProgressBar::new(Some(listed.len() as u64));
    let reads = stream::iter(&listed).map(|listed| read_version(api, listed, known));
    let mut reads = reads.buffered(CONCURRENT_CALLS_MAX);
    for (done, Listed { subject, number, is_deleted }) in (0..).zip(&listed) {
        progress.show(done, "reading the other registry");
        match reads.try_next().await?.flatten() {
            Some(version) => contents.add(version),
            None => {
                let problems = if *is_deleted { &mut contents.omissions } else { &mut contents.obstacles };
                problems
                    .push(format!("the source lists version {number} of {subject}, but does not return it"));
            }
        }
    }
    // A proxy that unescapes the slash in a name hides the subject's versions.
    let live = list::<String>(api, "/subjects?deleted=false").await?.unwrap_or_default();
    for subject in subjects.iter().filter(|subject| !contents.versions.contains_key(*subject)) {
        let problems = if live.contains(subject) { &mut contents.obstacles } else { &mut contents.omissions };
        problems.push(format!("the source lists {subject}, but returns none of its versions"));
    }
    read_settings(api, &mut contents).await?;
    Ok(contents)
}

/// Returns the subjects of the default context. Each further context counts its ids from 1 again.
async fn read_subjects(api: &RemoteApi, contents: &mut Contents) -> Result<Vec<String>, CliError> {
    let all = list::<String>(api, "/subjects?deleted=true").await?;
    let all = all.ok_or_else(|| api.not_a_registry(&Method::GET, "/subjects"))?;
    let mut contexts: BTreeSet<String> = get_optional(api, "/contexts").await?.unwrap_or_default();
    let (qualified, subjects): (Vec<_>, _) = all.into_iter().partition(|subject| subject.starts_with(":."));
    contexts.extend(qualified.iter().filter_map(|subject| subject.split(':').nth(1)).map(str::to_owned));
    for context in contexts.iter().filter(|context| *context != DEFAULT_CONTEXT) {
        contents
            .obstacles
            .push(format!("the source has the context {context}, and a cluster has only the default one"));
    }
    Ok(subjects)
}

async fn list_versions<'a>(api: &RemoteApi, subject: &'a str) -> Result<Vec<Listed<'a>>, CliError> {
    let path = versions_path(subject);
    // In this order, a version that is registered between the two requests does not look deleted.
    let all = list::<u32>(api, &format!("{path}?deleted=true")).await?.unwrap_or_default();
    let live = list::<u32>(api, &format!("{path}?deleted=false")).await?.unwrap_or_default();
    Ok(all
        .union(&live)
        .map(|&number| Listed { subject, number, is_deleted: !live.contains(&number) })
        .collect())
}

async fn read_version(
    api: &RemoteApi,
    listed: &Listed<'_>,
    known: &Contents,
) -> Result<Option<SchemaVersion>, CliError> {
    let Listed { subject, number, is_deleted } = *listed;
    // After a permanent deletion, the number can have another schema.
    if let Some(known) = known.version(subject, number).filter(|known| known.is_deleted == is_deleted) {
        return Ok(Some(known.clone()));
    }
    let found = api.get::<RemoteVersion>(&format!("{}/{number}?deleted=true", versions_path(subject))).await?;
    Ok(found.map(|found| SchemaVersion { is_deleted, ..found.into_version(subject) }))
}

async fn read_settings(api: &RemoteApi, contents: &mut Contents) -> Result<(), CliError> {
    let scopes: Vec<_> = contents.versions.keys().cloned().chain([REGISTRY.to_owned()]).collect();
    let read = async |scope: String| {
        let config = api.get::<RemoteConfig>(&scoped_path("config", &scope)).await?;
        let mode = get_optional::<RemoteMode>(api, &scoped_path("mode", &scope)).await?;
        Ok::<_, CliError>((scope, config, mode.and_then(|found| found.mode)))
    };
    let mut answers = stream::iter(scopes).map(&read).buffered(CONCURRENT_CALLS_MAX);
    while let Some((scope, config, mode)) = answers.try_next().await? {
        contents.modes.extend(mode.map(|mode| (scope.clone(), mode)));
        let ((config, others), name) = (config.unwrap_or_default().split(), scope_name(&scope));
        if !others.is_empty() {
            contents.omissions.push(format!("{name} has settings that Highwater lacks: {}", others.join(", ")));
        }
        match config.compatibility.as_deref() {
            Some(level) if !LEVELS.contains(&level) => {
                contents.obstacles.push(format!("{name} has the unknown compatibility level {level}"))
            }
            None if scope == REGISTRY => {
                contents.omissions.push("the source does not tell its compatibility level".to_owned())
            }
            _ => contents.set_config(scope, config),
        }
    }
    // Some registries answer for each subject with their own mode.
    if contents.versions.keys().all(|subject| contents.mode(subject) == contents.mode(REGISTRY)) {
        contents.modes.retain(|scope, _| scope == REGISTRY);
    }
    Ok(())
}

/// A registry with logins can answer 403 for each path that it does not know.
async fn get_optional<T: DeserializeOwned>(api: &RemoteApi, path: &str) -> Result<Option<T>, CliError> {
    match api.get(path).await {
        Err(CliError::RegistryRefused { status: 400 | 403 | 422, .. }) => Ok(None),
        answer => answer,
    }
}

/// Reads all pages of a list. A registry without paging ignores the offset, and repeats its answer.
async fn list<T: DeserializeOwned + Ord>(
    api: &RemoteApi,
    query: &str,
) -> Result<Option<BTreeSet<T>>, CliError> {
    let Some(mut items) = api.get::<BTreeSet<T>>(query).await? else { return Ok(None) };
    let mut offset = 0;
    while items.len() - offset >= FULL_PAGE_ITEMS_MIN {
        offset = items.len();
        if offset > LIST_ITEMS_MAX {
            return Err(api.not_a_registry(&Method::GET, query));
        }
        items.extend(api.get::<Vec<T>>(&format!("{query}&offset={offset}")).await?.into_iter().flatten());
    }
    Ok(Some(items))
}
