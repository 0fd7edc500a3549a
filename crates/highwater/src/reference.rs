//! Generates the commands, the error codes and the exit codes in `docs/reference`.

use clap::Command;
use highwater_harness::{assert_generated, markdown_table};
use highwater_proto::v1::ErrorDetail;
use highwater_types::ErrorCode;

use crate::cli;

const HELP_WIDTH: usize = 110;

#[test]
fn the_reference_has_the_help_of_every_command() {
    let top = cli::command();
    let mut text = help(&top, |_| true);
    let mut commands: Vec<&Command> = subcommands(&top).collect();
    commands.sort_by_key(|command| command.get_name());
    for command in commands {
        add_command(&mut text, command.get_name(), command);
    }
    assert_generated("commands.md", "commands", &text);
}

fn add_command(text: &mut String, path: &str, command: &Command) {
    let level = if path.contains(' ') { "###" } else { "##" };
    // The top help has the common options, and the page of settings has those of `serve`.
    let is_own = |arg: &clap::Arg| {
        let is_common =
            ["server", "profile", "context", "output", "help", "version"].contains(&arg.get_id().as_str());
        !is_common && arg.get_help_heading() != Some("Settings")
    };
    *text += &format!("\n{level} `{path}`\n\n{}", help(command, is_own));
    for inner in subcommands(command) {
        add_command(text, &format!("{path} {}", inner.get_name()), inner);
    }
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|inner| inner.get_name() != "help" && !inner.is_hide_set())
}

fn help(command: &Command, is_shown: impl Fn(&clap::Arg) -> bool) -> String {
    let mut command = command.clone().term_width(HELP_WIDTH).mut_args(|arg| {
        let is_hidden = arg.is_hide_set() || !is_shown(&arg);
        arg.hide(is_hidden).hide_env_values(true)
    });
    let help = command.render_long_help().to_string();
    let lines: String = help.trim_end().lines().map(|line| format!("{}\n", line.trim_end())).collect();
    format!("```text\n{lines}```\n")
}

#[test]
fn the_reference_has_every_error_code_with_its_grpc_status() {
    let source = include_str!("../../base/types/src/error_code.rs");
    let mut rows: Vec<_> = ErrorCode::ALL
        .iter()
        .map(|&code| {
            let status = ErrorDetail::new(code, "").into_status().code();
            [
                format!("`{code}`"),
                format!("`{}`", upper_snake_case(&format!("{status:?}"))),
                if code.is_retriable() { "yes" } else { "no" }.to_owned(),
                comment_above(source, &format!("{code:?},")),
            ]
        })
        .collect();
    rows.sort();
    assert_generated("errors.md", "errors", &markdown_table(["code", "gRPC status", "retry", "meaning"], rows));
}

#[test]
fn the_reference_has_every_exit_code() {
    let source = include_str!("../../base/types/src/exit_code.rs");
    let rows = source.lines().filter_map(|line| {
        let (_, code) = line.strip_prefix("pub const ")?.strip_suffix(';')?.split_once(" = ")?;
        Some([code.to_owned(), comment_above(source, line)])
    });
    assert_generated("errors.md", "exit codes", &markdown_table(["code", "meaning"], rows));
}

/// Returns the documentation of the item that is declared in this line.
fn comment_above(source: &str, declaration: &str) -> String {
    let above: Vec<&str> = source.lines().map(str::trim).take_while(|line| *line != declaration).collect();
    let mut comment: Vec<&str> = above.iter().rev().map_while(|line| line.strip_prefix("/// ")).collect();
    assert!(!comment.is_empty(), "{declaration} has no comment");
    comment.reverse();
    comment.join(" ")
}

fn upper_snake_case(camel_case: &str) -> String {
    let mut name = String::new();
    for letter in camel_case.chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}
