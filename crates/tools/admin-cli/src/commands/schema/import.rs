//! `highwater schema import`: copies another registry into the cluster. Never writes to the other registry.
//!
//! The cluster stays in the mode `IMPORT` until `--finish`, so that only one of the two hands out ids.

use std::ops::ControlFlow;
use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::interrupt::Interrupt;
use highwater_cli::output::say;
use highwater_client::{Admin, v1};
use highwater_types::time_text::parse_duration;
use prost::Message as _;
use tokio::time::sleep;

use super::copy::{Config, Contents, LoginArgs, Outcome, Plan, REGISTRY, RemoteApi, Report, read_remote};
use super::settings::{IMPORT, READONLY, READWRITE};

/// A request is full at this size. With one more schema, it stays below the node's limit of 2 MiB.
const BATCH_BYTES: usize = 256 << 10;
/// A node parses each schema of a request, and must answer within seconds.
const BATCH_VERSIONS_MAX: usize = 200;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater schema import --from http://registry:8081 --dry-run",
    "highwater schema import --from http://registry:8081 --follow     # while the clients move",
    "highwater schema import --from http://registry:8081 --finish",
))]
pub struct ImportArgs {
    /// Address of a registry with Confluent's API, such as http://registry:8081
    #[arg(long, value_name = "URL")]
    from: String,
    #[command(flatten)]
    login: LoginArgs,
    /// Keep copying changes, until Ctrl-C or until another command finishes the import
    #[arg(long, conflicts_with_all = ["finish", "dry_run"])]
    follow: bool,
    /// The pause between two rounds of --follow
    #[arg(long, requires = "follow", default_value = "5s", value_name = "DURATION", value_parser = parse_duration)]
    interval: Duration,
    /// Copy what is left, compare both registries, and let the cluster accept new schemas
    #[arg(long)]
    finish: bool,
    /// Only report the conflicts, and how much would be copied
    #[arg(long)]
    dry_run: bool,
}

struct Import<'a> {
    args: ImportArgs,
    admin: &'a Admin,
    report: Report,
}

pub(super) async fn run(args: ImportArgs, admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    let mut import = Import { args, admin, report: Report::new(format) };
    let target = Contents::of_cluster(admin).await?;
    let source = import.read_source(&Contents::default()).await?;
    let mut plan = import.plan(&source, &target).await?;
    import.report.check(&plan)?;
    if import.args.dry_run {
        return import.report.print(&plan, Outcome::DryRun);
    }
    import.set_mode(REGISTRY, IMPORT).await?;
    import.write(&mut plan).await?;
    if import.args.finish {
        import.finish(&source).await?;
        return import.report.print(&plan, Outcome::Finished);
    }
    let mut interrupt = Interrupt::start()?;
    import.report.print(&plan, Outcome::Copied)?;
    if !import.args.follow {
        return Ok(());
    }
    tokio::select! {
        ended = import.follow(source) => ended,
        () = interrupt.wait() => Ok(()),
    }
}

impl Import<'_> {
    /// Reads the login anew, because a token can expire during `--follow`.
    async fn read_source(&self, known: &Contents) -> Result<Contents, CliError> {
        read_remote(&RemoteApi::new(&self.args.from, &self.args.login)?, known).await
    }

    /// Lets the cluster look for conflicts too. Only it knows the ids of permanently deleted schemas.
    async fn plan<'a>(&self, source: &'a Contents, target: &Contents) -> Result<Plan<'a>, CliError> {
        let mut plan = Plan::new(source, target);
        let differing = source.all_versions().filter(|version| {
            let present = target.version(&version.subject, version.version);
            present.is_none_or(|present| present.id != version.id || present.definition != version.definition)
        });
        for versions in batches(differing) {
            let request = v1::ImportSchemasRequest { versions, validate_only: true };
            plan.conflicts.extend(self.admin.import_schemas(&request).await?.conflicts);
        }
        Ok(plan)
    }

    async fn write(&mut self, plan: &mut Plan<'_>) -> Result<(), CliError> {
        for versions in batches(plan.versions.iter().copied()) {
            let stored =
                self.admin.import_schemas(&v1::ImportSchemasRequest { versions, validate_only: false }).await?;
            if !stored.conflicts.is_empty() {
                return Err(CliError::RegistriesDiffer { differences: stored.conflicts });
            }
            self.report.warn(&stored.warnings);
            plan.warnings.extend(stored.warnings);
        }
        for &(scope, config) in &plan.configs {
            let Config { compatibility, normalize, compatibility_group } = config.clone();
            let set = Some(v1::SchemaSettings { compatibility, normalize, compatibility_group, mode: None });
            let request = v1::AlterSchemaSettingsRequest {
                subject: scope.to_owned(),
                set,
                reset_config: true,
                ..Default::default()
            };
            self.admin.alter_schema_settings(&request).await?;
        }
        Ok(())
    }

    /// The source's own mode is not copied, because people make it read-only for the move.
    async fn finish(&self, copied: &Contents) -> Result<(), CliError> {
        let source = self.read_source(copied).await?;
        let differences = self.plan(&source, &Contents::of_cluster(self.admin).await?).await?.differences();
        if !differences.is_empty() {
            return Err(CliError::RegistriesDiffer { differences });
        }
        // This comes first, because each subject that left the mode IMPORT on its own would skip ids again.
        self.set_mode(REGISTRY, READWRITE).await?;
        for subject in source.read_only_subjects() {
            self.set_mode(subject, READONLY).await?;
        }
        Ok(())
    }

    async fn follow(&mut self, mut source: Contents) -> Result<(), CliError> {
        loop {
            sleep(self.args.interval).await;
            match self.copy_changes(&mut source).await {
                Ok(ControlFlow::Continue(())) => {}
                Ok(ControlFlow::Break(())) => {
                    say("the import is finished: the cluster has left the mode IMPORT");
                    return Ok(());
                }
                Err(error) if error.is_retriable() => say(&format!("{error}; trying again")),
                Err(error) => return Err(error),
            }
        }
    }

    async fn copy_changes(&mut self, source: &mut Contents) -> Result<ControlFlow<()>, CliError> {
        let read = self.read_source(source).await;
        let target = Contents::of_cluster(self.admin).await?;
        // The source may be gone once the import is finished.
        if target.mode(REGISTRY) != Some(IMPORT) {
            return Ok(ControlFlow::Break(()));
        }
        *source = read?;
        let mut plan = self.plan(source, &target).await?;
        self.report.check(&plan)?;
        if !plan.differences().is_empty() {
            self.write(&mut plan).await?;
            self.report.print(&plan, Outcome::Copied)?;
        }
        Ok(ControlFlow::Continue(()))
    }

    async fn set_mode(&self, scope: &str, mode: &str) -> Result<(), CliError> {
        let set = Some(v1::SchemaSettings { mode: Some(mode.to_owned()), ..Default::default() });
        let request = v1::AlterSchemaSettingsRequest {
            subject: scope.to_owned(),
            set,
            force: true,
            ..Default::default()
        };
        self.admin.alter_schema_settings(&request).await?;
        Ok(())
    }
}

fn batches<'a>(
    mut versions: impl Iterator<Item = &'a v1::SchemaVersion>,
) -> impl Iterator<Item = Vec<v1::SchemaVersion>> {
    std::iter::from_fn(move || {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && batch.len() < BATCH_VERSIONS_MAX
            && let Some(version) = versions.next()
        {
            bytes += version.encoded_len();
            batch.push(version.clone());
        }
        (!batch.is_empty()).then_some(batch)
    })
}
