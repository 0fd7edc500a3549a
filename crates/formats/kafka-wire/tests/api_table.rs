//! Compares the table of supported APIs in `docs/kafka.md` with the code. `UPDATE_KAFKA_APIS=1` rewrites the table.

use std::env;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use highwater_kafka_wire::Api;

const FIRST_LINE: &str = "| API | versions |\n| --- | --- |\n";

fn table() -> String {
    let mut apis: Vec<&Api> = Api::ALL.iter().collect();
    apis.sort_by_key(|api| api.name());
    let mut table = FIRST_LINE.to_owned();
    for api in apis {
        let (first, last) = (*api.versions().start(), *api.versions().end());
        let versions = if first == last { first.to_string() } else { format!("{first} to {last}") };
        writeln!(table, "| {} | {versions} |", api.name()).expect("written to a string");
    }
    table
}

#[test]
fn the_documented_apis_and_versions_are_the_supported_ones() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/kafka.md");
    let page = fs::read_to_string(&path).expect("the page exists");
    let start = page.find(FIRST_LINE).expect("the page has the table");
    let end = page[start..].find("\n\n").map_or(page.len(), |length| start + length + 1);
    if env::var_os("UPDATE_KAFKA_APIS").is_some() {
        fs::write(&path, [&page[..start], &table(), &page[end..]].concat()).expect("the page is writable");
        return;
    }
    assert_eq!(page[start..end], table(), "update the table with UPDATE_KAFKA_APIS=1");
}
