//! Completes a user's log filter, so that the names of a released version still select the same messages.
//!
//! openraft logs normal events, such as a stopped group or an unreachable peer, as errors. Its messages are
//! therefore suppressed unless the log filter names openraft. The `consensus` crate logs the important events
//! itself.

const OPENRAFT: &str = "openraft";
/// The crates that a level for `highwater_server` also applies to.
const SERVER_PARTS: [&str; 6] = ["gateway", "listener", "queues", "grpc_api", "kafka_api", "amqp_api"];
/// The start of a module's path in 0.5.0, and today. Modules that log nothing are left out.
const MOVED: [(&str, &str); 5] = [
    ("highwater_broker::", "highwater_node_runtime::"),
    // Without the colons, this would also select `highwater_admin_cli`.
    ("highwater_broker::admin::", "highwater_admin::"),
    ("highwater_broker::backups", "highwater_restore_points"),
    ("highwater_gateway::calls::", "highwater_readers::"),
    ("highwater::", "highwater_admin_cli::"),
];

/// Adds the directives that a user's filter implies. They come first, so that the user's own win.
pub(super) fn full_filter(filter: &str) -> String {
    let levels = filter.split(',').filter_map(|directive| directive.trim().strip_prefix("highwater_server="));
    let parts: String =
        levels.flat_map(|level| SERVER_PARTS.map(|part| format!("highwater_{part}={level},"))).collect();
    let filter = parts + filter;
    silence_openraft(&(for_moved_modules(&filter) + &filter))
}

/// Repeats each directive that selects moved modules, with their new path.
fn for_moved_modules(filter: &str) -> String {
    let directives = filter.split(',').map(str::trim);
    let mut directives: Vec<(&str, &str)> =
        directives.map(|text| text.split_at(text.find(['[', '=']).unwrap_or(text.len()))).collect();
    // A directive selects every path that starts with its target, and the longest target wins. If two targets become
    // equal here, the later one wins.
    directives.sort_by_key(|(target, _)| target.len());
    let mut implied = String::new();
    for (old, new) in MOVED {
        let is_named_anew =
            directives.iter().any(|(target, _)| new.starts_with(target) && !old.starts_with(target));
        for (target, level) in &directives {
            if let Some(module) = target.strip_prefix(old) {
                implied += &format!("{new}{module}{level},");
            } else if old.starts_with(target) && !new.starts_with(target) && !is_named_anew {
                implied += &format!("{new}{level},");
            }
        }
    }
    implied
}

/// Suppresses openraft's messages unless the filter names openraft.
fn silence_openraft(filter: &str) -> String {
    if filter.contains(OPENRAFT) { filter.to_owned() } else { format!("{OPENRAFT}=off,{filter}") }
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::EnvFilter;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn a_level_for_the_server_applies_to_its_parts_unless_they_have_their_own() {
        let filter = EnvFilter::new(full_filter("highwater_queues=warn,highwater_server=debug")).to_string();
        assert!(
            filter.contains("highwater_kafka_api=debug") && !filter.contains("highwater_queues=debug"),
            "{filter}"
        );
    }

    /// `Targets` chooses among directives as `EnvFilter` does, and can be asked without an event.
    fn shows(filter: &str, module: &str, level: Level) -> bool {
        filter.parse::<Targets>().expect("a valid filter").would_enable(module, &level)
    }

    #[test]
    fn a_moved_module_has_the_level_of_its_released_path() {
        let modules = [
            ("highwater_broker::upkeep::drain_nodes", "highwater_node_runtime::upkeep::drain_nodes"),
            ("highwater_broker::replicas::start", "highwater_node_runtime::replicas::start"),
            ("highwater_broker::admin::balancer", "highwater_admin::balancer"),
            ("highwater_broker::backups", "highwater_restore_points"),
            ("highwater_broker::backups::sweep", "highwater_restore_points::sweep"),
            ("highwater_gateway::calls::poll::member", "highwater_readers::poll::member"),
            ("highwater::commands::apply::at_start", "highwater_admin_cli::commands::apply::at_start"),
        ];
        let filters = [
            "info",
            "warn,highwater=debug",
            "info,highwater_broker=debug",
            "info,highwater_broker=off",
            "warn,highwater_broker",
            "highwater_broker=warn,highwater=debug",
            "info,highwater_broker::admin=debug,highwater_broker=error",
            "info,highwater_broker::upkeep=debug,highwater_broker::admin::balancer=off",
            "info,highwater_broker::backups=debug,highwater_broker::backups::sweep=warn",
            "warn,highwater_gateway=debug",
            "info,highwater_gateway::calls::poll=debug,highwater_gateway::calls=warn",
            "warn,highwater::commands=debug",
        ];
        for filter in filters {
            for (old, new) in modules {
                for level in [Level::ERROR, Level::WARN, Level::INFO, Level::DEBUG, Level::TRACE] {
                    let (today, released) =
                        (shows(&full_filter(filter), new, level), shows(filter, old, level));
                    assert_eq!(today, released, "{level} of {new} with {filter}");
                }
            }
        }
    }

    #[test]
    fn a_level_for_the_server_applies_to_the_readers() {
        assert!(shows(&full_filter("warn,highwater_server=debug"), "highwater_readers::poll", Level::DEBUG));
    }

    #[test]
    fn a_level_for_a_new_crate_wins_over_that_of_its_origin() {
        let filter = full_filter("highwater_node_runtime=warn,highwater_broker=debug");
        assert!(!shows(&filter, "highwater_node_runtime::upkeep", Level::INFO), "{filter}");
        assert!(shows(&filter, "highwater_admin::balancer", Level::DEBUG), "{filter}");
    }

    #[test]
    fn openraft_is_silent_unless_the_filter_names_it() {
        assert_eq!(silence_openraft("info"), "openraft=off,info");
        assert_eq!(silence_openraft("warn,openraft=debug"), "warn,openraft=debug");
        for filter in ["info", "", "warn,highwater_storage=debug", "highwater_broker[call{topic=a}]=debug"] {
            assert!(EnvFilter::try_new(full_filter(filter)).is_ok(), "{filter}");
        }
    }
}
