//! The terminal that text is printed to, with its size and color support. Pipes and files have neither.

use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd;

use highwater_system::os::terminal_size;

use super::escaped;

/// Severity of printed text, shown as its color. Colors may be disabled, so the words must also make the
/// severity clear.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    /// Green.
    Good,
    /// Yellow, for information that is not a problem.
    Notice,
    /// Red.
    Bad,
}

/// What the receiver of the output can show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Screen {
    width: Option<usize>,
    height: Option<usize>,
    has_colours: bool,
}

impl Screen {
    /// Returns the screen connected to stdout. `NO_COLOR` and `TERM=dumb` disable colors.
    pub fn stdout() -> Self {
        let out = io::stdout();
        if !out.is_terminal() {
            return Self::plain();
        }
        let screen = width_of(&out).map_or_else(Self::plain, Self::of_width);
        Self { height: height_of(&out), has_colours: has_colours(), ..screen }
    }

    /// Returns a screen of unlimited width without colors.
    pub fn plain() -> Self {
        Self { width: None, height: None, has_colours: false }
    }

    /// Returns a screen of this many columns without colors.
    pub fn of_width(width: usize) -> Self {
        Self { width: Some(width), ..Self::plain() }
    }

    /// Returns the width in columns, or `None` if it is unlimited.
    pub fn width(&self) -> Option<usize> {
        self.width
    }

    /// Colors a text, if the screen has colors.
    pub fn paint(&self, text: &str, tone: Option<Tone>) -> String {
        let colour = match tone {
            Some(Tone::Good) => 32,
            Some(Tone::Notice) => 33,
            Some(Tone::Bad) => 31,
            None => return text.to_owned(),
        };
        if self.has_colours { format!("\u{1b}[{colour}m{text}\u{1b}[0m") } else { text.to_owned() }
    }

    /// Wraps text between words and indents each line. Words longer than a line are not split.
    pub fn wrap(&self, text: &str, indent: usize) -> String {
        let width = self.width.unwrap_or(usize::MAX);
        let mut lines = String::new();
        let mut used = 0;
        for word in escaped(text).split(' ') {
            let length = word.chars().count();
            if used > 0 && used + 1 + length <= width {
                lines.push(' ');
                used += 1 + length;
            } else {
                if used > 0 {
                    lines.push('\n');
                }
                lines.push_str(&" ".repeat(indent));
                used = indent + length;
            }
            lines.push_str(word);
        }
        lines.push('\n');
        lines
    }

    /// Adds control sequences so that the text overwrites the previously printed text. If the text is too long
    /// for the screen, its last line shows how many lines were omitted.
    pub fn in_place(&self, text: &str) -> String {
        let lines: Vec<&str> = text.lines().collect();
        let fit = self.height.map_or(lines.len(), |height| height.saturating_sub(1).max(1));
        let mut shown = "\u{1b}[H".to_owned();
        let whole = if lines.len() > fit { fit - 1 } else { lines.len() };
        for line in &lines[..whole] {
            shown.push_str(&format!("{line}\u{1b}[K\n"));
        }
        if lines.len() > whole {
            shown.push_str(&format!("and {} more lines\u{1b}[K\n", lines.len() - whole));
        }
        shown.push_str("\u{1b}[J");
        shown
    }

    /// Formats a name followed by wrapped text. All lines of the text start at column `width`.
    pub fn fact(&self, name: &str, width: usize, text: &str) -> String {
        let lines = self.wrap(text, width);
        format!("{name:<width$}{}", &lines[width..])
    }
}

pub(super) fn width_of(terminal: &impl AsFd) -> Option<usize> {
    Some(terminal_size(terminal.as_fd())?.columns).filter(|width| *width > 0)
}

fn height_of(terminal: &impl AsFd) -> Option<usize> {
    Some(terminal_size(terminal.as_fd())?.rows).filter(|height| *height > 0)
}

fn has_colours() -> bool {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    !is_set("NO_COLOR") && std::env::var_os("TERM").is_some_and(|term| !term.is_empty() && term != "dumb")
}

#[cfg(test)]
impl Screen {
    pub(super) fn coloured() -> Self {
        Self { width: None, height: None, has_colours: true }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_wrapped_between_words() {
        let text = "a text of some words";
        assert_eq!(Screen::of_width(12).wrap(text, 2), "  a text of\n  some words\n");
        assert_eq!(Screen::plain().wrap(text, 2), "  a text of some words\n");
        assert_eq!(Screen::of_width(3).wrap("longer than", 0), "longer\nthan\n");
        assert_eq!(Screen::of_width(16).fact("name", 6, text), "name  a text of\n      some words\n");
    }

    #[test]
    fn updates_in_place_never_scroll() {
        let screen = Screen { height: Some(3), ..Screen::plain() };
        assert_eq!(screen.in_place("a\nb\n"), "\u{1b}[Ha\u{1b}[K\nb\u{1b}[K\n\u{1b}[J");
        assert_eq!(screen.in_place("a\nb\nc\n"), "\u{1b}[Ha\u{1b}[K\nand 2 more lines\u{1b}[K\n\u{1b}[J");
        assert_eq!(Screen::plain().in_place("a\n"), "\u{1b}[Ha\u{1b}[K\n\u{1b}[J");
    }
}
