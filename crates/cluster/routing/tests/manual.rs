//! Generates the tables of queue settings in `docs/reference/rabbitmq.md`.

use highwater_routing::{Effect, Merge, QUEUE_SETTINGS, QueueSetting};

fn tables() -> String {
    let mut working =
        "| argument | policy key | types | with both | after a change, waiting messages | held ones |\n\
                       | --- | --- | --- | --- | --- | --- |\n"
            .to_owned();
    let mut others = "| argument | policy key | types | has no effect on a queue, because |\n\
                      | --- | --- | --- | --- |\n"
        .to_owned();
    for setting in QUEUE_SETTINGS {
        let (names, merge) = (names(setting), merge(setting.merge));
        match setting.effect {
            Effect::Fixed => working += &format!("| {names} |  | (it cannot change) |  |\n"),
            Effect::Changeable { waiting, held } => {
                working += &format!("| {names} | {merge} | {waiting} | {held} |\n")
            }
            Effect::Moot(reason) => others += &format!("| {names} | {reason} |\n"),
            Effect::Refused(reason) => others += &format!("| {names} | **it is refused:** {reason} |\n"),
        }
    }
    format!("{working}\n{others}")
}

fn names(setting: &QueueSetting) -> String {
    let [argument, key] = [setting.argument, setting.policy_key]
        .map(|name| name.map(|name| format!("`{name}`")).unwrap_or_default());
    let mark = if setting.is_for_operators { " †" } else { "" };
    let types = match setting.types {
        [_, _, _] => "all".to_owned(),
        some => some.iter().map(|one| one.as_str()).collect::<Vec<_>>().join(", "),
    };
    format!("{argument} | {key}{mark} | {types}")
}

fn merge(merge: Merge) -> &'static str {
    match merge {
        Merge::Argument => "the argument",
        Merge::Policy => "the policy",
        Merge::Lower => "the lower",
        Merge::PolicyIfQuorum => "the argument; for a quorum queue, the policy",
        Merge::PolicyIfStream => "the lower; for a stream, the policy",
    }
}

#[test]
fn the_manual_has_the_table_of_settings() {
    highwater_harness::assert_generated("rabbitmq.md", "queue settings", &tables());
}
