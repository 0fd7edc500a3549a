//! Errors returned by commands, with their messages, hints and exit codes.

mod hint;

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use highwater_client::ClientError;
use highwater_schemas::SchemaId;
use highwater_server::NodeFailure;
use highwater_types::exit_code::{CONDITION_FAILED, DISK_FAILED, FAILURE, INTERRUPTED, NODE_REMOVED, USAGE};

use crate::commands::produce::Undelivered;
use crate::output::span;

#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant and fields")]
pub enum CliError {
    #[error("{0}")]
    Client(#[from] ClientError),
    /// `bench` could not deliver some records.
    #[error("{failed} of {total} records were not delivered: {cause}")]
    Undelivered { failed: u64, total: u64, cause: ClientError },
    /// `produce` could not deliver some records.
    #[error("{0}")]
    InputUndelivered(Box<Undelivered>),
    /// An input file of `produce` cannot be read.
    #[error("cannot read {name}: {cause}")]
    Input { name: String, cause: io::Error },
    #[error("cannot read {name}: {cause}")]
    Unreadable { name: String, cause: io::Error },
    #[error("{name}, line {line}: {reason}; this line and all later lines were not sent")]
    InvalidLine { name: String, line: u64, reason: String },
    #[error("{location}: {reason}")]
    InvalidRecord { location: String, reason: String },
    #[error("the key {key:?} has no record that can be read")]
    NoRecordOfKey { key: String },
    #[error("{reason}")]
    UnusableName { reason: String },
    #[error("cannot run {program:?}, so no message was taken: there is no such executable file")]
    NoSuchJob { program: String },
    #[error(
        "cannot run {program:?}: {cause}; the message is back in the queue, unless it has reached the delivery limit"
    )]
    JobNotRun { program: String, cause: io::Error },
    #[error(
        "{program:?} failed ({status}); the message is back in the queue, unless it has reached the delivery limit"
    )]
    JobFailed { program: String, status: ExitStatus },
    #[error("queue {queue:?} cannot be brought back: {reason}")]
    QueueNotBack { queue: String, reason: String },
    #[error(
        "group {group} cannot continue, because records are gone: {cause}; to go on without them, run `highwater group \
         reset {group} --topic TOPIC --partition N --to OFFSET --execute`"
    )]
    GroupMissedRecords { group: String, cause: Box<ClientError> },
    #[error(
        "cannot read {topic} to find the partitions of the keys, so nothing was sent: {cause}; --partition names one"
    )]
    KeysNotLocated { topic: String, cause: Box<ClientError> },
    #[error(
        "found no committed record of {} in {topic}, such as {example:?}; compare the spelling, the encoding and the topic",
        crate::output::counted(*count, "key")
    )]
    KeysNotFound { topic: String, count: u64, example: String },
    /// Ctrl-C interrupted `produce` before the end of its input.
    #[error("stopped before the end of the input")]
    InputInterrupted,
    /// The options cannot be combined.
    #[error("{reason}")]
    Options { reason: &'static str },
    #[error(transparent)]
    Inspect(#[from] highwater_storage::inspect::InspectError),
    /// `inspect` found corruption and has already reported it.
    #[error("{problems} problem{} found in {}", if *problems == 1 { " was" } else { "s were" }, directory.display())]
    Damaged { directory: PathBuf, problems: usize },
    #[error("{problems} of the restore point's {objects} objects cannot be used; see above")]
    BackupDamaged { problems: usize, objects: u64 },
    #[error("{} cannot be used: {reason}", file.display())]
    ObjectDamaged { file: PathBuf, reason: String },
    /// The reader of stdout closed the pipe. `main` then exits with 0.
    #[error("the output was closed")]
    OutputClosed,
    #[error("cannot write the output: {0}")]
    Output(io::Error),
    #[error("{problems}")]
    Settings { problems: String },
    #[error("telemetry.otlp_endpoint: cannot send traces to {endpoint}: {reason}")]
    Traces { endpoint: String, reason: String },
    #[error("{url} is not a URL such as http://127.0.0.1:7402/readyz or https://node-1.example.com:7402")]
    BadUrl { url: String },
    #[error("{url} does not answer: {cause}")]
    NoAnswer { url: String, cause: io::Error },
    #[error("{url} answers: {answer}")]
    NotReady { url: String, answer: String },
    #[error("{0}")]
    NodeStart(Box<highwater_server::StartError>),
    #[error("{0}")]
    NodeFailed(NodeFailure),
    #[error("{0}; no acknowledged record is lost, but the next start takes a little longer")]
    NodeShutdown(highwater_server::ShutdownError),
    #[error("cannot {doing} {}: {cause}", path.display())]
    ClusterFolder { doing: &'static str, path: PathBuf, cause: io::Error },
    #[error("{} holds a cluster of {nodes} nodes from port {port}", data.display())]
    OtherCluster { data: PathBuf, nodes: u8, port: u16 },
    #[error("{} holds a cluster that was created without --secure", data.display())]
    PlainCluster { data: PathBuf },
    #[error("{} holds the data of a single node", data.display())]
    SingleNode { data: PathBuf },
    #[error("there is no cluster in {}", data.display())]
    NoCluster { data: PathBuf },
    #[error("the cluster in {} is already running", data.display())]
    ClusterInUse { data: PathBuf },
    #[error("the cluster in {} is not running", data.display())]
    ClusterNotRun { data: PathBuf, nodes: u8 },
    #[error("there is no node {node}: the nodes are 1 to {nodes}")]
    NoSuchNode { node: u8, nodes: u8 },
    #[error("there are not enough ports above {port} for {nodes} nodes")]
    PortTooHigh { port: u16, nodes: u8 },
    #[error("found no free ports on 127.0.0.1")]
    NoFreePorts,
    #[error("node {node} of {} is not running", data.display())]
    NodeNotRunning { node: u8, data: PathBuf },
    #[error("node {node} is already running, as process {pid}")]
    NodeRuns { node: u8, pid: u32 },
    #[error("cannot signal process {pid} of node {node}: {cause}")]
    Signal { node: u8, pid: u32, cause: io::Error },
    #[error("node {node} was not started: {refusal}")]
    NodeNotStarted { node: u8, refusal: String },
    #[error("node {node} is not ready after {seconds} s; its log is {}", log.display())]
    NodeNotReady { node: u8, seconds: u64, log: PathBuf },
    #[error("node {node} exited ({status}); its log is {}{}", log.display(), last_log_line(.last))]
    NodeEnded { node: u8, status: ExitStatus, log: PathBuf, last: String },
    #[error("node {node} exited before it was ready; its log is {}{}", log.display(), last_log_line(.last))]
    NodeGone { node: u8, log: PathBuf, last: String },
    #[error("stopped before the end")]
    TourStopped,
    #[error("the tour timed out: {doing} took longer than {seconds} s")]
    TourStuck { doing: &'static str, seconds: u64 },
    /// The tour found lost, duplicated, reordered or changed records.
    #[error("the cluster broke its guarantees; see the report above")]
    PromiseBroken,
    /// The cluster is unhealthy. `cluster status` has already printed the problems.
    #[error("the cluster is not healthy: {problems} problem{}, listed above", if *problems == 1 { "" } else { "s" })]
    Unhealthy { problems: usize },
    #[error("{} of {total} {kind}s {} not deleted:{}", .errors.len(), if .errors.len() == 1 { "was" } else { "were" }, error_lines(.errors))]
    NotDeleted { kind: &'static str, total: usize, errors: Vec<(String, ClientError)> },
    #[error("{unfinished} after {}: {state}", span(*.waited))]
    WaitTimedOut { unfinished: String, waited: Duration, state: String, hint: String },
    #[error("stopped waiting: {unfinished} yet")]
    WaitInterrupted { unfinished: String, hint: String },
    #[error("node {node} cannot be drained further:{stuck}")]
    DrainStuck { node: u64, stuck: String },
    #[error("node {node} must not stop now: {dangers}")]
    MustNotStop { node: u64, dangers: String, is_in_maintenance: bool },
    #[error(
        "the cluster has feature level {level}, and this version joins it only from level {needed}: stop all nodes and \
         start them with this version, or upgrade one release at a time"
    )]
    TooOldForRollingUpgrade { level: u32, needed: u32 },
    #[error("{partition} is not on the planned nodes: its move was changed or cancelled")]
    NotPlacedAsPlanned { partition: String },
    #[error("cannot {doing} {name}: {cause}")]
    PlanFile { doing: &'static str, name: String, cause: io::Error },
    #[error("{name} is not a plan: {cause}")]
    InvalidPlan { name: String, cause: serde_json::Error },
    #[error("this needs a confirmation, but stdin is not a terminal; nothing was changed\n{what}")]
    NoTerminalToConfirm { what: String },
    #[error("nothing was changed")]
    NotConfirmed,
    #[error("the list of {what} may be incomplete:{}", lines(.errors))]
    IncompleteList { what: &'static str, errors: Vec<ClientError> },
    #[error(
        "offset {offset} is beyond the end of {partition}, which is {end}; nothing was done (OFFSET_OUT_OF_RANGE)"
    )]
    OffsetBeyondEnd { offset: i64, partition: String, end: i64 },
    #[error("group {group} has {members} member{}, and members would overwrite the new offsets; nothing was changed", if *members == 1 { "" } else { "s" })]
    GroupInUse { group: String, members: usize },
    #[error("group {group} has no committed offsets")]
    NoCommittedOffsets { group: String },
    #[error("group {group} has no committed offsets{}, so there is nothing to copy", topic.as_ref().map(|topic| format!(" for topic {topic}")).unwrap_or_default())]
    NoOffsetsToCopy { group: String, topic: Option<String> },
    #[error("{failed} of {total} were not {done}: {cause}")]
    OffsetsUnchanged { failed: usize, total: String, done: &'static str, cause: ClientError },
    #[error("the last commit of group {group} failed, so some records may be printed again: {cause}")]
    CommitFailed { group: String, cause: String },
    #[error("the cluster's response is missing {what}; this program may be too old for the cluster")]
    IncompleteAnswer { what: &'static str },
    #[error("`highwater {command}` does not support --output json")]
    NoJson { command: &'static str, instead: Option<&'static str> },
    #[error(transparent)]
    Directory(#[from] highwater_storage::directory::DirectoryError),
    #[error("the data cannot be opened: {0}")]
    Store(Box<highwater_storage::OpenError>),
    #[error("the node cannot be recovered: {reason}")]
    NotRecoverable { reason: String },
    #[error("no cluster was created, and nothing was changed:{}", lines(.problems))]
    CannotInitialize { problems: Vec<String> },
    #[error("{node} did not join the cluster: {cause}")]
    NodeNotInitialized { node: String, cause: ClientError },
    #[error("the cluster was created, but {node} did not join it within {seconds} s")]
    NodeNotJoined { node: String, seconds: u64 },
    #[error("there is no such access rule; `highwater acl list` shows all")]
    NoSuchRule,
    #[error("cannot create {}, so nothing was changed: {cause}", path.display())]
    LoginFile { path: PathBuf, cause: io::Error },
    #[error("{}: {cause}", path.display())]
    Secrets { path: PathBuf, cause: io::Error },
    #[error("{host:?} is invalid or listed twice: use different names or IP addresses, with a port if needed")]
    InvalidHost { host: String },
    #[error("--external has {given} addresses for {nodes} nodes: give one for each node")]
    ExternalAddresses { given: usize, nodes: usize },
    #[error("the files were refused, and nothing was changed:{}", lines(.problems))]
    FilesRefused { problems: Vec<String> },
    #[error("{object}: {cause}")]
    PartlyApplied { object: String, cause: ClientError },
    /// `diff` has already printed the differences.
    #[error("the cluster differs from the files in {objects} object{}", if *objects == 1 { "" } else { "s" })]
    Differs { objects: usize },
    #[error("nothing was written: {reason}")]
    NotPrepared { reason: String },
    #[error(
        "node {node} would be dropped, but is still a member: run `highwater node drain {node}` and `highwater node remove \
         {node}` first"
    )]
    DropsMember { node: u64 },
    #[error("schema {id} cannot be parsed: {reason}")]
    UnusableSchema { id: SchemaId, reason: String },
    #[error("{name} is not a schema: {reason}")]
    SchemaFile { name: String, reason: String },
    #[error("the schema is not compatible with {subject}:{}", lines(.reasons))]
    IncompatibleSchema { subject: String, reasons: Vec<String> },
    #[error("cannot use the other registry: {reason}")]
    RegistryOptions { reason: String },
    #[error("{request} has failed: {reason}")]
    RegistryUnavailable { request: String, reason: String },
    #[error("{request} was answered with {status}{}", lines(.message.as_slice()))]
    RegistryRefused { request: String, status: u16, message: Option<String> },
    #[error("the answer to {request} is not that of a schema registry; check the address")]
    NotARegistry { request: String },
    #[error("nothing was changed, because of these conflicts:{}", lines(.conflicts))]
    SchemaConflicts { conflicts: Vec<String> },
    #[error("the copy is not complete, and stays in the mode IMPORT:{}", lines(.differences))]
    RegistriesDiffer { differences: Vec<String> },
    #[error("the other registry gave {name} the id {given} instead of {id}; it cannot decode these records")]
    SchemaRenumbered { name: String, id: SchemaId, given: String },
    #[error("{reason}")]
    NotCopied { reason: String },
    #[error("{what}:{}", lines(.problems))]
    KafkaNotMoved { what: &'static str, problems: Vec<String> },
    #[error("no message was moved: {reason}")]
    MoveNotBegun { reason: String },
    #[error("the move is not complete; the remaining messages are still in RabbitMQ:{}", lines(.problems))]
    MoveIncomplete { problems: Vec<String> },
    #[error("the file was refused, and nothing was changed:{}", lines(.problems))]
    DefinitionsRefused { problems: Vec<String> },
    #[error("there is no {object}")]
    NoSuchDefinition { object: String },
    #[error("the lag is above its limit:{}", lines(.problems))]
    LagTooHigh { problems: Vec<String> },
    #[error("the lag cannot be checked:{}", lines(.problems))]
    LagUnknown { problems: Vec<String> },
    #[error("{}: {reason}", path.display())]
    ContextFile { path: PathBuf, reason: String },
    #[error("there is no context {name}")]
    NoSuchContext { name: String },
    #[error("cannot write {}: {cause}", path.display())]
    BundleFile { path: PathBuf, cause: io::Error },
    #[error("cannot create a temporary directory: {0}")]
    NoTemporaryDirectory(io::Error),
    #[error("cannot start: {0}")]
    Start(io::Error),
}

impl CliError {
    /// Returns whether the same call might succeed if it is retried a moment later.
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::Client(error) if error.is_retriable())
            || matches!(self, Self::RegistryUnavailable { .. })
    }

    /// Returns one of the [exit codes](highwater_types::exit_code).
    pub fn exit_code(&self) -> u8 {
        let code = match self {
            Self::Client(
                ClientError::InvalidAddress { .. }
                | ClientError::ImpossiblePort { .. }
                | ClientError::InvalidProfile { .. }
                | ClientError::NoServers,
            )
            | Self::NoJson { .. }
            | Self::Options { .. }
            | Self::Settings { .. }
            | Self::BadUrl { .. }
            | Self::ContextFile { .. }
            | Self::NoSuchContext { .. }
            | Self::RegistryOptions { .. }
            | Self::InvalidHost { .. }
            | Self::ExternalAddresses { .. }
            | Self::NoSuchNode { .. }
            | Self::NoTerminalToConfirm { .. }
            | Self::PortTooHigh { .. } => USAGE,
            Self::NodeStart(error)
                if matches!(**error, highwater_server::StartError::CertificateLacksHost { .. }) =>
            {
                USAGE
            }
            Self::Differs { .. } | Self::LagTooHigh { .. } | Self::Client(ClientError::Conflict { .. }) => {
                CONDITION_FAILED
            }
            Self::WaitInterrupted { .. } | Self::InputInterrupted => INTERRUPTED,
            Self::NodeFailed(
                NodeFailure::Disk { .. } | NodeFailure::DataNotNeeded | NodeFailure::OldCopy { .. },
            ) => DISK_FAILED,
            Self::NodeFailed(NodeFailure::ShutOut { .. }) => NODE_REMOVED,
            Self::NodeShutdown(error) if error.is_disk_failure() => DISK_FAILED,
            _ => FAILURE,
        };
        u8::try_from(code).expect("each exit code is a byte")
    }
}

impl From<io::Error> for CliError {
    /// Applies to errors from writing to stdout. All other IO errors are converted explicitly, with their
    /// context.
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe { Self::OutputClosed } else { Self::Output(error) }
    }
}

fn error_lines(errors: &[(String, ClientError)]) -> String {
    errors.iter().map(|(name, error)| format!("\n  {name}: {error}")).collect()
}

fn lines(problems: &[impl std::fmt::Display]) -> String {
    problems.iter().map(|problem| format!("\n  {problem}")).collect()
}

fn last_log_line(last: &str) -> String {
    if last.is_empty() { String::new() } else { format!(", and ends with:\n  {last}") }
}
