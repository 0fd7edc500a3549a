//! `highwater quota`: limits how many bytes per second clients produce and consume.

use clap::{ArgGroup, Args, Subcommand};
use highwater_access::{plain_user, prefixed_user};
use highwater_cli::args::{OutputFormat, parse_bytes};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Table, bytes, escaped, print_json, print_text};
use highwater_client::v1::Quota;
use highwater_client::v1::quota::Entity;
use highwater_client::{Admin, Client, ClientError};
use highwater_types::limits::ACCESS_NAME_BYTES_MAX;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Limit how many bytes per second a user's clients can produce to and consume from each node
    #[command(after_help = examples!(
        "highwater quota set billing --produce 10MiB --consume 50MiB",
        "highwater quota set '*' --produce 1MiB          # each user without a quota",
        "highwater quota set billing --consume 0         # removes this limit",
    ))]
    Set(SetArgs),
    /// List all quotas
    List,
    /// Remove a quota
    #[command(after_help = examples!(
        "highwater quota remove billing",
        "highwater quota remove nightly --client-id",
    ))]
    Remove(EntityArgs),
}

#[derive(Debug, Args)]
pub struct EntityArgs {
    /// Name of the user, or * for each user who has no quota of their own
    #[arg(value_name = "USER")]
    name: String,
    /// Treat the name as the client id of Kafka clients, not as the name of a user
    #[arg(long)]
    client_id: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("limit").required(true).multiple(true)))]
pub struct SetArgs {
    #[command(flatten)]
    entity: EntityArgs,
    /// Maximum bytes per second that the clients can produce, such as 10MiB; 0 for no limit
    #[arg(long, group = "limit", value_name = "SIZE", value_parser = parse_limit)]
    produce: Option<u64>,
    /// Maximum bytes per second that the clients can consume, such as 50MiB; 0 for no limit
    #[arg(long, group = "limit", value_name = "SIZE", value_parser = parse_limit)]
    consume: Option<u64>,
}

fn parse_limit(text: &str) -> Result<u64, String> {
    parse_bytes(text).ok_or_else(|| "expected a size such as 10MiB".to_owned())
}

pub async fn run(command: QuotaCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let admin = client.admin();
    let (entity, produce, consume) = match command {
        QuotaCommand::List => return list(&admin.list_quotas().await?, format),
        QuotaCommand::Set(SetArgs { entity, produce, consume }) => (entity, produce, consume),
        QuotaCommand::Remove(entity) => (entity, Some(0), Some(0)),
    };
    let entity = match entity.client_id {
        true => Entity::ClientId(entity.name),
        false => Entity::User(plain_user(&entity.name).to_owned()),
    };
    set_quota(&admin, quota_of(entity.clone(), produce, consume)).await?;
    let now = admin.list_quotas().await?.into_iter().find(|quota| quota.entity.as_ref() == Some(&entity));
    let now = now.unwrap_or_else(|| quota_of(entity, None, None));
    match format {
        OutputFormat::Json => print_json(&view(&now)),
        OutputFormat::Table => {
            let [whom, produce, consume] = cells(&now);
            print_text(&format!("{whom}: produce {produce}, consume {consume}\n"))
        }
    }
}

/// Also changes the user's quota under the spelling `User:NAME`, which applies wherever the plain one has no limit.
pub(crate) async fn set_quota(admin: &Admin, quota: Quota) -> Result<(), ClientError> {
    admin.set_quota(quota.clone()).await?;
    let Some(Entity::User(name)) = &quota.entity else { return Ok(()) };
    let prefixed = prefixed_user(name);
    if prefixed.len() > ACCESS_NAME_BYTES_MAX {
        return Ok(());
    }
    let removed = |changed: Option<u64>| changed.map(|_| 0);
    let (produce, consume) = (removed(quota.produce_bytes_per_second), removed(quota.consume_bytes_per_second));
    admin.set_quota(quota_of(Entity::User(prefixed), produce, consume)).await
}

pub(crate) fn quota_of(entity: Entity, produce: Option<u64>, consume: Option<u64>) -> Quota {
    Quota { entity: Some(entity), produce_bytes_per_second: produce, consume_bytes_per_second: consume }
}

fn list(quotas: &[Quota], format: OutputFormat) -> Result<(), CliError> {
    if format == OutputFormat::Json {
        return print_json(&quotas.iter().map(view).collect::<Vec<_>>());
    }
    let mut table = Table::new(&["QUOTA OF", "PRODUCE", "CONSUME"]);
    for quota in quotas {
        table.row(cells(quota).to_vec());
    }
    print_text(&table.render())
}

fn cells(quota: &Quota) -> [String; 3] {
    let whom = match &quota.entity {
        Some(Entity::User(name)) => format!("user {}", escaped(name)),
        Some(Entity::ClientId(name)) => format!("client id {}", escaped(name)),
        None => String::new(),
    };
    let limit =
        |limit: Option<u64>| limit.map_or("unlimited".to_owned(), |limit| format!("{}/s", bytes(limit)));
    [whom, limit(quota.produce_bytes_per_second), limit(quota.consume_bytes_per_second)]
}

fn view(quota: &Quota) -> serde_json::Value {
    let (user, client_id) = match &quota.entity {
        Some(Entity::User(name)) => (Some(name), None),
        Some(Entity::ClientId(name)) => (None, Some(name)),
        None => (None, None),
    };
    json!({
        "user": user,
        "client_id": client_id,
        "produce_bytes_per_second": quota.produce_bytes_per_second,
        "consume_bytes_per_second": quota.consume_bytes_per_second,
    })
}
