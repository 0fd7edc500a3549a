//! Tests the help texts and the completion scripts.

use std::io::Write as _;
use std::process::{Command, Stdio};

use crate::support::node::{BINARY, stderr};

#[test]
fn completion_scripts_are_valid() {
    for shell in ["bash", "zsh", "fish"] {
        let output = Command::new(BINARY).args(["completions", shell]).output().expect("the binary runs");
        assert!(output.status.success(), "{shell}: {}", stderr(&output));
        let script = String::from_utf8(output.stdout).expect("text");
        assert!(script.contains("delete-records") && script.contains("key-separator"), "{shell}");
        if shell != "bash" {
            continue;
        }
        // Check the syntax of the bash script only, because other shells may not be installed.
        let mut check = Command::new("bash").arg("-n").stdin(Stdio::piped()).spawn().expect("there is a bash");
        check.stdin.take().expect("stdin is piped").write_all(script.as_bytes()).expect("it reads");
        assert!(check.wait().expect("it ends").success());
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
