//! Reads integer constants from source text, so that a test sees private ones and compiles no crate.
//!
//! Knows decimal numbers, other constants, parentheses and `<< + - * /`. Anything else is an error, never a guess.

use std::path::{Path, PathBuf};

use crate::code_only;

type Operation = fn(u64, u64) -> Option<u64>;

/// The operators, from the lowest precedence to the highest. rustfmt puts spaces around each.
const OPERATORS: [&[(&str, Operation)]; 3] = [
    &[(" << ", |value, bits| value.checked_mul(2_u64.checked_pow(bits.try_into().ok()?)?))],
    &[(" + ", u64::checked_add), (" - ", u64::checked_sub)],
    &[(" * ", u64::checked_mul), (" / ", u64::checked_div)],
];

/// The constants of some source files.
#[derive(Debug, Default)]
pub struct Constants(Vec<Constant>);

#[derive(Debug)]
struct Constant {
    file: PathBuf,
    name: String,
    expression: String,
}

impl Constants {
    /// Adds the constants that a file declares at its top level.
    pub fn add_file(&mut self, file: &Path, source: &str) {
        // Removing comments and strings is slow, so stop after the last declaration.
        let Some(last) = source.rfind("const ") else { return };
        let end = source[last..].find(";\n").map_or(source.len(), |length| last + length + 1);
        let code = code_only(&source[..end]);
        for (at, keyword) in code.match_indices("const ") {
            let before = code[..at].rsplit('\n').next().unwrap_or_default();
            if (before.is_empty() || before.starts_with("pub"))
                && let Some((declaration, _)) = code[at + keyword.len()..].split_once(';')
                && let Some((name, rest)) = declaration.split_once(':')
                && let Some((_, expression)) = rest.split_once('=')
            {
                let expression = expression.split_whitespace().collect::<Vec<_>>().join(" ");
                self.0.push(Constant { file: file.into(), name: name.into(), expression });
            }
        }
    }

    /// Returns the value of an expression such as `2 * avro::NAME_BYTES_MAX`, or the reason why it has none.
    ///
    /// Each word before a `::` names the constant's file or a folder above it. Exactly one constant must match.
    pub fn value(&self, expression: &str) -> Result<u64, String> {
        self.evaluate(expression, None)
    }

    fn evaluate(&self, text: &str, file: Option<&Path>) -> Result<u64, String> {
        let is_outermost = |at: usize| text[..at].matches('(').count() == text[..at].matches(')').count();
        for level in OPERATORS {
            let found = level.iter().flat_map(|&(sign, operation)| {
                text.match_indices(sign).map(move |(at, _)| (at, at + sign.len(), operation))
            });
            let last = found.filter(|&(at, ..)| is_outermost(at)).max_by_key(|&(at, ..)| at);
            if let Some((at, end, operation)) = last {
                let value = operation(self.evaluate(&text[..at], file)?, self.evaluate(&text[end..], file)?);
                return value.ok_or_else(|| format!("`{text}` is out of range"));
            }
        }
        if let Some(inner) = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) {
            return self.evaluate(inner, file);
        }
        text.replace('_', "").parse().or_else(|_| {
            let constant = self.find(text, file)?;
            self.evaluate(&constant.expression, Some(&constant.file))
        })
    }

    /// As in Rust, a plain name in a file means that file's own constant, if there is one.
    fn find(&self, path: &str, file: Option<&Path>) -> Result<&Constant, String> {
        let own = self.0.iter().find(|constant| constant.name == path && Some(&*constant.file) == file);
        let matching: Vec<_> = self.0.iter().filter(|constant| constant.matches(path)).collect();
        match (own, &matching[..]) {
            (Some(constant), _) | (None, &[constant]) => Ok(constant),
            (None, []) => Err(format!("`{path}` is unknown")),
            (None, _) => {
                let files: Vec<_> = matching.iter().map(|constant| &constant.file).collect();
                Err(format!("`{path}` is ambiguous: {files:?}"))
            }
        }
    }
}

impl Constant {
    fn matches(&self, path: &str) -> bool {
        let mut words = path.rsplit("::");
        words.next() == Some(self.name.as_str())
            && words.all(|word| self.file.with_extension("").iter().any(|part| part == word))
    }
}
