//! `highwater cluster revoke-certificates`: revokes the certificates of a user, for example after a theft.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{escaped, print_json, print_text};
use highwater_client::Client;
use highwater_tls::Subject;
use serde_json::json;

use crate::commands::acl::MISPRINTED_SUBJECT;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater cluster prepare --admin                # creates a new certificate for yourself",
    "highwater cluster revoke-certificates admin      # revokes all others of the user admin",
))]
pub struct RevokeArgs {
    /// A user, a subject or a common name. Revokes all certificates issued to this user so far. If this command connects with one
    /// of them, only the older ones are revoked
    user: String,
}

pub async fn run(args: &RevokeArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let user = args.user.strip_prefix("User:").unwrap_or(&args.user);
    if Subject::is_misprinted(user) {
        return Err(CliError::Options { reason: MISPRINTED_SUBJECT });
    }
    let issued_before = client.admin().revoke_certificates(user).await?;
    match format {
        OutputFormat::Json => print_json(&json!({ "user": args.user, "issued_before_ms": issued_before.0 })),
        OutputFormat::Table => print_text(&format!(
            "revoked the certificates of {} that were issued before {}; newer ones remain valid\n",
            escaped(&args.user),
            issued_before.date()
        )),
    }
}
