//! Keeps the parts of the manual current that are generated from the code.
//!
//! Such a part stands between the lines `<!-- generated: NAME -->` and `<!-- end -->`.

use std::fs::File;
use std::io::{Read as _, Seek as _, Write as _};
use std::path::Path;

const UPDATE_VARIABLE: &str = "UPDATE_REFERENCE";

/// Returns whether this run rewrites the generated parts instead of checking them.
pub fn updates_reference() -> bool {
    std::env::var_os(UPDATE_VARIABLE).is_some()
}

/// Asserts that the part `name` of a page in `docs/reference` is `text`. With `UPDATE_REFERENCE=1`, writes it instead.
pub fn assert_generated(page: &str, name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference").join(page);
    let mut file = File::options().read(true).write(updates_reference()).open(path).expect("the page exists");
    // Other tests write other parts of the same page.
    file.lock().expect("the page can be locked");
    let mut document = String::new();
    file.read_to_string(&mut document).expect("the page is text");
    let begin = format!("<!-- generated: {name} -->\n\n");
    let start = document.find(&begin).unwrap_or_else(|| panic!("{page} lacks {begin}")) + begin.len();
    let end = start + document[start..].find("\n<!-- end -->").expect("the part ends");
    if updates_reference() {
        document.replace_range(start..end, text);
        file.set_len(0).and_then(|()| file.rewind()).expect("the page can be emptied");
        return file.write_all(document.as_bytes()).expect("the page can be written");
    }
    let written = &document[start..end];
    let difference = text.lines().zip(written.lines()).find(|(current, written)| current != written);
    assert!(
        written == text,
        "docs/reference/{page} is outdated: run this test with {UPDATE_VARIABLE}=1\n{difference:#?}"
    );
}

/// Returns a table in Markdown.
pub fn markdown_table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let line = |cells: [String; N]| format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "));
    [head.map(str::to_owned), head.map(|_| "---".to_owned())].into_iter().chain(rows).map(line).collect()
}
