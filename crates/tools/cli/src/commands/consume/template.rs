//! `consume --template`: a line for each record, with the placeholders of rpk and kcat.

/// A piece of a template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Piece {
    Text(String),
    Topic,
    Partition,
    Offset,
    /// In milliseconds since 1970.
    Timestamp,
    Date,
    Key,
    Value,
    Headers,
    Header(String),
}

/// Ends with a newline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Template(pub(super) Vec<Piece>);

impl Template {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        const KNOWN: &str = "%t topic, %p partition, %o offset, %k key, %v value, %d timestamp, %D date, %h headers, \
                             %h{NAME} one header, and %% a percent sign";
        let (mut pieces, mut literal, mut rest) = (Vec::new(), String::new(), text.chars());
        while let Some(first) = rest.next() {
            let second = matches!(first, '%' | '\\').then(|| rest.next()).flatten();
            let piece = match (first, second) {
                ('%', Some('t')) => Piece::Topic,
                ('%', Some('p')) => Piece::Partition,
                ('%', Some('o')) => Piece::Offset,
                ('%', Some('k')) => Piece::Key,
                ('%', Some('v' | 's')) => Piece::Value,
                ('%', Some('d' | 'T')) => Piece::Timestamp,
                ('%', Some('D')) => Piece::Date,
                ('%', Some('h')) => {
                    match rest.as_str().strip_prefix('{').and_then(|inner| inner.split_once('}')) {
                        Some((name, after)) => {
                            rest = after.chars();
                            Piece::Header(name.to_owned())
                        }
                        None => Piece::Headers,
                    }
                }
                ('%', None) => return Err(format!("it ends with %; there are {KNOWN}")),
                ('%', Some(other)) if other != '%' => {
                    return Err(format!("%{other} is unknown; there are {KNOWN}"));
                }
                _ => {
                    literal.extend(unescaped(first, second));
                    continue;
                }
            };
            pieces.extend([Piece::Text(std::mem::take(&mut literal)), piece]);
        }
        if pieces.is_empty() {
            return Err(format!("it has no placeholder; there are {KNOWN}"));
        }
        literal.extend((!literal.ends_with('\n')).then_some('\n'));
        pieces.push(Piece::Text(literal));
        Ok(Self(pieces))
    }
}

fn unescaped(first: char, second: Option<char>) -> impl Iterator<Item = char> {
    let (first, second) = match (first, second) {
        ('\\', Some('n')) => ('\n', None),
        ('\\', Some('t')) => ('\t', None),
        ('\\', Some('r')) => ('\r', None),
        (first, Some(second)) if first == second => (first, None),
        other => other,
    };
    std::iter::once(first).chain(second)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_is_answered_with_the_placeholders() {
        for text in ["", "{{.Value}}", "%v %", "%x", "100%%"] {
            assert!(Template::parse(text).is_err_and(|error| error.contains("%k key")), "{text}");
        }
        assert_eq!(Template::parse("%v"), Template::parse(r"%s\n"));
    }
}
