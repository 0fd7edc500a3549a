//! Runs a test alone in a process, because it reads the log or measures the memory of the whole process.

use std::any::type_name_of_val;
use std::env;
use std::process::Command;

/// Set in the process that runs a single test.
const IS_ALONE: &str = "HIGHWATER_TEST_IS_ALONE";

/// Runs `test` in a new process, and returns true if it passed there. Returns false in that new process. A test calls
/// this first, with itself, and returns if the result is true.
pub(crate) fn passed_in_own_process(test: impl Fn()) -> bool {
    if env::var_os(IS_ALONE).is_some() {
        return false;
    }
    let (_program, name) = type_name_of_val(&test).split_once("::").expect("the path of a function");
    let mut command = Command::new(env::current_exe().expect("this program"));
    // By default, glibc keeps large freed blocks for the thread that had them. The peak would then depend on which threads
    // happen to allocate, and not on what the node holds.
    command.env("MALLOC_MMAP_THRESHOLD_", "1048576");
    let output = command.args(["--exact", name, "--nocapture"]).env(IS_ALONE, "1").output().expect("it runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    for (_test, reason) in errors.lines().filter_map(|line| line.strip_prefix("skipped: ")?.split_once(": ")) {
        highwater_harness::skip(reason);
    }
    #[allow(clippy::print_stdout, reason = "the output belongs to the calling test")]
    {
        println!("{printed}{errors}");
    }
    assert!(output.status.success(), "{name} failed in its own process");
    // A name that matches no test would succeed too.
    assert!(printed.contains("test result: ok. 1 passed"), "no test is called {name}");
    true
}
