//! `highwater console`: lets a user into the web console who has a certificate, but no password.

use highwater_cli::error::CliError;
use highwater_cli::output::{escaped, print_text};
use highwater_client::Client;

pub async fn run(client: &Client) -> Result<(), CliError> {
    print_text(&format!("{}\n", escaped(&client.admin().console_link().await?)))
}
