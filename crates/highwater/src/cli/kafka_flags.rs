//! Tips for the flags of Kafka's tools. For those, clap would only suggest a flag that is spelled alike.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// The start of a command, a flag that the command lacks, and the tip. The first match applies.
const TIPS: [(&str, &str, &str); 10] = [
    ("highwater kafka", "--bootstrap-server", "name Kafka with --from"),
    ("highwater", "--bootstrap-server", "use --server with the node's gRPC port, which is 7400 by default"),
    ("highwater topic", "--topic", TOPIC),
    ("highwater produce", "--topic", TOPIC),
    ("highwater consume", "--topic", TOPIC),
    ("highwater group", "--group", "name the group without a flag"),
    ("highwater topic alter", "--partitions", "use `highwater topic add-partitions TOPIC --total N`"),
    ("highwater consume", "--from-beginning", "use --from earliest"),
    ("highwater consume", "--max-messages", "use --count"),
    ("highwater group reset", "--to-earliest", "use --to earliest"),
];
const TOPIC: &str = "name the topic without a flag";

/// Replaces clap's tips if the error is about one of Kafka's flags.
pub(super) fn with_tip(mut error: clap::Error) -> clap::Error {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    // Only the usage line says which command has failed.
    let (flag, usage) = (context(ContextKind::InvalidArg), context(ContextKind::Usage));
    let found = TIPS.iter().find(|(command, kafkas, _)| *kafkas == flag && usage.contains(command));
    if let (ErrorKind::UnknownArgument, Some((_, _, tip))) = (error.kind(), found) {
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_flag_gets_its_tip() {
        for (start, flag, tip) in TIPS {
            let mut command = &crate::cli::command();
            let mut words: Vec<_> = start.split(' ').collect();
            for word in &words[1..] {
                command = command.find_subcommand(word).expect("the command exists");
            }
            // A tip for a group of commands is tried with the group's first command.
            while let Some(first) = command.get_subcommands().next() {
                words.push(first.get_name());
                command = first;
            }
            words.push(flag);
            let error = crate::cli::command().try_get_matches_from(&words).expect_err("the flag is unknown");
            let message = with_tip(error).to_string();
            assert!(message.contains(tip), "{words:?}: {message}");
        }
    }
}
