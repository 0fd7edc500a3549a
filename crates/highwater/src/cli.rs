//! Command-line definition: the global options and top-level commands. Each command's module defines its
//! arguments.

mod help;
mod kafka_flags;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use highwater_admin_cli::commands as admin;
use highwater_cli::args::GlobalArgs;
use highwater_cli::commands::{bench, consume, context, produce};
use highwater_cli::examples;

use crate::commands;

/// Highwater, a distributed commit log.
#[derive(Debug, Parser)]
#[command(version, about, propagate_version = true)]
#[command(after_help = examples!(
    "highwater dev                                            # starts a node, in another terminal",
    "highwater topic create first --partitions 4",
    "echo 'hello, log' | highwater produce first",
    "highwater consume first --from earliest",
    "highwater cluster status",
))]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: GlobalArgs,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Commands that ignore `--server`. The option is hidden from their help.
const WITHOUT_SERVER: [&str; 7] = ["dev", "serve", "tour", "inspect", "recover", "health", "completions"];

/// Commands that take nothing from a profile or a context either. `health` takes the certificates.
const WITHOUT_PROFILE: [&str; 6] = ["dev", "serve", "tour", "inspect", "recover", "completions"];

/// Commands without JSON output. `--output` is hidden from their help.
const WITHOUT_JSON: [&str; 6] = ["dev", "tour", "export", "consume", "health", "completions"];

/// Parses the command line. Exits the process if the command line is invalid or asks for help.
pub(crate) fn parse() -> Cli {
    let matches = command().try_get_matches().map_err(kafka_flags::with_tip);
    matches.and_then(|matches| from_matches(&matches)).unwrap_or_else(|error| error.exit())
}

fn from_matches(matches: &clap::ArgMatches) -> Result<Cli, clap::Error> {
    let mut cli = Cli::from_arg_matches(matches)?;
    cli.global.complete(matches);
    Ok(cli)
}

/// Builds the command-line parser. The help of each command omits the global options that do not apply to it.
pub(crate) fn command() -> clap::Command {
    let mut command = help::with_groups(with_short_names(Cli::command()));
    // `build` copies the global options into each command, where they can then be hidden.
    command.build();
    let hide = |command: clap::Command, names: &[&str], option: &str| {
        names
            .iter()
            .fold(command, |command, name| command.mut_subcommand(name, |inner| hide_option(inner, option)))
    };
    let command = hide(command, &WITHOUT_SERVER, "server");
    let command = hide(command, &WITHOUT_PROFILE, "profile");
    let command = hide(command, &WITHOUT_PROFILE, "context");
    let command = hide(command, &["context"], "context");
    hide(command, &WITHOUT_JSON, "output")
}

/// Lets `ls` stand for each `list`, and `rm` for each `delete`.
fn with_short_names(command: clap::Command) -> clap::Command {
    command.mut_subcommands(|inner| match inner.get_name() {
        "list" => inner.visible_alias("ls"),
        "delete" => inner.alias("rm"),
        _ => with_short_names(inner),
    })
}

/// Hides an option from the help of a command and its subcommands.
fn hide_option(command: clap::Command, option: &str) -> clap::Command {
    let names: Vec<String> = command.get_subcommands().map(|inner| inner.get_name().to_owned()).collect();
    let command = names
        .into_iter()
        .filter(|name| name != "help")
        .fold(command, |command, name| command.mut_subcommand(name, |inner| hide_option(inner, option)));
    // Change the arguments in place, because clap looks them up by position after `build`.
    command.mut_args(|arg| if arg.get_id() == option { arg.hide(true) } else { arg })
}

/// Top-level commands. Their summaries fit one line, because the top help does not wrap them.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Start three temporary nodes, kill a leader, and show that no record is lost
    Tour,
    /// Run one or more nodes on this machine for development, and simulate failures
    Dev(commands::dev::DevArgs),
    /// Run a node as a service, configured by a file, environment variables and flags
    Serve(commands::serve::ServeArgs),
    /// Print a link that logs you in to the web console, once and within five minutes
    Console,
    /// Create, list, describe, change and delete topics
    #[command(subcommand)]
    Topic(admin::topic::TopicCommand),
    /// Show the cluster's health, change its settings, or create a new cluster
    #[command(subcommand)]
    Cluster(commands::cluster::ClusterCommand),
    /// List and describe nodes, put them into maintenance mode, and drain or remove them
    #[command(subcommand)]
    Node(admin::node::NodeCommand),
    /// Describe or recover a partition, or transfer its leadership
    #[command(subcommand)]
    Partition(admin::partition::PartitionCommand),
    /// Move replicas between nodes
    #[command(subcommand)]
    Reassign(admin::reassign::ReassignCommand),
    /// Create, list and delete users with passwords
    #[command(subcommand)]
    User(admin::user::UserCommand),
    /// List and change access rules: who may do what
    #[command(subcommand)]
    Acl(admin::acl::AclCommand),
    /// List and change quotas: how many bytes per second clients may produce and consume
    #[command(subcommand)]
    Quota(admin::quota::QuotaCommand),
    /// Change topics, queues, users, access rules and quotas to match files
    Apply(admin::apply::ApplyArgs),
    /// Show what `apply` would change. Exits with status 3 if anything differs
    Diff(admin::apply::DiffArgs),
    /// Print the cluster's topics, queues, users, rules and quotas as a file for `apply`
    Export,
    /// List and describe consumer groups, show their lag, and reset or copy their offsets
    #[command(subcommand)]
    Group(admin::group::GroupCommand),
    /// Create, list and verify backups, and restore a lost cluster
    #[command(subcommand)]
    Backup(admin::backup::BackupCommand),
    /// Find the transactions that hold readers back, and abort them
    #[command(subcommand)]
    Transaction(admin::transaction::TransactionCommand),
    /// Create work queues, put and take messages, and show why messages failed
    Queue(admin::queue::QueueArgs),
    /// Migrate from RabbitMQ, and manage virtual hosts with their users and policies
    #[command(subcommand)]
    Rabbitmq(admin::rabbitmq::RabbitmqCommand),
    /// Migrate topics from Apache Kafka, with their offsets, settings, groups and ACLs
    #[command(subcommand)]
    Kafka(admin::kafka::KafkaCommand),
    /// Register, check and delete the schemas of records, and copy a registry
    #[command(subcommand)]
    Schema(admin::schema::SchemaCommand),
    /// Send records from files or stdin to a topic
    Produce(produce::ProduceArgs),
    /// Print records from topics
    Consume(consume::ConsumeArgs),
    /// Measure the throughput and latency of a cluster
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Check a stopped node's data directory, a segment file, or an object of the bucket
    Inspect(commands::inspect::InspectArgs),
    /// Recover a cluster from one surviving node, or from snapshots of all disks
    Recover(commands::recover::RecoverArgs),
    /// Check whether a node is ready. Meant for container health checks
    Health(commands::health::HealthArgs),
    /// Give clusters names, and choose the one that commands use by default
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Collect diagnostics for a bug report
    #[command(subcommand)]
    Debug(admin::debug::DebugCommand),
    /// Print a script that completes commands, topics, groups and queues in your shell
    Completions(commands::completions::CompletionsArgs),
}

impl Command {
    /// Returns whether the command needs a cluster's addresses or certificates. No other one reads the contexts.
    pub(crate) fn uses_context(&self) -> bool {
        match self {
            Self::Health(args) => args.uses_profile(),
            Self::Tour
            | Self::Dev(_)
            | Self::Serve(_)
            | Self::Inspect(_)
            | Self::Recover(_)
            | Self::Context(_)
            | Self::Completions(_)
            | Self::Cluster(commands::cluster::ClusterCommand::Prepare(_)) => false,
            _ => true,
        }
    }

    /// Returns the default log filter for stderr, which `HIGHWATER_LOG` overrides. Returns `None` for `serve`,
    /// which has its own log settings.
    pub(crate) fn log_level(&self) -> Option<&'static str> {
        match self {
            Self::Serve(_) => None,
            // The tour kills a node, so warnings are expected.
            Self::Tour => Some("error"),
            _ => Some("warn"),
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_cli::args::OutputFormat;

    use super::*;

    #[test]
    fn clap_accepts_the_command_line_definition() {
        Cli::command().debug_assert();
    }

    #[test]
    fn global_options_are_accepted_before_and_after_the_command() {
        let typed = |words: &str| {
            let matches =
                command().try_get_matches_from(words.split(' ')).unwrap_or_else(|e| panic!("{words}: {e}"));
            from_matches(&matches).unwrap_or_else(|error| panic!("{words}: {error}"))
        };
        let recover = typed("highwater recover --data d --inspect --output json");
        assert!(matches!(recover.command, Command::Recover(_)) && recover.global.output == OutputFormat::Json);
        let dev = typed("highwater --output json dev --nodes 3 --data d");
        assert!(matches!(dev.command, Command::Dev(_)) && dev.global.output == OutputFormat::Json);
        assert!(matches!(typed("highwater dev kill 2 --data d").command, Command::Dev(_)));
        assert!(matches!(
            typed("highwater serve --node-id 1 --data-dir d --insecure").command,
            Command::Serve(_)
        ));
        assert!(matches!(typed("highwater inspect d").command, Command::Inspect(_)));
        let list = typed("highwater topic list --server a:1,b:2 --output json");
        assert_eq!((list.global.server.len(), list.global.output), (2, OutputFormat::Json));
    }

    #[test]
    fn each_command_with_an_argument_has_an_example_and_all_examples_parse() {
        let (mut problems, mut open) = (Vec::new(), vec![(Vec::new(), command())]);
        while let Some((path, found)) = open.pop() {
            let examples = found.get_after_help().map(ToString::to_string).unwrap_or_default();
            let mut has_own = false;
            for line in examples.lines().filter(|line| line.starts_with("  ")) {
                let words = shlex::split(line).unwrap_or_else(|| panic!("{line}"));
                for part in words.split(|word| ["|", ">", "<", "&&"].contains(&word.as_str())) {
                    let Some(start) = part.iter().position(|word| word.trim_start_matches("<(") == "highwater")
                    else {
                        continue;
                    };
                    let call: Vec<_> = part[start..]
                        .iter()
                        .map(|word| word.strip_suffix("bash)").map_or(word.as_str(), |_| "bash"))
                        .collect();
                    has_own |= call[1..].starts_with(&path.iter().map(String::as_str).collect::<Vec<_>>());
                    problems.extend(
                        command().try_get_matches_from(call).err().map(|error| format!("{line}: {error}")),
                    );
                }
            }
            let is_own =
                |arg: &clap::Arg| !arg.is_global_set() && !["help", "version"].contains(&arg.get_id().as_str());
            if !found.is_subcommand_required_set() && found.get_arguments().any(is_own) && !has_own {
                problems.push(format!("`{}` has no example", path.join(" ")));
            }
            let inner = found.get_subcommands().filter(|inner| inner.get_name() != "help");
            open.extend(
                inner.map(|inner| ([&path[..], &[inner.get_name().to_owned()]].concat(), inner.clone())),
            );
        }
        assert!(problems.is_empty(), "{}", problems.join("\n"));
    }

    #[test]
    fn servers_may_be_separated_by_commas_and_spaces() {
        for (list, expected) in [
            ("a:1, b:2", &["a:1", "b:2"][..]),
            ("a , [::1],", &["a:7400", "[::1]:7400"]),
            (" a:1\n", &["a:1"]),
            (",", &[]),
        ] {
            let matches = command().try_get_matches_from(["highwater", "topic", "list", "--server", list]);
            let cli = from_matches(&matches.expect(list)).expect(list);
            assert_eq!(cli.global.server, expected, "{list:?}");
        }
    }

    #[test]
    fn only_commands_that_use_the_server_show_it_in_their_help() {
        let help = |names: &[&str]| {
            let mut command = names
                .iter()
                .fold(command(), |command, name| command.find_subcommand(name).expect(name).clone());
            command.render_long_help().to_string()
        };
        for names in
            [&["serve"][..], &["dev"], &["dev", "kill"], &["inspect"], &["tour"], &["recover"], &["health"]]
        {
            assert!(!help(names).contains("--server"), "{names:?}");
        }
        for names in [&["topic", "list"][..], &["cluster", "status"], &["produce"], &["consume"]] {
            assert!(help(names).contains("--server"), "{names:?}");
        }
    }
}
