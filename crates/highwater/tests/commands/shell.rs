//! Tests the help texts and the completion scripts.

use std::path::Path;
use std::process::Command;

use crate::support::node::{BINARY, started, stderr};
use crate::support::text;

#[test]
fn bash_completes_commands_options_and_names() {
    let (_folder, node) = started();
    for line in
        ["topic create orders", "queue create mail", "group reset billing --topic orders --to 0 --execute"]
    {
        node.stdout(&line.split(' ').collect::<Vec<_>>());
    }
    for group in ["b;reboot", "team:audit"] {
        node.stdout(&["group", "reset", group, "--topic", "orders", "--to", "0", "--execute"]);
    }
    let script = r#"source <(highwater completions bash); COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); COMP_TYPE=9
        complete=$(complete -p highwater); complete=${complete##*-F }; ${complete%% *} highwater "${!#}"; echo "${COMPREPLY[*]}""#;
    let path = format!("{}:{}", Path::new(BINARY).parent().unwrap().display(), std::env::var("PATH").unwrap());
    // bash splits the words at each colon.
    let server = format!("highwater --server {}", node.address.replace(':', " : "));
    for (line, expected) in [
        ("topic delete-r", "delete-records"),
        ("consume --key-s", "--key-separator"),
        ("consume mail or", "orders"),
        ("topic describe o", "orders"),
        ("topic create o", ""),
        ("consume orders --group b", "billing"),
        ("consume orders --format = j", "json"),
        ("consume orders --group = team : a", "audit"),
        ("queue take m", "mail"),
        ("queue describe o", ""),
    ] {
        let mut bash = Command::new("bash");
        bash.args(["-c", script, "bash"]).args(server.split(' ').chain(line.split(' '))).env("PATH", &path);
        let output = bash.output().expect("there is a bash");
        assert_eq!(text(&output.stdout).trim(), expected, "{line}: {}", stderr(&output));
    }
    for shell in ["zsh", "fish", "elvish", "powershell"] {
        assert!(node.stdout(&["completions", shell]).contains("HIGHWATER_COMPLETE"), "{shell}");
    }
}

#[test]
fn help_has_examples_and_no_colours_in_a_pipe() {
    for command in
        ["", "produce", "consume", "bench produce", "topic create", "topic delete-records", "inspect"]
    {
        let words = command.split_whitespace().chain(["--help"]);
        let output = Command::new(BINARY).args(words).output().expect("the binary runs");
        let help = String::from_utf8(output.stdout).expect("text");
        assert!(
            help.contains("Examples:\n  highwater ") || help.contains("Examples:\n  echo "),
            "{command}: {help}"
        );
        assert!(!help.contains('\u{1b}'), "{command}: {help}");
    }
}
