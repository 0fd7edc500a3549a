//! `highwater context`: gives clusters names, and makes one the default. Connects to none.

use clap::Subcommand;
use serde_json::json;

use crate::args::{Context, Contexts, GlobalArgs, OutputFormat};
use crate::error::CliError;
use crate::examples;
use crate::output::{Table, escaped, print_json, print_text, say};

#[derive(Debug, Subcommand)]
#[expect(missing_docs, reason = "clap would add a doc comment to the help")]
pub enum ContextCommand {
    /// Save --profile, --server or both under a name. Replaces a context of that name
    #[command(after_help = examples!(
        "highwater context add prod --profile highwater-secrets/admin.toml --use",
        "highwater context add local --server 127.0.0.1:7400",
    ))]
    Add {
        /// Name of the context: letters, digits, '.', '-' and '_'
        #[arg(value_parser = parse_name)]
        name: String,
        /// Also make it the default
        #[arg(long = "use")]
        is_default: bool,
    },
    /// Choose the context of commands without --context, --profile and --server
    #[command(after_help = examples!("highwater context use prod", "highwater context use --none"))]
    Use {
        /// Name of the context
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Unset the default context, and use the node on this machine again
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the contexts, and mark the default
    List,
    /// Delete a context, but not its profile
    #[command(after_help = examples!("highwater context delete staging"))]
    Delete {
        /// Name of the context
        name: String,
    },
}

/// Runs the command. With `--output json`, each prints the contexts that exist afterwards.
///
/// # Errors
/// Returns an error if the file or the profile cannot be used, or if the context does not exist.
pub fn run(command: ContextCommand, global: &GlobalArgs) -> Result<(), CliError> {
    let mut contexts = Contexts::read()?;
    let done = match command {
        ContextCommand::List => return list(&contexts, global.output),
        ContextCommand::Add { name, is_default } => {
            contexts.all.insert(name.clone(), global.as_context()?);
            if is_default {
                contexts.default = Some(name.clone());
            }
            format!("saved context {name}{}", if is_default { " as the default" } else { "" })
        }
        ContextCommand::Use { name, .. } => {
            name.as_deref().map(|name| contexts.get(name)).transpose()?;
            contexts.default = name;
            format!("the default context is now {}", contexts.default.as_deref().unwrap_or("none"))
        }
        ContextCommand::Delete { name } => {
            contexts.get(&name)?;
            contexts.all.remove(&name);
            contexts.default.take_if(|default| *default == name);
            format!("deleted context {name}")
        }
    };
    contexts.write()?;
    if let Some(variable) = overriding_variable().filter(|_| contexts.default.is_some()) {
        say(&format!("warning: {variable} is set, so this shell does not use the default context"));
    }
    match global.output {
        OutputFormat::Json => list(&contexts, global.output),
        OutputFormat::Table => print_text(&format!("{}\n", escaped(&done))),
    }
}

fn overriding_variable() -> Option<&'static str> {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    ["HIGHWATER_CONTEXT", "HIGHWATER_PROFILE", "HIGHWATER_SERVER"].into_iter().find(is_set)
}

fn list(contexts: &Contexts, format: OutputFormat) -> Result<(), CliError> {
    let is_default = |name: &String| contexts.default.as_ref() == Some(name);
    if format == OutputFormat::Json {
        let views = contexts.all.iter().map(|(name, Context { profile, servers })| {
            json!({ "name": name, "is_default": is_default(name), "profile": profile, "servers": servers })
        });
        return print_json(&views.collect::<Vec<_>>());
    }
    if contexts.all.is_empty() {
        say("no contexts; add one with `highwater context add NAME --profile FILE`");
        return Ok(());
    }
    let mut table = Table::new(&["NAME", "DEFAULT", "PROFILE", "SERVERS"]).optional(&["PROFILE", "SERVERS"]);
    for (name, Context { profile, servers }) in &contexts.all {
        let mark = if is_default(name) { "*" } else { "" };
        table.row(vec![name.clone(), mark.to_owned(), profile.clone().unwrap_or_default(), servers.join(",")]);
    }
    print_text(&table.render())
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    let is_valid =
        !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || matches!(c, '.' | '-' | '_'));
    is_valid.then(|| text.to_owned()).ok_or("expected letters, digits, '.', '-' and '_'")
}
