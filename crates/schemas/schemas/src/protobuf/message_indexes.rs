//! How a record names its message: a count and that many indexes, all as zigzag varints.
//!
//! `[1, 0]` is the first message inside the file's second one. A count of zero stands for `[0]`.

use prost::encoding::encode_varint;

use super::declarations::NESTING_MAX;
use super::types::{Message, MessageId, Types};
use super::validate::validate;
use super::wire::{Reader, from_zigzag, to_zigzag};
use super::{misfit, start_of};
use crate::error::RecordError;
use crate::frame::Frame;

/// Messages that ambiguous indexes are tried with. Each try reads the payload.
const CANDIDATES_MAX: usize = 8;
/// Messages that an error suggests.
const SUGGESTIONS_MAX: usize = 10;

/// Returns the message of a record, and its payload.
pub(super) fn read<'t, 'p>(
    types: &'t Types,
    frame: &Frame<'p>,
) -> Result<(&'t Message, &'p [u8]), RecordError> {
    let mut reader = Reader(frame.header_rest.unwrap_or(frame.body));
    let mut buffer = [0; NESTING_MAX];
    let indexes = match frame.header_rest {
        Some([]) => &buffer[..1],
        _ => parse(&mut reader, &mut buffer)
            .ok_or_else(|| misfit("the schema's id is not followed by the indexes of a Protobuf message"))?,
    };
    let payload = if frame.header_rest.is_some() { frame.body } else { reader.0 };
    let message =
        types.top_level.get(indexes[0]).and_then(|&id| nested(types, &types[id], &indexes[1..], payload));
    let message =
        message.ok_or_else(|| misfit(format!("the schema has no message with the indexes {indexes:?}")))?;
    Ok((message, payload))
}

/// Writes the indexes of the message with this name, whose package is optional, or else those of the first.
pub(super) fn write<'t>(
    types: &'t Types,
    name: Option<&str>,
    out: &mut Vec<u8>,
) -> Result<&'t Message, RecordError> {
    let first = *types.top_level.first().ok_or_else(|| misfit("the schema declares no message"))?;
    let name = name.unwrap_or(&types[first].name);
    let spellings = [name.trim_start_matches('.').to_owned(), format!("{}.{name}", types.package)];
    let mut known = spellings.iter().filter_map(|name| types.find(name));
    let Some((id, indexes)) = known.find_map(|id| Some((id, indexes_of(types, &types.top_level, id)?))) else {
        let names: Vec<_> = types.top_level.iter().take(SUGGESTIONS_MAX).map(|&id| &*types[id].name).collect();
        return Err(misfit(format!(
            "the schema has no message '{}': try {}",
            start_of(name),
            names.join(", ")
        )));
    };
    let indexes = if id == first { &[][..] } else { &indexes };
    for &number in [indexes.len()].iter().chain(indexes) {
        encode_varint(to_zigzag(number as i64), out);
    }
    Ok(&types[id])
}

fn parse<'b>(reader: &mut Reader<'_>, zeros: &'b mut [usize]) -> Option<&'b [usize]> {
    let mut next = || usize::try_from(from_zigzag(reader.varint().ok()?)).ok();
    let count = next()?;
    for index in zeros.get_mut(..count)? {
        *index = next()?;
    }
    Some(&zeros[..count.max(1)])
}

/// Follows indexes into a message.
///
/// Python's and Go's serializers also count the entry types of the maps that precede a message, and JavaScript's does
/// not. Beside maps, an index can thus be too high. It then means the nearest message that the payload fits.
fn nested<'t>(types: &'t Types, outer: &'t Message, indexes: &[usize], payload: &[u8]) -> Option<&'t Message> {
    let mut candidates = [outer; CANDIDATES_MAX];
    let mut count = 1;
    for &index in indexes {
        let inner = candidates.into_iter().take(count).flat_map(|message| {
            let end = message.nested.len().min(index.saturating_add(1));
            message.nested.get(index.saturating_sub(message.map_count)..end).unwrap_or_default().iter().rev()
        });
        count = 0;
        for &id in inner.take(CANDIDATES_MAX) {
            candidates[count] = &types[id];
            count += 1;
        }
    }
    match &candidates[..count] {
        [only] => Some(only),
        all => all.iter().find(|each| validate(types, each, payload).is_ok()).or(all.first()).copied(),
    }
}

fn indexes_of(types: &Types, siblings: &[MessageId], wanted: MessageId) -> Option<Vec<usize>> {
    siblings.iter().enumerate().find_map(|(index, &id)| {
        let mut indexes = if id == wanted { Vec::new() } else { indexes_of(types, &types[id].nested, wanted)? };
        indexes.insert(0, index);
        Some(indexes)
    })
}
