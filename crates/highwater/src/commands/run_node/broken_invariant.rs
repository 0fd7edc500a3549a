//! Ends the process when an assertion of the replication fails.
//!
//! A panic ends only its task. Without its elections, pings or checkpoints, the node would still look alive to the others.
//! A panic elsewhere fails one call, and must not let a client stop the node.

use highwater_types::exit_code::BROKEN_INVARIANT;

/// The beginnings of the source files that hold a replica's state.
pub(super) const REPLICATION: [&str; 3] =
    ["crates/log/consensus/src", "crates/log/storage/src/raft_log", "crates/log/storage/src/store"];

pub(super) fn exit_on_panic_in(sources: &'static [&'static str]) {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        if let Some(at) = panic.location().filter(|at| sources.iter().any(|source| at.file().contains(source)))
        {
            let reason = panic.payload_as_str().unwrap_or_default();
            tracing::error!(%at, reason, "the node stops because of a bug, before it can harm any record; start it again, and report this line");
            std::process::exit(BROKEN_INVARIANT);
        }
    }));
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Command;

    use super::*;

    /// Tells the test that it runs as its own child, and whether its file counts.
    const ROLE: &str = "BROKEN_INVARIANT_ROLE";

    #[test]
    fn a_panic_on_any_thread_ends_the_process_only_if_it_is_in_the_named_sources() {
        if let Ok(role) = std::env::var(ROLE) {
            exit_on_panic_in(if role == "named" { &[file!()] } else { &REPLICATION });
            std::thread::spawn(|| panic!("an invariant is broken")).join().expect_err("it panics");
            return;
        }
        let name = std::thread::current().name().expect("the test's name").to_owned();
        for (role, code) in [("named", BROKEN_INVARIANT), ("other", 0)] {
            let child = Command::new(std::env::current_exe().unwrap()).arg(&name).env(ROLE, role).output();
            assert_eq!(child.unwrap().status.code(), Some(code), "{role}");
        }
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        assert!(REPLICATION.iter().all(|source| root.join(source).is_dir()), "a folder has moved");
    }
}
