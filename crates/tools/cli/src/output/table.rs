//! Text tables whose columns are as wide as their widest cell.
//!
//! Cells are never truncated. If the screen is too narrow, optional columns are omitted in the order given to
//! [`Table::optional`]. Empty optional columns are always omitted. Control characters in cells are escaped.

use std::borrow::Cow;

use unicode_width::UnicodeWidthStr as _;

use super::escaped;
use super::screen::{Screen, Tone};

const GAP: usize = 2;

/// A text in a table, with its color.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Cell {
    text: String,
    tone: Option<Tone>,
}

impl Cell {
    /// Creates a cell with escaped text. `tone` determines its color.
    pub fn toned(text: impl Into<String>, tone: Option<Tone>) -> Self {
        let text = text.into();
        let text = match escaped(&text) {
            Cow::Borrowed(_) => text,
            Cow::Owned(escaped) => escaped,
        };
        Self { text, tone }
    }

    /// Returns the text, colored if the screen has colors.
    pub fn paint(&self, screen: &Screen) -> String {
        screen.paint(&self.text, self.tone)
    }

    fn width(&self) -> usize {
        self.text.width()
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self::toned(text, None)
    }
}

impl std::fmt::Display for Cell {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

/// Rows in aligned columns.
#[derive(Debug)]
pub struct Table {
    rows: Vec<Vec<Cell>>,
    /// Headings of the optional columns, least useful first.
    optional: &'static [&'static str],
}

impl Table {
    /// Starts a table without rows.
    pub fn new(headings: &[&str]) -> Self {
        let headings = headings.iter().map(|&heading| Cell::from(heading.to_owned())).collect();
        Self { rows: vec![headings], optional: &[] }
    }

    /// Marks columns as optional. `headings` must list the least useful column first.
    pub fn optional(mut self, headings: &'static [&'static str]) -> Self {
        self.optional = headings;
        self
    }

    /// Appends a row, with one cell for each heading.
    pub fn row<C: Into<Cell>>(&mut self, cells: Vec<C>) {
        self.rows.push(cells.into_iter().map(Into::into).collect());
    }

    /// Renders the table with unlimited width and no colors.
    pub fn render(&self) -> String {
        self.render_on(&Screen::plain())
    }

    /// Returns the table's lines for this screen.
    pub fn render_on(&self, screen: &Screen) -> String {
        let (columns, widths) = (self.columns(screen.width()), self.widths());
        let last_of = |row: &[Cell]| {
            columns.iter().rposition(|column| row.get(*column).is_some_and(|cell| !cell.text.is_empty()))
        };
        let mut text = String::new();
        for row in &self.rows {
            for (place, &column) in columns.iter().enumerate().take(last_of(row).map_or(0, |last| last + 1)) {
                let Some(cell) = row.get(column) else { break };
                text.push_str(&cell.paint(screen));
                if Some(place) != last_of(row) {
                    text.push_str(&" ".repeat(widths[column] - cell.width() + GAP));
                }
            }
            text.truncate(text.trim_end_matches(' ').len());
            text.push('\n');
        }
        text
    }

    /// Returns the indexes of the visible columns.
    fn columns(&self, width: Option<usize>) -> Vec<usize> {
        let widths = self.widths();
        let is_empty = |column: usize| {
            self.rows[1..].iter().all(|row| row.get(column).is_none_or(|cell| cell.text.is_empty()))
        };
        let optional_rank = |column: usize| {
            let heading = &self.rows[0].get(column)?.text;
            self.optional.iter().position(|optional| optional == heading)
        };
        let mut columns: Vec<usize> =
            (0..widths.len()).filter(|column| optional_rank(*column).is_none() || !is_empty(*column)).collect();
        let taken = |columns: &[usize]| {
            let cells: usize = columns.iter().map(|column| widths[*column] + GAP).sum();
            cells.saturating_sub(GAP)
        };
        for rank in 0..self.optional.len() {
            if width.is_none_or(|width| taken(&columns) <= width) {
                break;
            }
            columns.retain(|column| optional_rank(*column) != Some(rank));
        }
        columns
    }

    fn widths(&self) -> Vec<usize> {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column| self.rows.iter().filter_map(|row| row.get(column)).map(Cell::width).max();
        (0..columns).map(|column| width(column).unwrap_or(0)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_and_combining_characters_keep_the_columns_aligned() {
        let mut table = Table::new(&["QUEUE", "WAITING"]);
        for name in ["注文メール", "cafe\u{301}"] {
            table.row(vec![name.to_owned(), "1".to_owned()]);
        }
        assert_eq!(table.render(), "QUEUE       WAITING\n注文メール  1\ncafe\u{301}        1\n");
    }

    fn nodes() -> Table {
        let mut table = Table::new(&["NODE", "RACK", "VERSION", "ADDRESS"]).optional(&["VERSION", "RACK"]);
        table.row(["1", "", "0.1.0", "127.0.0.1:7400"].map(str::to_owned).to_vec());
        table.row(["22", "", "0.1.0", "127.0.0.1:7410"].map(str::to_owned).to_vec());
        table
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(&["NAME", "N"]);
        table.row(vec!["a-long-name".to_owned(), "1".to_owned()]);
        table.row(vec!["b".to_owned(), String::new()]);
        assert_eq!(table.render(), "NAME         N\na-long-name  1\nb\n");
    }

    #[test]
    fn control_characters_in_names_are_escaped() {
        let mut table = Table::new(&["GROUP", "N"]);
        table.row(vec!["a\u{1b}[31m\nb".to_owned(), "1".to_owned()]);
        assert_eq!(table.render(), "GROUP           N\na\\u{1b}[31m\\nb  1\n");
    }

    #[test]
    fn empty_optional_columns_are_left_out() {
        assert_eq!(
            nodes().render(),
            "NODE  VERSION  ADDRESS\n1     0.1.0    127.0.0.1:7400\n22    0.1.0    127.0.0.1:7410\n"
        );
    }

    #[test]
    fn a_narrow_screen_omits_only_optional_columns() {
        let narrow = Screen::of_width(10);
        assert_eq!(nodes().render_on(&narrow), "NODE  ADDRESS\n1     127.0.0.1:7400\n22    127.0.0.1:7410\n");
    }

    #[test]
    fn colours_do_not_move_columns() {
        let mut table = Table::new(&["STATE", "N"]);
        table.row(vec![Cell::toned("down", Some(Tone::Bad)), "1".to_owned().into()]);
        assert_eq!(table.render_on(&Screen::coloured()), "STATE  N\n\u{1b}[31mdown\u{1b}[0m   1\n");
    }
}
