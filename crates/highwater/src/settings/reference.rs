//! Generates the tables of `docs/reference/settings.md`, and checks the manual's table of Kafka's names.

use highwater_harness::{assert_generated, markdown_table};
use highwater_types::dynamic_settings::{CLUSTER_SETTINGS, GROUP_SETTINGS, settings_of_nodes_only};
use highwater_types::server_properties;
use highwater_types::topic_config::{self, Setting, SettingType};

use super::definitions::SETTINGS;
use super::setting::Default;

const HEAD: [&str; 4] = ["setting", "default", "values", "meaning"];

#[test]
fn the_reference_has_every_setting_of_a_node() {
    let rows = SETTINGS.iter().map(|setting| {
        let default = match setting.default {
            Default::Required => "required".to_owned(),
            Default::Unset => String::new(),
            Default::Is(default) => code(default),
        };
        [code(setting.name), default, setting.kind.takes().to_string(), setting.documentation.to_owned()]
    });
    assert_generated("settings.md", "node", &markdown_table(HEAD, rows));
}

#[test]
fn the_reference_has_every_setting_that_can_change_while_the_cluster_runs() {
    let of_topics = topic_config::SETTINGS.iter().chain(topic_config::SCHEMA_SETTINGS);
    assert_generated("settings.md", "topic", &table(of_topics.chain([topic_config::KEYED])));
    assert_generated("settings.md", "ignored", &table(topic_config::SETTINGS_WITHOUT_EFFECT.iter()));
    assert_generated("settings.md", "cluster", &table(CLUSTER_SETTINGS.iter().chain(settings_of_nodes_only())));
    assert_generated("settings.md", "group", &table(GROUP_SETTINGS.iter()));
}

#[test]
fn each_of_kafkas_names_leads_to_a_setting_and_has_a_row_in_the_manual() {
    let page = include_str!("../../../../docs/switch/kafka.md");
    for (kafkas, ours) in server_properties::NAMES {
        assert!(SETTINGS.iter().any(|setting| setting.name == ours), "there is no setting {ours}");
        let has_both =
            |row: &str| row.starts_with('|') && row.contains(&code(kafkas)) && row.contains(&code(ours));
        assert!(page.lines().any(has_both), "docs/switch/kafka.md has no row with {kafkas} and {ours}");
    }
}

fn table(settings: impl Iterator<Item = &'static Setting>) -> String {
    let mut rows: Vec<_> = settings
        .map(|setting| {
            [code(setting.name), code(setting.default), values(setting.kind), setting.documentation.to_owned()]
        })
        .collect();
    rows.sort();
    markdown_table(HEAD, rows)
}

fn values(kind: SettingType) -> String {
    match kind {
        SettingType::Number { min, max: i64::MAX } => format!("{min} or more"),
        SettingType::Number { min, max } => format!("{min} to {max}"),
        SettingType::Ratio => "0 to 1".to_owned(),
        SettingType::Replicas => "`*`, or a list of `partition:broker`".to_owned(),
        SettingType::Name => "a name".to_owned(),
        SettingType::Text => "a text".to_owned(),
        SettingType::Choice { supported, .. } => {
            let shown = |word: &&str| if word.is_empty() { "empty".to_owned() } else { code(word) };
            supported.iter().map(shown).collect::<Vec<_>>().join(", ")
        }
    }
}

fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}
