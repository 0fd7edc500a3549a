//! Divides a large file into pieces that are TOML files of their own, because a parsed file takes 170 times its size.
//!
//! All lines about one object go into the same piece, wherever they are. An object is named by the first two keys of a
//! line's path, such as `topics.orders`. A piece repeats the table header above its lines.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Range;

use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// The average size of a piece.
const PIECE_BYTES: usize = 8 << 10;

/// Some lines of a file.
#[derive(Default, Clone)]
pub(super) struct Piece {
    pub(super) text: String,
    /// The number of each line in the whole file. Empty if the piece is the whole file.
    pub(super) lines: Vec<usize>,
    /// Where the piece's last header is in the whole file.
    header_start: Option<usize>,
}

/// A header, or a key with its value.
#[derive(Default, Clone)]
struct Statement {
    bytes: Range<usize>,
    first_line: usize,
    is_header: bool,
    /// The first two of its dotted keys.
    keys: Vec<String>,
}

pub(super) fn split(text: &str) -> Vec<Piece> {
    if text.len() <= PIECE_BYTES {
        return vec![Piece { text: text.to_owned(), ..Piece::default() }];
    }
    let mut pieces = vec![Piece::default(); text.len().div_ceil(PIECE_BYTES)];
    let mut header: Option<Statement> = None;
    for_each_statement(text, |statement| {
        let above = header.as_ref().filter(|_| !statement.is_header);
        let mut hasher = DefaultHasher::new();
        above
            .iter()
            .flat_map(|header| &header.keys)
            .chain(&statement.keys)
            .take(2)
            .for_each(|key| key.hash(&mut hasher));
        let place = hasher.finish() % pieces.len() as u64;
        let piece = &mut pieces[place as usize];
        if let Some(above) = above.filter(|above| piece.header_start != Some(above.bytes.start)) {
            piece.add(text, above);
        }
        piece.add(text, &statement);
        if statement.is_header {
            header = Some(statement);
        }
    });
    pieces
}

impl Piece {
    fn add(&mut self, text: &str, statement: &Statement) {
        let added = &text[statement.bytes.clone()];
        self.lines.extend((statement.first_line..).take(added.lines().count()));
        self.text += added;
        if statement.is_header {
            self.header_start = Some(statement.bytes.start);
        }
    }
}

/// Skips comments and empty lines. Anything else that is no TOML becomes a statement too, which the parser then explains.
fn for_each_statement(text: &str, mut visit: impl FnMut(Statement)) {
    let source = Source::new(text);
    let (mut current, mut line, mut depth, mut is_in_key) = (None::<Statement>, 1, 0_usize, true);
    for token in source.lex() {
        let (kind, span) = (token.kind(), token.span());
        let first_line = line;
        line += text[span.start()..span.end()].matches('\n').count();
        let is_end = kind == TokenKind::Eof || (kind == TokenKind::Newline && depth == 0);
        if is_end {
            if let Some(mut statement) = current.take() {
                statement.bytes.end = span.end();
                visit(statement);
            }
            is_in_key = true;
        }
        if is_end || matches!(kind, TokenKind::Whitespace | TokenKind::Comment) {
            continue;
        }
        let is_header = kind == TokenKind::LeftSquareBracket;
        let bytes = span.start()..span.end();
        let statement = current.get_or_insert(Statement { bytes, first_line, is_header, keys: Vec::new() });
        match kind {
            TokenKind::LeftSquareBracket | TokenKind::LeftCurlyBracket => depth += 1,
            TokenKind::RightSquareBracket | TokenKind::RightCurlyBracket => depth = depth.saturating_sub(1),
            TokenKind::Equals => is_in_key = false,
            TokenKind::Atom | TokenKind::BasicString | TokenKind::LiteralString
                if is_in_key && statement.keys.len() < 2 =>
            {
                let mut key = String::new();
                source.get(token).expect("the token is from this text").decode_key(&mut key, &mut ());
                statement.keys.push(key);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use toml::de::DeTable;

    use super::*;

    #[test]
    fn the_lines_of_an_object_stay_together_and_keep_their_numbers() {
        let filler = |name: &str| {
            (0..9000).map(|number| format!("{name}{number}.partitions = 1 # [\n")).collect::<String>()
        };
        let (first, second) = (filler("a"), filler("b"));
        let text = format!(
            "[topics]\norders.partitions = 2\n{first}\"orders\".replicas = [\n3]\n{second}[topics.orders.config]\nx = 1"
        );
        let pieces = split(&text);
        assert!(pieces.len() > 5 && pieces.iter().all(|piece| DeTable::parse(&piece.text).is_ok()));
        let numbered = |piece: &Piece| {
            piece.lines.iter().copied().zip(piece.text.lines().map(str::to_owned)).collect::<Vec<_>>()
        };
        let lines: Vec<_> = text.lines().collect();
        assert!(pieces.iter().flat_map(numbered).all(|(number, line)| lines[number - 1] == line));
        let orders = pieces.iter().find(|piece| piece.text.contains("orders")).unwrap();
        assert!([2, 9003, 9004, 18_005, 18_006].iter().all(|line| orders.lines.contains(line)));
        let topics: usize = pieces.iter().map(|piece| piece.text.matches(".partitions").count()).sum();
        assert_eq!(topics, 18_001);
    }
}
