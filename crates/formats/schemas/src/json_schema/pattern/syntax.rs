//! Translates the regular expressions of JavaScript, which JSON Schema uses, to those of Rust.

const DIGIT: &str = "0-9";
const WORD: &str = "0-9A-Za-z_";
const SPACE: &str = r"\t-\r \xA0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000\uFEFF";
const EVERYTHING: &str = r"\x00-\x{10FFFF}";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Match,
    NoMatch,
}

/// Returns searches that together decide the pattern, if automata can. Lookaheads at the start, as in `^(?!tmp).+`, are
/// the most common ones, and become searches of their own.
pub(super) fn translate(source: &str) -> Option<Vec<(String, Outcome)>> {
    let mut translator = Translator { rest: source };
    let anchor = if translator.eat("^") { "^" } else { "" };
    let mut searches = Vec::new();
    while !anchor.is_empty()
        && let Some(outcome) = translator.lookahead()
    {
        searches.push((format!("^(?:{}", translator.group()?.text), outcome));
    }
    let rest = translator.group()?;
    if rest.has_alternatives && !searches.is_empty() {
        return None;
    }
    searches.push((format!("{anchor}{}", rest.text), Outcome::Match));
    Some(searches)
}

struct Translator<'a> {
    rest: &'a str,
}

struct Group {
    text: String,
    has_alternatives: bool,
}

impl Translator<'_> {
    fn lookahead(&mut self) -> Option<Outcome> {
        if self.eat("(?=") { Some(Outcome::Match) } else { self.eat("(?!").then_some(Outcome::NoMatch) }
    }

    /// Translates up to the end, or up to and with a parenthesis that it did not open.
    fn group(&mut self) -> Option<Group> {
        let (mut text, mut has_alternatives, mut depth) = (String::new(), false, 0);
        while depth >= 0
            && let Some(character) = self.take()
        {
            has_alternatives |= character == '|' && depth == 0;
            match character {
                '\\' if self.eat("b") => text += r"(?-u:\b)",
                '\\' if self.eat("B") => text += r"(?-u:\B)",
                '\\' => text += &self.escape()?,
                '[' => text += &self.class()?,
                '.' => text += r"[^\n\r\u2028\u2029]",
                '{' if !self.rest.starts_with(|next: char| next.is_ascii_digit()) => text += r"\{",
                '(' => {
                    let is_named =
                        self.rest.strip_prefix("?<").is_some_and(|name| !name.starts_with(['=', '!']));
                    if is_named || self.rest.starts_with("?P<") {
                        self.rest = self.rest.split_once('>')?.1;
                    } else if self.rest.starts_with('?') && !self.eat("?:") {
                        return None;
                    }
                    depth += 1;
                    text += "(?:";
                }
                ')' => {
                    depth -= 1;
                    text.push(')');
                }
                _ => text.push(character),
            }
        }
        Some(Group { text, has_alternatives })
    }

    /// In JavaScript, classes do not nest and have no operators, and the `-` in `[\w-.]` stands for itself.
    fn class(&mut self) -> Option<String> {
        let (negation, opposite) = if self.eat("^") { ("^", "") } else { ("", "^") };
        if self.eat("]") {
            return Some(format!("[{opposite}{EVERYTHING}]"));
        }
        let mut text = format!("[{negation}");
        while !self.rest.is_empty() {
            if self.eat("]") {
                return Some(text + "]");
            }
            let first = self.class_member()?;
            text += &first;
            if !self.rest.starts_with("-]") && self.rest != "-" && self.eat("-") {
                let last = self.class_member()?;
                text += if first.starts_with('[') || last.starts_with('[') { r"\-" } else { "-" };
                text += &last;
            }
        }
        Some(text)
    }

    fn class_member(&mut self) -> Option<String> {
        match self.take()? {
            '\\' => self.escape(),
            character => Some(literal(character.into())),
        }
    }

    /// Translates what follows a backslash. A set of characters is returned in brackets.
    fn escape(&mut self) -> Option<String> {
        let Some(letter) = self.take() else { return Some("\\".to_owned()) };
        let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
        Some(match letter {
            'd' | 'D' => format!("[{negation}{DIGIT}]"),
            'w' | 'W' => format!("[{negation}{WORD}]"),
            's' | 'S' => format!("[{negation}{SPACE}]"),
            'p' | 'P' => format!(r"[\{letter}{{{}}}]", self.in_braces()?),
            'u' if self.rest.starts_with('{') => literal(u32::from_str_radix(self.in_braces()?, 16).ok()?),
            'u' => literal(char::from_u32(self.hex(4)?)?.into()),
            'x' => literal(self.hex(2)?),
            'c' => literal(u32::from(self.take()?) % 32),
            'b' => literal(0x08),
            '0' => literal(0),
            'f' | 'n' | 'r' | 't' | 'v' => format!(r"\{letter}"),
            _ if letter.is_ascii_alphanumeric() => return None,
            _ => literal(letter.into()),
        })
    }

    fn in_braces(&mut self) -> Option<&str> {
        let (inner, rest) = self.rest.strip_prefix('{')?.split_once('}')?;
        self.rest = rest;
        Some(inner)
    }

    fn hex(&mut self, length: usize) -> Option<u32> {
        let (digits, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        u32::from_str_radix(digits, 16).ok()
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).inspect(|rest| self.rest = rest).is_some()
    }

    fn take(&mut self) -> Option<char> {
        self.rest.chars().next().inspect(|first| self.rest = &self.rest[first.len_utf8()..])
    }
}

fn literal(code: u32) -> String {
    format!(r"\x{{{code:X}}}")
}
