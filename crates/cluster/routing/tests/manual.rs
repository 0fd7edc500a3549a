//! Checks that the manual shows the table of queue settings. With `UPDATE_SETTINGS=1`, writes it there.

use highwater_routing::{Effect, Merge, QUEUE_SETTINGS, QueueSetting};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/policies.md");
const BEGIN: &str = "<!-- settings -->\n\n";
const END: &str = "\n<!-- end -->";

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
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (before, rest) = page.split_once(BEGIN).unwrap();
    let (shown, after) = rest.split_once(END).unwrap();
    if std::env::var_os("UPDATE_SETTINGS").is_some() {
        return std::fs::write(PAGE, format!("{before}{BEGIN}{}{END}{after}", tables())).unwrap();
    }
    assert_eq!(shown, tables(), "run this test with UPDATE_SETTINGS=1");
}
