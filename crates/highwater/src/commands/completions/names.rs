//! Completes the names of topics, groups, queues and contexts. Any failure only means that there are no candidates.

use std::ffi::OsStr;
use std::time::Duration;

use clap::{Arg, Args as _, Command, FromArgMatches as _};
use clap_complete::{ArgValueCompleter, CompletionCandidate};
use highwater_cli::args::{Contexts, GlobalArgs};
use highwater_client::{Client, ClientError};
use tokio::time::timeout;

/// The shell is frozen meanwhile.
const WAIT_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
enum Kind {
    Topic,
    Group,
    Queue,
    Context,
}

/// `parent` is the name of the command above.
pub(super) fn with_completers(command: Command, parent: &str) -> Command {
    let name = command.get_name().to_owned();
    let completed = |arg: Arg| match kind_of(&arg, parent, &name) {
        Some(kind) => arg.add(ArgValueCompleter::new(move |typed: &OsStr| candidates(kind, typed))),
        None => arg,
    };
    command.mut_args(completed).mut_subcommands(|inner| with_completers(inner, &name))
}

fn kind_of(arg: &Arg, parent: &str, command: &str) -> Option<Kind> {
    let is_new = arg.is_positional() && ["create", "add"].contains(&command);
    match (parent, arg.get_id().as_str()) {
        _ if is_new || !arg.get_action().takes_values() => None,
        (_, "topic" | "topics") | ("topic", "name" | "names") | ("user", "read" | "write") => Some(Kind::Topic),
        (_, "group" | "groups" | "source_group") => Some(Kind::Group),
        (_, "queue" | "queues" | "dead_letter_queue") | ("queue", "name" | "names") => Some(Kind::Queue),
        (_, "context") | ("context", "name") => Some(Kind::Context),
        _ => None,
    }
}

fn candidates(kind: Kind, typed: &OsStr) -> Vec<CompletionCandidate> {
    let typed = typed.to_string_lossy();
    let names = match kind {
        Kind::Context => Contexts::read().ok().map(|contexts| contexts.all.into_keys().collect()),
        _ => ask_cluster(kind, &typed),
    };
    // bash inserts a candidate without quotes, and anyone may call a group `a;reboot`.
    let is_inert = |name: &String| name.chars().all(|c| c.is_alphanumeric() || "._-/@+,:".contains(c));
    let names = names.into_iter().flatten().filter(|name| name.starts_with(&*typed) && is_inert(name));
    names.map(CompletionCandidate::new).collect()
}

fn ask_cluster(kind: Kind, prefix: &str) -> Option<Vec<String>> {
    let options = ["--server", "--profile", "--context"].into_iter();
    let words = options.filter_map(|option| Some(format!("{option}={}", typed_value(option)?)));
    let matches =
        GlobalArgs::augment_args(Command::new("").no_binary_name(true)).try_get_matches_from(words).ok()?;
    let mut global = GlobalArgs::from_arg_matches(&matches).ok()?;
    global.complete(&matches);
    global.apply_context().ok()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let names = runtime.block_on(async { timeout(WAIT_MAX, list(kind, prefix, &global)).await });
    // A lookup of a host name cannot be cancelled.
    runtime.shutdown_background();
    names.ok()?.ok()
}

async fn list(kind: Kind, prefix: &str, global: &GlobalArgs) -> Result<Vec<String>, ClientError> {
    let mut client = Client::with_config(global.client_config()?)?;
    if let (Kind::Queue, Some(host)) = (kind, typed_value("--vhost")) {
        client = client.in_virtual_host(&host).await?;
    }
    let admin = client.admin();
    Ok(match kind {
        Kind::Group => admin.list_groups(prefix).await?.groups.into_iter().map(|group| group.group).collect(),
        Kind::Queue => admin.list_queues(prefix).await?.into_iter().map(|queue| queue.name).collect(),
        _ => admin.list_topics(prefix, false).await?.into_iter().map(|topic| topic.name).collect(),
    })
}

/// Returns the value of an option in the line that is being completed. The shell has not expanded it.
fn typed_value(option: &str) -> Option<String> {
    let mut words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let word = words.find(|word| word.split('=').next() == Some(option))?;
    let value = word.split_once('=').map(|(_, value)| value.to_owned()).or_else(|| words.next())?;
    let value = value.trim_matches(['"', '\'']);
    Some(match (value.strip_prefix("~/"), std::env::var("HOME")) {
        (Some(rest), Ok(home)) => format!("{home}/{rest}"),
        _ => value.to_owned(),
    })
}
