//! Tests the rendered text against scenario files. `scenarios/{base}.json` contains a view without problems.
//! Each scenario in `{name}.txt` overrides some fields of this view and contains the expected text. With
//! `UPDATE_SCENARIOS=1`, the tests replace the expected text in the files with the actual text. Review the diff
//! before committing it.
//!
//! ```text
//! === name of the scenario
//! width 60                            screen width; unlimited if missing
//! /nodes/2/is_reachable = false       JSON pointer into the view, and the new value
//! ---
//! expected text
//! ```

use std::fmt::Write as _;
use std::path::PathBuf;

use highwater_cli::output::Screen;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::group::{GroupView, lag_table};
use super::node::node_table;
use super::node_progress::NodeProgress;
use super::partition::{PartitionView, partition_table};
use super::plan::Plan;
use super::queue::{QueueView, queue_table};
use super::reassignment::{ReassignmentView, reassignment_table};
use super::reset_plan::ResetPlan;
use super::{ClusterStatus, render_node, render_status};

fn play<View: DeserializeOwned>(name: &str, base: &str, show: impl Fn(View, &Screen) -> String) {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src/views/scenarios");
    let read = |file: String| std::fs::read_to_string(folder.join(file)).expect("a scenario");
    let base: Value = serde_json::from_str(&read(format!("{base}.json"))).expect("JSON");
    let text = read(format!("{name}.txt"));
    let mut shown_now = String::new();
    for scenario in text.split("=== ").skip(1) {
        let (head, expected) = scenario.split_once("---\n").expect("a line of dashes");
        let mut lines = head.lines();
        let title = lines.next().expect("a title");
        let (mut view, mut screen) = (base.clone(), Screen::plain());
        for line in lines {
            if let Some(width) = line.strip_prefix("width ") {
                screen = Screen::of_width(width.parse().expect("a width"));
                continue;
            }
            let (pointer, value) = line.split_once(" = ").expect(line);
            let place = view.pointer_mut(pointer).unwrap_or_else(|| panic!("{title}: no {pointer}"));
            *place = serde_json::from_str(value).unwrap_or_else(|error| panic!("{title}: {line}: {error}"));
        }
        let shown = show(serde_json::from_value(view).expect(title), &screen);
        let shown = format!("{}\n\n", shown.trim_end());
        if std::env::var_os("UPDATE_SCENARIOS").is_none() {
            assert_eq!(shown.trim_end(), expected.trim_end(), "{name}: {title}");
        }
        write!(shown_now, "=== {head}---\n{shown}").expect("a string takes it");
    }
    assert!(!shown_now.is_empty(), "{name} has no scenarios");
    if std::env::var_os("UPDATE_SCENARIOS").is_some() {
        let text = format!("{}\n", shown_now.trim_end());
        std::fs::write(folder.join(format!("{name}.txt")), text).expect("written");
    }
}

#[test]
fn status_shows_problems_first_with_what_to_do() {
    play("status", "status", |status: ClusterStatus, screen| render_status(&status.with_findings(), screen));
}

#[test]
fn nodes_are_listed_and_described() {
    play("nodes", "status", |status: ClusterStatus, screen| {
        let described: Vec<String> = status.nodes.iter().map(|node| render_node(node, screen)).collect();
        format!("{}\n{}", node_table(&status.nodes).render_on(screen), described.last().expect("a node"))
    });
}

#[test]
fn a_partition_shows_lagging_damaged_and_leaving_replicas() {
    play("partition", "partition", |partition: PartitionView, screen| {
        let full = partition.render("orders-0", None, screen);
        format!("{}\n{full}", partition_table(&[partition]).render_on(screen))
    });
}

#[test]
fn a_plan_shows_its_moves_and_their_cost() {
    play("plan", "plan", |plan: Plan, screen| plan.render(screen));
}

#[test]
fn moves_in_progress_show_what_they_wait_for() {
    play("moves", "moves", |moves: Vec<ReassignmentView>, screen| reassignment_table(&moves).render_on(screen));
}

#[test]
fn the_progress_of_a_mode_fits_on_one_line() {
    play("progress", "progress", |progress: NodeProgress, _| progress.summary());
}

#[test]
fn a_group_shows_its_members_and_lag() {
    play("group", "group", |group: GroupView, screen| {
        let described = group.render(screen);
        let first_line = group.render_lag(screen).lines().next().expect("a summary").to_owned();
        format!("{described}\n{first_line}\n\n{}", lag_table(&[group]).render_on(screen))
    });
}

#[test]
fn a_queue_shows_who_holds_its_messages_and_why_others_failed() {
    play("queue", "queue", |queue: QueueView, screen| {
        format!("{}\n{}", queue.render(screen), queue_table(&[queue.summary]).render_on(screen))
    });
}

#[test]
fn a_reset_shows_the_change_in_each_partition() {
    play("reset", "reset", |plan: ResetPlan, screen| plan.render(screen));
}

/// Collects all field names in a JSON value.
fn names(value: &Value, found: &mut std::collections::BTreeSet<String>) {
    match value {
        Value::Object(fields) => fields.iter().for_each(|(name, value)| {
            found.insert(name.clone());
            names(value, found);
        }),
        Value::Array(values) => values.iter().for_each(|value| names(value, found)),
        _ => {}
    }
}

#[test]
fn every_json_field_is_documented() {
    let document = include_str!("../../../../../docs/reference/json-output.md");
    let mut found = std::collections::BTreeSet::new();
    for view in ["status", "partition", "plan", "moves", "progress", "group", "queue", "reset"] {
        let path = format!("{}/src/views/scenarios/{view}.json", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).expect("a scenario");
        names(&serde_json::from_str(&text).expect("JSON"), &mut found);
    }
    let missing: Vec<_> = found.into_iter().filter(|name| !document.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "docs/reference/json-output.md does not say what {missing:?} are");
}
