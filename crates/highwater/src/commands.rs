//! Dispatches commands to their modules.

pub(crate) mod cluster;
pub(crate) mod completions;
pub(crate) mod dev;
pub(crate) mod health;
pub(crate) mod inspect;
pub(crate) mod recover;
mod run_node;
pub(crate) mod serve;
pub(crate) mod tour;

use highwater_admin_cli::commands::{
    acl, apply, backup, console, debug, group, kafka, node, partition, queue, quota, rabbitmq, reassign,
    schema, topic, transaction, user,
};
use highwater_cli::args::{Contexts, GlobalArgs, OutputFormat};
use highwater_cli::commands::{bench, consume, context, produce};
use highwater_cli::error::CliError;
use highwater_cli::logging;
use highwater_cli::output::say;
use highwater_cli::runtime::{block_on, block_on_node};
use highwater_client::Client;

use self::cluster::ClusterCommand;
use crate::cli::{Cli, Command};

/// Keeps users from judging or deploying what a plain `cargo run` builds.
const SLOW_BUILD_WARNING: Option<&str> = if cfg!(debug_assertions) {
    Some("this build is not optimized, and many times slower: for real loads, use `cargo run --release`")
} else {
    None
};

pub(crate) fn run(cli: Cli) -> Result<(), CliError> {
    let Cli { mut global, command } = cli;
    if global.output == OutputFormat::Json {
        check_json_support(&command)?;
    }
    if command.uses_context() {
        global.apply_context()?;
    }
    if let Some(level) = command.log_level() {
        logging::start(level);
    }
    if let Some(warning) = SLOW_BUILD_WARNING.filter(|_| shows_speed(&command)) {
        say(&format!("warning: {warning}"));
    }
    match command {
        Command::Serve(args) => serve(&args, global.output),
        Command::Health(args) => health::run(&args, &global),
        Command::Context(command) => context::run(command, &global),
        Command::Debug(command) => {
            block_on(async { debug::run(command, &connect(&global)?, global.output).await })
        }
        Command::Inspect(args) => inspect::run(&args, global.output),
        Command::Recover(args) => block_on(async { recover::run(&args, global.output).await }),
        Command::Dev(args) => match args.fault() {
            Some(fault) => fault.run(),
            None => {
                warn_of_default_context();
                block_on_node(dev::run(args))
            }
        },
        Command::Tour => block_on(tour::run()),
        Command::Console => block_on(async { console::run(&connect(&global)?).await }),
        Command::Topic(command) => {
            block_on(async { topic::run(command, &connect(&global)?, global.output).await })
        }
        Command::Cluster(ClusterCommand::Prepare(args)) => cluster::prepare::run(&args, global.output),
        Command::Cluster(command) => block_on(async {
            cluster::run(command, &connect(&global)?, &global.client_config()?, global.output).await
        }),
        Command::Node(command) => block_on(async {
            node::run(command, &connect(&global)?, &global.client_config()?, global.output).await
        }),
        Command::Partition(command) => {
            block_on(async { partition::run(command, &connect(&global)?, global.output).await })
        }
        Command::Reassign(command) => {
            block_on(async { reassign::run(command, &connect(&global)?, global.output).await })
        }
        Command::Backup(command) => {
            block_on(async { backup::run(command, &connect(&global)?, global.output).await })
        }
        Command::Transaction(command) => {
            block_on(async { transaction::run(command, &connect(&global)?, global.output).await })
        }
        Command::Group(command) => {
            block_on(async { group::run(command, &connect(&global)?, global.output).await })
        }
        Command::Queue(command) => {
            block_on(async { queue::run(command, &connect(&global)?, global.output).await })
        }
        Command::Rabbitmq(command) => {
            block_on(async { rabbitmq::run(command, &connect(&global)?, global.output).await })
        }
        Command::Kafka(command) => {
            block_on(async { kafka::run(command, &connect(&global)?, global.output).await })
        }
        Command::Schema(command) => {
            block_on(async { schema::run(command, &connect(&global)?, global.output).await })
        }
        Command::User(command) => block_on(async {
            let (config, profile) = (global.client_config()?, global.read_profile()?);
            user::run(command, &connect(&global)?, &config, profile, global.output).await
        }),
        Command::Acl(command) => block_on(async { acl::run(command, &connect(&global)?, global.output).await }),
        Command::Quota(command) => {
            block_on(async { quota::run(command, &connect(&global)?, global.output).await })
        }
        Command::Apply(args) => {
            block_on(async { apply::apply(&args, &connect(&global)?, global.output).await })
        }
        Command::Diff(args) => block_on(async { apply::diff(&args, &connect(&global)?, global.output).await }),
        Command::Export => block_on(async { apply::export(&connect(&global)?).await }),
        Command::Produce(args) => {
            block_on(async { produce::run(args, &connect(&global)?, global.output).await })
        }
        Command::Consume(args) => {
            block_on(async { consume::run(args, &connect(&global)?, global.output).await })
        }
        Command::Bench(command) => block_on(bench::run(command, &global)),
        Command::Completions(args) => completions::run(&args),
    }
}

/// The commands that `dev` suggests name no server, and would reach that other cluster.
fn warn_of_default_context() {
    if let Ok(Contexts { default: Some(name), .. }) = Contexts::read() {
        say(&format!(
            "warning: commands without --server use the context {name}; `highwater context use --none` ends that"
        ));
    }
}

/// Returns whether a command runs nodes or measures them. `serve` warns by itself, because its log can be JSON.
fn shows_speed(command: &Command) -> bool {
    match command {
        Command::Dev(args) => args.fault().is_none(),
        Command::Tour | Command::Bench(_) => true,
        _ => false,
    }
}

/// Rejects `--output json` for commands without JSON output, so that no script tries to parse a table.
fn check_json_support(command: &Command) -> Result<(), CliError> {
    let (command, instead) = match command {
        Command::Topic(_)
        | Command::Cluster(_)
        | Command::Node(_)
        | Command::Partition(_)
        | Command::Reassign(_)
        | Command::Group(_)
        | Command::Transaction(_)
        | Command::Backup(_)
        | Command::Queue(_)
        | Command::Rabbitmq(_)
        | Command::Kafka(_)
        | Command::Schema(_)
        | Command::User(_)
        | Command::Acl(_)
        | Command::Quota(_)
        | Command::Apply(_)
        | Command::Diff(_)
        | Command::Bench(_)
        | Command::Context(_)
        | Command::Debug(_)
        | Command::Inspect(_)
        | Command::Recover(_) => return Ok(()),
        Command::Serve(args) if args.check => return Ok(()),
        Command::Serve(_) => {
            ("serve", Some("`serve --check` supports it; for a log in JSON use `--log-format json`"))
        }
        Command::Dev(_) => ("dev", None),
        Command::Tour => ("tour", None),
        Command::Export => ("export", None),
        Command::Console => ("console", None),
        Command::Health(_) => ("health", None),
        Command::Completions(_) => ("completions", None),
        Command::Produce(args) if args.print_acks => return Ok(()),
        Command::Produce(_) => {
            ("produce", Some("it needs `--print-acks`; to read records as JSON use `--format json`"))
        }
        Command::Consume(args) if args.reads_key_to_end() => return Ok(()),
        Command::Consume(_) => (
            "consume",
            Some("use `--format json` to print records as JSON, or --key with --until-end or --latest"),
        ),
    };
    Err(CliError::NoJson { command, instead })
}

/// Runs `highwater serve`: prints the settings if requested, otherwise starts a node.
fn serve(args: &serve::ServeArgs, format: OutputFormat) -> Result<(), CliError> {
    if let Some(answered) = args.answer_query(format) {
        return answered;
    }
    let effective = args.resolve()?;
    block_on_node(async {
        // Start logging here, because the trace exporter needs the runtime.
        let traces = logging::start_configured(&effective.config)?;
        let outcome = serve::run(effective, args).await;
        traces.finish();
        outcome
    })
}

fn connect(global: &GlobalArgs) -> Result<Client, CliError> {
    Ok(Client::with_config(global.client_config()?)?)
}
