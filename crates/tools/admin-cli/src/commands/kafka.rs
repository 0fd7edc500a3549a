//! `highwater kafka move`: shows the progress and the report of a [`Mover`].

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use highwater_access::Mechanism;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{StatusLine, Table, bytes, counted, escaped, print_json, print_text, say};
use highwater_client::Client;
use highwater_kafka_mover::{Choice, Login, MoveError, Mover, Report, Source, Step, TlsOptions};

use super::backup::copy::open_bucket;
use crate::secret_option::read_secret;

const REDRAW_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Subcommand)]
pub enum KafkaCommand {
    /// Copy what is new in Kafka into the cluster's bucket, while Kafka's clients keep running. With --finish, create
    /// the topics
    Move(MoveArgs),
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("step")), after_help = examples!(
    "highwater kafka move --from kafka:9092 --bucket s3://backups/shop --dry-run",
    "highwater kafka move --from kafka:9092 --bucket s3://backups/shop   # repeat until it is short",
    "highwater kafka move --from kafka:9092 --bucket s3://backups/shop --finish",
))]
pub struct MoveArgs {
    /// Kafka's bootstrap servers. The command never writes to Kafka
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', required = true)]
    from: Vec<String>,
    /// The storage.url or storage.restore_url of Highwater's nodes
    #[arg(long, value_name = "URL")]
    bucket: String,
    /// Move only the topics whose whole name matches this regular expression, such as 'orders|billing-.*'
    #[arg(long, value_name = "PATTERN", default_value = ".*")]
    topics: String,
    /// Leave out the topics whose whole name matches this regular expression, such as 'strimzi.*'
    #[arg(long, value_name = "PATTERN")]
    exclude_topics: Option<String>,
    /// Leave out the groups whose whole name matches this regular expression. Those groups may keep running in Kafka
    #[arg(long, value_name = "PATTERN")]
    exclude_groups: Option<String>,
    /// List what would move and what cannot, and change nothing
    #[arg(long, group = "step")]
    dry_run: bool,
    /// Compare Kafka with the copy, or with the topics that have moved, and change nothing
    #[arg(long, group = "step")]
    verify: bool,
    /// After Kafka's clients have stopped: copy the rest, and create the rules, quotas, topics and groups
    #[arg(long, group = "step")]
    finish: bool,
    /// Do not move ACLs. Add the access rules yourself
    #[arg(long)]
    skip_rules: bool,
    /// Connect to Kafka with TLS
    #[arg(long)]
    tls: bool,
    /// The PEM file of the authority that has signed Kafka's certificates. Implies --tls [default: the system's]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// As Java's clients do, accept certificates of version 1, and those with the host only in the common name. The
    /// authority and the host are still checked. Implies --tls
    #[arg(long)]
    legacy_certificates: bool,
    /// Log in to Kafka with the certificate in this PEM file
    #[arg(long, value_name = "FILE", requires_all = ["key", "ca"])]
    certificate: Option<PathBuf>,
    /// The PEM file with the private key of --certificate
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// Log in to Kafka with this mechanism
    #[arg(long, value_name = "MECHANISM", ignore_case = true, requires_all = ["user", "password_file"])]
    sasl: Option<Sasl>,
    /// The user or the API key for --sasl
    #[arg(long, value_name = "NAME", requires = "sasl")]
    user: Option<String>,
    /// The file with the password for --sasl
    #[arg(long, value_name = "FILE", requires = "sasl")]
    password_file: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Sasl {
    Plain,
    #[value(name = "scram-sha-256")]
    ScramSha256,
    #[value(name = "scram-sha-512")]
    ScramSha512,
}

pub async fn run(command: KafkaCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let KafkaCommand::Move(args) = command;
    let step = match (args.dry_run, args.verify, args.finish) {
        (true, ..) => Step::DryRun,
        (_, true, _) => Step::Verify,
        (.., true) => Step::Finish,
        _ => Step::Pass,
    };
    let bucket = open_bucket("--bucket", &args.bucket, "")?;
    let choice = Choice::new(
        &args.topics,
        args.exclude_topics.as_deref(),
        args.exclude_groups.as_deref(),
        args.skip_rules,
    );
    let mover = Mover::new(args.source()?, bucket, client.clone(), choice.map_err(failed)?);
    let (mut running, mut line) = (pin!(mover.run(step)), StatusLine::start());
    let report = loop {
        match tokio::time::timeout(REDRAW_INTERVAL, &mut running).await {
            Ok(ended) => break ended.map_err(failed)?,
            Err(_) => line.show(&mover.progress()),
        }
    };
    drop(line);
    print(&report, step, format)?;
    let what = if step == Step::Verify { "the two sides differ" } else { "--finish would refuse" };
    if report.problems.is_empty() {
        Ok(())
    } else {
        Err(CliError::KafkaNotMoved { what, problems: report.problems })
    }
}

impl MoveArgs {
    fn source(&self) -> Result<Source, CliError> {
        let identity = self.certificate.clone().zip(self.key.clone());
        let tls = (self.tls || self.ca.is_some() || self.legacy_certificates).then(|| TlsOptions {
            ca: self.ca.clone(),
            identity,
            accepts_legacy_certificates: self.legacy_certificates,
        });
        let login = match (self.sasl, &self.user, &self.password_file) {
            (Some(sasl), Some(user), Some(file)) => Some(Login {
                scram: match sasl {
                    Sasl::Plain => None,
                    Sasl::ScramSha256 => Some(Mechanism::Sha256),
                    Sasl::ScramSha512 => Some(Mechanism::Sha512),
                },
                user: user.clone(),
                password: read_secret(file, "--password-file")?,
            }),
            _ => None,
        };
        Source::new(&self.from, tls, login).map_err(failed)
    }
}

fn failed(error: MoveError) -> CliError {
    match error {
        MoveError::Target(error) => error.into(),
        MoveError::Refused { what, problems } => CliError::KafkaNotMoved { what, problems },
        error => CliError::NotCopied { reason: error.to_string() },
    }
}

fn print(report: &Report, step: Step, format: OutputFormat) -> Result<(), CliError> {
    for warning in &report.warnings {
        say(&format!("warning: {}", escaped(warning)));
    }
    if format == OutputFormat::Json {
        return print_json(report);
    }
    let mut table = Table::new(&["TOPIC", "PARTITIONS", "OFFSETS", "LEFT"]);
    for topic in &report.topics {
        let counts = [topic.partitions, topic.offsets, topic.offsets_left].map(|count| count.to_string());
        table.row([topic.name.clone()].into_iter().chain(counts).collect());
    }
    let counts = [(report.groups, "group"), (report.rules, "rule"), (report.quotas, "quota")];
    let [groups, rules, quotas] = counts.map(|(count, name)| counted(count, name));
    let all = format!("{}, {groups}, {rules} and {quotas}", counted(report.topics.len() as u64, "topic"));
    let summary = match step {
        Step::DryRun => format!("would move {all}"),
        Step::Pass => format!("copied {} to the folder {}", bytes(report.copied_bytes), report.folder),
        Step::Verify => format!("compared {}", counted(report.compared_records, "record")),
        Step::Finish => format!("moved {all}; start the clients with Highwater's address"),
    };
    print_text(&format!("{}{summary}\n", table.render()))
}
