//! `highwater rabbitmq`: brings a RabbitMQ installation over, and manages its objects.

mod files;
mod move_messages;
mod objects;

use clap::Subcommand;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_client::Client;

#[derive(Debug, Subcommand)]
pub enum RabbitmqCommand {
    /// Check a definitions file of RabbitMQ, and create what it contains. Deletes nothing
    Import(files::ImportArgs),
    /// Print a definitions file that RabbitMQ accepts. The file contains the hashes of passwords
    #[command(after_help = examples!("highwater rabbitmq export > definitions.json"))]
    Export(files::ExportArgs),
    /// Move the messages that wait in RabbitMQ into the queues of the same names, and copy its streams
    Move(move_messages::MoveArgs),
    /// List, create, change and delete virtual hosts
    #[command(subcommand)]
    Vhost(objects::HostCommand),
    /// List, create, change and delete the users of virtual hosts
    #[command(subcommand)]
    User(objects::UserCommand),
    /// List and change what users may do in virtual hosts
    #[command(subcommand)]
    Permission(objects::PermissionCommand),
    /// List and change policies: settings for the queues and exchanges that match a pattern
    #[command(subcommand)]
    Policy(objects::PolicyCommand),
}

pub async fn run(command: RabbitmqCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    match command {
        RabbitmqCommand::Import(args) => files::import(args, client, format).await,
        RabbitmqCommand::Export(args) => files::export(args, client).await,
        RabbitmqCommand::Move(args) => move_messages::run(args, client, format).await,
        RabbitmqCommand::Vhost(command) => command.run(client, format).await,
        RabbitmqCommand::User(command) => command.run(client, format).await,
        RabbitmqCommand::Permission(command) => command.run(client, format).await,
        RabbitmqCommand::Policy(command) => command.run(client, format).await,
    }
}
