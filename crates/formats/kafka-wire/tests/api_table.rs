//! Generates the table of supported APIs in `docs/reference/kafka.md`.

use highwater_harness::{assert_generated, markdown_table};
use highwater_kafka_wire::Api;

#[test]
fn the_documented_apis_and_versions_are_the_supported_ones() {
    let mut apis: Vec<&Api> = Api::ALL.iter().collect();
    apis.sort_by_key(|api| api.name());
    let rows = apis.into_iter().map(|api| {
        let (first, last) = (*api.versions().start(), *api.versions().end());
        [api.name().to_owned(), if first == last { first.to_string() } else { format!("{first} to {last}") }]
    });
    assert_generated("kafka.md", "apis", &markdown_table(["API", "versions"], rows));
}
