//! Runs the commands of the README, the tutorial and the pages that continue it, and compares their output with the page.
//! tests/e2e/manual runs the procedures for operators.
//!
//! In a `console` block, a command starts with `$ ` and continues on lines that start with `> `. The lines
//! below a command are its expected output. A line `...` matches any number of lines. Differences in numbers,
//! ids and column widths are ignored. The test also runs the `highwater` commands in the README's first `sh`
//! example.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use highwater_harness::{Folder, TestNode};

use crate::support::node::{BINARY, Node};

/// Marks the end of a command's output.
const MARK: &str = "--- typed ---";

fn document(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    fs::read_to_string(root.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the tutorial's parts: with a running node, with the stopped node, and with a cluster.
fn tutorial() -> [String; 3] {
    let page = document("docs/start/tutorial.md");
    let (running, rest) = page.split_once("## Look at the files").expect("the heading");
    let (stopped, cluster) = rest.split_once("## Kill a node of a cluster").expect("the heading");
    [running, stopped, cluster].map(str::to_owned)
}

/// Returns the code blocks in `language`.
fn blocks<'a>(text: &'a str, language: &str) -> Vec<&'a str> {
    let opening = format!("```{language}\n");
    text.split(&opening).skip(1).map(|rest| rest.split("```").next().expect("a first part")).collect()
}

/// Prepares `highwater dev` in `folder`, on free ports.
fn dev(folder: &Path) -> TestNode {
    TestNode::dev(BINARY).option("--port", "0").in_directory(folder)
}

/// Returns the address of each node from the output of `dev --nodes`.
fn addresses(printed: &str) -> Vec<&str> {
    let serving = printed.lines().take_while(|line| !line.starts_with("Try"));
    serving.filter_map(|line| line.split_whitespace().find(|word| word.starts_with("127.0.0.1:"))).collect()
}

/// Replaces the default addresses in `text` with those of the running nodes.
fn readdress(text: &str, addresses: &[&str]) -> String {
    let usual = ["127.0.0.1:7400", "127.0.0.1:7410", "127.0.0.1:7420"];
    usual.iter().zip(addresses).fold(text.to_owned(), |text, (usual, ours)| text.replace(usual, ours))
}

/// A shell that runs commands one after another.
struct Terminal {
    shell: Child,
    output: BufReader<ChildStdout>,
}

impl Terminal {
    fn open(folder: &Path, server: &str) -> Self {
        let binaries = PathBuf::from(BINARY).parent().expect("a directory").to_path_buf();
        let path = std::env::var("PATH").unwrap_or_default();
        let mut shell = Command::new("bash")
            .current_dir(folder)
            .env("PATH", format!("{}:{path}", binaries.display()))
            .env("HIGHWATER_SERVER", server)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("bash runs");
        let output = BufReader::new(shell.stdout.take().expect("stdout is piped"));
        Self { shell, output }
    }

    /// Runs a command. Returns its exit code, and its combined stdout and stderr.
    fn type_in(&mut self, command: &str) -> (String, String) {
        let input = self.shell.stdin.as_mut().expect("stdin is piped");
        writeln!(input, "{{ {command}\n}} 2>&1 < /dev/null; printf '\\n%s%s\\n' '{MARK}' $?")
            .expect("bash reads");
        let mut printed = String::new();
        loop {
            let from = printed.len();
            let read = self.output.read_line(&mut printed).expect("text");
            assert!(read > 0, "bash ended in {command}");
            if let Some(code) = printed[from..].strip_prefix(MARK) {
                return (code.trim().to_owned(), printed[..from].trim_end().to_owned());
            }
        }
    }

    /// Runs all `console` blocks of a text.
    fn type_all(&mut self, text: &str) {
        let typed = blocks(text, "console");
        assert!(!typed.is_empty(), "no commands in {text}");
        typed.into_iter().for_each(|block| self.type_console(block));
    }

    /// Runs the commands in a `console` block and checks their output.
    fn type_console(&mut self, block: &str) {
        for step in format!("\n{block}").split("\n$ ").skip(1) {
            let mut lines = step.lines().peekable();
            let mut command = lines.next().expect("a command").to_owned();
            while let Some(more) = lines.next_if(|line| line.starts_with("> ")) {
                command = format!("{command}\n{}", &more[2..]);
            }
            let expected: Vec<String> = lines.map(normalized).collect();
            let (code, printed) = self.type_in(&command);
            let found: Vec<String> =
                printed.lines().filter(|line| !is_retry_notice(line)).map(normalized).collect();
            assert!(
                matches(&expected, &found),
                "{command}\nprinted, with exit code {code}:\n{printed}\n\nnot:\n{step}"
            );
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Ignore errors, because the shell may already have exited.
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}

/// A command says this whenever a busy machine makes it wait for some seconds. No document shows it.
fn is_retry_notice(line: &str) -> bool {
    line.ends_with("; trying again") || line == "working again"
}

/// Removes the parts of a line that can differ between two runs: numbers, ids and column widths.
fn normalized(line: &str) -> String {
    let word = |word: &str| {
        let name = word.trim_end_matches(|c: char| c.is_ascii_digit());
        match word.contains(|c: char| c.is_ascii_digit()) {
            // `orders-0` is a partition name, while `7179bc59-…` is an id.
            true if name.ends_with('-') && name.len() > 1 => name.to_owned(),
            true => word.split(|c: char| !c.is_alphabetic()).filter(|piece| piece.len() > 12).collect(),
            false => word.to_owned(),
        }
    };
    line.split_whitespace().map(word).collect::<Vec<_>>().join(" ")
}

/// Returns whether the lines match `expected`, in which `...` matches any number of lines.
fn matches(expected: &[String], found: &[String]) -> bool {
    match expected.split_first() {
        None => found.is_empty(),
        Some((line, rest)) if line == "..." => {
            (0..=found.len()).any(|skipped| matches(rest, &found[skipped..]))
        }
        Some((line, rest)) => found.first() == Some(line) && matches(rest, &found[1..]),
    }
}

#[test]
fn the_tutorials_commands_print_what_it_says() {
    let folder = Folder::new();
    let [running, stopped, _] = tutorial();
    let mut node = Node::run_by(dev(folder.path()));
    let mut terminal = Terminal::open(folder.path(), &node.address);
    terminal.type_all(&running);
    terminal.type_all(&document("docs/build/consumer-groups.md"));
    terminal.type_all(&document("docs/queues/work-queues.md"));
    node.process.stop("INT").expect("the node stops");
    terminal.type_all(&stopped);
}

#[test]
fn the_readmes_first_record_and_the_tutorials_cluster_work_as_typed() {
    let folder = Folder::new();
    let mut nodes = dev(folder.path()).option("--nodes", "3").spawned();
    nodes.wait_until_printed("\nTry").expect("the nodes start");
    let greeting = nodes.stdout();
    let addresses = addresses(&greeting);
    let mut terminal = Terminal::open(folder.path(), addresses[0]);
    let readme = document("README.md");
    let first =
        blocks(&readme, "sh").into_iter().find(|block| block.contains("highwater produce")).expect("a block");
    let mut printed = String::new();
    for command in first.lines().filter(|line| line.contains("highwater ")) {
        let (code, output) = terminal.type_in(command);
        assert_eq!(code, "0", "{command}: {output}");
        printed = output;
    }
    assert_eq!(printed, "hello, log");
    let [.., cluster] = tutorial();
    terminal.type_all(&readdress(&cluster, &addresses));
}
