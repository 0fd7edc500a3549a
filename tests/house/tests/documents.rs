//! Checks that all links between documents are valid, and that all files and tests named in documents exist.

use std::fs;
use std::path::Path;

use highwater_house::{anchors, code_below, files_with_extension, inline_code, links, prose, root};

#[test]
fn every_link_between_documents_has_a_target() {
    let root = root();
    let mut broken = Vec::new();
    for path in files_with_extension(&root, "md") {
        let document = fs::read_to_string(&path).expect("it was just listed");
        for link in links(&document) {
            let target = match link.path.as_str() {
                "" => path.clone(),
                relative => path.parent().unwrap_or(Path::new("")).join(relative),
            };
            let is_there = match &link.anchor {
                None => target.exists(),
                Some(anchor) => fs::read_to_string(&target).is_ok_and(|text| anchors(&text).contains(anchor)),
            };
            if !is_there {
                let shown = path.strip_prefix(&root).unwrap_or(&path).display();
                let anchor = link.anchor.map(|anchor| format!("#{anchor}")).unwrap_or_default();
                broken.push(format!("{shown}:{}: {}{anchor}", link.line, link.path));
            }
        }
    }
    assert!(broken.is_empty(), "links without a target:\n  {}", broken.join("\n  "));
}

#[test]
fn every_page_is_in_the_index() {
    let docs = root().join("docs");
    let index = docs.join("README.md");
    let listed = links(&fs::read_to_string(&index).expect("the index"));
    let mut missing = files_with_extension(&docs, "md");
    missing.retain(|page| *page != index && !listed.iter().any(|link| docs.join(&link.path) == *page));
    assert!(missing.is_empty(), "docs/README.md has no link to {missing:#?}");
}

#[test]
fn the_manual_can_be_read_in_an_evening() {
    const WORDS_MAX: usize = 42_000;
    let docs = root().join("docs");
    let parts = ["start", "build", "queues", "switch", "operate"];
    let pages = parts.iter().flat_map(|part| files_with_extension(&docs.join(part), "md"));
    let words: usize = pages
        .chain([docs.join("performance.md")])
        .map(|page| fs::read_to_string(page).expect("it was just listed").split_whitespace().count())
        .sum();
    assert!(words <= WORDS_MAX, "the manual has {words} words: shorten it, or move details to the code");
}

#[test]
fn every_source_file_that_a_document_names_exists() {
    let root = root();
    let mut missing = Vec::new();
    let mut found = 0;
    for path in files_with_extension(&root, "md") {
        let document = fs::read_to_string(&path).expect("it was just listed");
        let is_path = |code: &str| code.starts_with("crates/") && !code.contains([' ', '…', '*', '{']);
        for (line, code) in inline_code(&document).filter(|(_, code)| is_path(code)) {
            found += 1;
            if !root.join(code).exists() {
                let shown = path.strip_prefix(&root).unwrap_or(&path).display();
                missing.push(format!("{shown}:{line}: {code}"));
            }
        }
    }
    assert!(missing.is_empty(), "not there:\n  {}", missing.join("\n  "));
    assert!(found > 30, "the index of docs/architecture.md names more than {found} files");
}

#[test]
fn every_test_that_is_named_for_a_rule_exists() {
    let root = root();
    let read = |path: &Path| fs::read_to_string(path).unwrap_or_default();
    let mutants = read(&root.join("crates/base/types/src/mutant.rs"));
    let mut missing = Vec::new();
    let mut found = 0;
    for pieces in code_below(&read(&root.join("docs/internals/rules.md")), "## Tests of the rules") {
        let file = pieces.iter().find(|piece| piece.ends_with(".rs"));
        let source = file.map(|file| match file.starts_with("tests/") {
            true => read(&root.join(file)),
            false => read(&root.join("crates").join(file)),
        });
        for name in pieces.iter().filter(|piece| !piece.contains(['/', '*'])) {
            let is_there = match &source {
                Some(source) => source.contains(&format!("fn {name}(")),
                // If the line contains no file name, `name` is the name of a known bug, such as
                // `ack-before-fsync` for `AckBeforeFsync`.
                None => mutants.contains(&format!("Self::{},", camel_case(name))),
            };
            found += usize::from(is_there);
            missing.extend((!is_there).then(|| format!("{name} in {file:?}")));
        }
    }
    assert!(
        missing.is_empty(),
        "docs/internals/rules.md names tests that do not exist:\n  {}",
        missing.join("\n  ")
    );
    assert!(found > 21, "only {found} tests for 21 rules");
}

fn camel_case(name: &str) -> String {
    let capitalized =
        |word: &str| word.chars().next().map(|first| first.to_uppercase().to_string() + &word[1..]);
    name.split('-').filter_map(capitalized).collect()
}

#[test]
fn prose_is_wrapped_so_that_a_diff_can_show_it() {
    const WIDTH_MAX: usize = 120;
    let mut too_long = Vec::new();
    for path in files_with_extension(&root(), "md") {
        let text = fs::read_to_string(&path).expect("a document");
        // Markdown cannot wrap the rows of a table.
        let long = prose(&text)
            .filter(|(_, line)| line.chars().count() > WIDTH_MAX && !line.trim_start().starts_with('|'));
        too_long.extend(long.map(|(number, _)| format!("{}:{number}", path.display())));
    }
    assert!(too_long.is_empty(), "lines with more than {WIDTH_MAX} characters:\n  {}", too_long.join("\n  "));
}
