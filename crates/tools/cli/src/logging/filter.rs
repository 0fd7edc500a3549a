//! Completes a user's log filter, so that it shows no messages of openraft by accident.
//!
//! openraft logs normal events, such as a stopped group or an unreachable peer, as errors. Its messages are
//! therefore suppressed unless the log filter names openraft. The `consensus` crate logs the important events
//! itself.

const OPENRAFT: &str = "openraft";
/// Suppresses openraft's messages unless the filter names openraft.
pub(super) fn full_filter(filter: &str) -> String {
    if filter.contains(OPENRAFT) { filter.to_owned() } else { format!("{OPENRAFT}=off,{filter}") }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::EnvFilter;

    use super::*;

    #[test]
    fn openraft_is_silent_unless_the_filter_names_it() {
        assert_eq!(full_filter("info"), "openraft=off,info");
        assert_eq!(full_filter("warn,openraft=debug"), "warn,openraft=debug");
        for filter in ["info", "", "warn,highwater_storage=debug", "highwater_broker[call{topic=a}]=debug"] {
            assert!(EnvFilter::try_new(full_filter(filter)).is_ok(), "{filter}");
        }
    }
}
