//! `highwater cluster revoke-certificates`: revokes the certificates of a user, for example after a theft.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{escaped, print_json, print_text};
use highwater_client::Client;
use serde_json::json;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater cluster prepare --admin                # creates a new certificate for yourself",
    "highwater cluster revoke-certificates admin      # revokes all others of the user admin",
))]
pub(crate) struct RevokeArgs {
    /// Name of the user. Revokes all certificates issued to this user so far. If this command connects with one
    /// of them, only the older ones are revoked
    user: String,
}

pub(super) async fn run(args: &RevokeArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let issued_before = client.admin().revoke_certificates(&args.user).await?;
    match format {
        OutputFormat::Json => print_json(&json!({ "user": args.user, "issued_before_ms": issued_before.0 })),
        OutputFormat::Table => print_text(&format!(
            "revoked the certificates of {} that were issued before {}; newer ones remain valid\n",
            escaped(&args.user),
            issued_before.date()
        )),
    }
}
