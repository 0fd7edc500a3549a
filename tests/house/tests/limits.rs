//! Checks the limits in docs/ against their constants. With `UPDATE_LIMITS=1`, it rewrites the figures instead.
//!
//! A comment at the end of a line has an expression for each figure of that line, or `_` if no constant holds it:
//!
//! ```text
//! | leases | 12 hours; 65,536 per queue <!-- limits: SHARE_LEASE_MS_MAX, SHARE_LEASES_MAX --> |
//! ```
//!
//! The word after a figure is its unit. `1/16`, `0.3.0` and `HTTP/2` are not figures.

use std::path::Path;
use std::{env, fs};

use highwater_house::{Constants, files_with_extension, root};

const MARK: &str = "<!-- limits: ";
const HOUR_MS: u64 = 60 * 60 * 1000;
/// Constants count bytes or milliseconds.
const UNITS: [(&str, u64); 9] = [
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("million", 1_000_000),
    ("second", 1000),
    ("minute", 60 * 1000),
    ("hour", HOUR_MS),
    ("day", 24 * HOUR_MS),
    ("year", 365 * 24 * HOUR_MS),
];
const PUNCTUATION: [char; 6] = [',', '.', ';', ':', '(', ')'];

#[test]
fn every_documented_limit_equals_its_constant() {
    let constants = constants_of_the_product();
    let updates = env::var("UPDATE_LIMITS").is_ok_and(|value| value == "1");
    let mut wrong = Vec::new();
    let mut marked = 0;
    for path in files_with_extension(&root().join("docs"), "md") {
        let page = fs::read_to_string(&path).unwrap();
        marked += page.matches(MARK).count();
        let mut lines: Vec<_> = page.split('\n').map(str::to_owned).collect();
        for (number, line) in (1..).zip(&mut lines) {
            match with_current_figures(line, &constants) {
                Ok(current) if updates || current == *line => *line = current,
                Ok(current) => {
                    wrong.push(format!("{}:{number}: UPDATE_LIMITS=1 writes {current}", path.display()))
                }
                Err(reason) => wrong.push(format!("{}:{number}: {reason}", path.display())),
            }
        }
        let updated = lines.join("\n");
        if updated != page {
            fs::write(&path, updated).unwrap();
        }
    }
    assert!(wrong.is_empty(), "limits that do not match the code:\n  {}", wrong.join("\n  "));
    assert!(marked > 50, "only {marked} lines name their constants");
}

#[test]
fn figures_are_rewritten_in_their_units() {
    let comment = "<!-- limits: MESSAGE, _, b::SIZE - 2 - 1, WAIT_MS --> |";
    let line = format!("| 1 MiB of 1/16, 7 or 8, for 9 hours. {comment}");
    let expected = format!("| 15.75 MiB of 1/16, 7 or 1,000,002, for 3 hours. {comment}");
    assert_eq!(with_current_figures(&line, &samples()), Ok(expected));
}

#[test]
fn a_figure_without_one_exact_value_is_an_error() {
    for (text, expressions, reason) in [
        ("1", "GONE", "unknown"),
        ("1", "CALLED", "unknown"),
        ("1", "SIZE", "ambiguous"),
        ("1 and 2", "MESSAGE", "2 figures"),
        ("1 GiB", "MESSAGE", "smaller unit"),
    ] {
        let error = with_current_figures(&format!("{text} {MARK}{expressions} -->"), &samples()).unwrap_err();
        assert!(error.contains(reason), "{expressions}: {error}");
    }
}

fn samples() -> Constants {
    let mut constants = Constants::default();
    for (file, source) in [
        ("a.rs", "const SIZE: u64 = 16 << 20;\npub const MESSAGE: u64 =\n    SIZE - (256 << 10);"),
        ("b/lib.rs", "const SIZE: u64 = 5 + 1_000 * 1000;\nconst WAIT_MS: u64 = 7_200_000 / 2 * 3;"),
        ("c.rs", "// const GONE: u64 = 1;\nconst CALLED: u64 = double(1);"),
    ] {
        constants.add_file(Path::new(file), source);
    }
    constants
}

fn constants_of_the_product() -> Constants {
    let crates = root().join("crates");
    let mut constants = Constants::default();
    for path in files_with_extension(&crates, "rs") {
        let file = path.strip_prefix(&crates).unwrap();
        if file.with_extension("").iter().all(|part| part != "tests" && part != "examples") {
            constants.add_file(file, &fs::read_to_string(&path).unwrap());
        }
    }
    constants
}

fn with_current_figures(line: &str, constants: &Constants) -> Result<String, String> {
    let Some((text, comment)) = line.split_once(MARK) else { return Ok(line.to_owned()) };
    let (expressions, _) = comment.split_once(" -->").ok_or("the comment does not end")?;
    let expressions: Vec<_> = expressions.split(", ").collect();
    let mut words: Vec<_> = text.split(' ').map(str::to_owned).collect();
    let places: Vec<_> =
        (0..words.len()).filter(|&at| is_figure(words[at].trim_matches(PUNCTUATION))).collect();
    if places.len() != expressions.len() {
        return Err(format!("{} figures, but {} expressions", places.len(), expressions.len()));
    }
    for (at, expression) in places.into_iter().zip(expressions).filter(|&(_, expression)| expression != "_") {
        let unit = words.get(at + 1).map_or("", |word| word.trim_matches(PUNCTUATION));
        let current = figure(constants.value(expression)?, unit)?;
        words[at] = words[at].replace(words[at].trim_matches(PUNCTUATION), &current);
    }
    Ok(format!("{}{MARK}{comment}", words.join(" ")))
}

fn is_figure(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_digit()) && word.replace(',', "").parse::<f64>().is_ok()
}

/// Writes a value with up to two decimals, and never rounds.
fn figure(value: u64, unit: &str) -> Result<String, String> {
    let size = UNITS.iter().find(|(name, _)| *name == unit.trim_end_matches('s')).map_or(1, |&(_, size)| size);
    let rest = value % size * 100;
    if !rest.is_multiple_of(size) {
        return Err(format!("{value} needs a smaller unit than {unit}"));
    }
    let mut whole = (value / size).to_string();
    for at in (1..whole.len().saturating_sub(2)).rev().step_by(3) {
        whole.insert(at, ',');
    }
    Ok(format!("{whole}.{:02}", rest / size).trim_end_matches('0').trim_end_matches('.').to_owned())
}
