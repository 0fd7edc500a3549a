//! How a record names its message: a count and that many indexes, all as zigzag varints.
//!
//! `[1, 0]` is the first message inside the file's second one. A count of zero stands for `[0]`.
//!
//! Serializers disagree on whether the entry types of maps count, and KafkaJS writes no indexes. A record can thus name
//! several messages. Invariant: it is only read as one of them if it fits no other.

use prost::encoding::encode_varint;

use super::declarations::NESTING_MAX;
use super::types::{Message, MessageId, Types};
use super::validate::{UnknownFields, validate};
use super::wire::{Reader, from_zigzag, to_zigzag};
use super::{misfit, start_of};
use crate::error::RecordError;
use crate::frame::Frame;
use crate::schema::MapEntries;

/// Messages that a topic's validation tries. Each try reads the payload.
const VALIDATED_CANDIDATES_MAX: usize = 8;
/// Bytes that all tries read before a record is shown.
const TRIED_BYTES_MAX: usize = 64 << 20;
/// Messages that an error names.
const SUGGESTIONS_MAX: usize = 10;

const AMBIGUOUS_INDEX: &str = "Its index is ambiguous, because Java, Python and Go count the entries of maps, and \
    JavaScript skips them: choose the decoder for its producer";
const NO_INDEX: &str = "It is ambiguous, because it has no index, like the records of KafkaJS: the decoder for \
    JavaScript, which skips maps, reads it as the first message";

/// The messages that a record can mean.
pub(super) struct Candidates<'t, 'p> {
    types: &'t Types,
    first: &'t Message,
    others: Vec<&'t Message>,
    payload: &'p [u8],
}

/// Returns the message of a record, and its payload. Fails if it is ambiguous.
pub(super) fn read<'t, 'p>(
    types: &'t Types,
    frame: &Frame<'p>,
    entries: Option<MapEntries>,
) -> Result<(&'t Message, &'p [u8]), RecordError> {
    let tries = (TRIED_BYTES_MAX / frame.body.len().max(1)).max(VALIDATED_CANDIDATES_MAX);
    let (candidates, chosen) = match Candidates::of_indexes(types, frame, entries, tries + 1) {
        Ok(candidates) if candidates.others.is_empty() => return Ok((candidates.first, candidates.payload)),
        Ok(candidates) => {
            // If it fits none, the decoder names the field.
            let chosen = candidates
                .only_fit(tries, UnknownFields::Skipped, AMBIGUOUS_INDEX)?
                .unwrap_or(candidates.first);
            (candidates, chosen)
        }
        Err(error) => {
            let candidates = Candidates::without_indexes(types, frame, entries).ok_or_else(|| error.clone())?;
            // KafkaJS drops the fields that its schema lacks.
            let chosen = candidates.only_fit(tries, UnknownFields::Refused, NO_INDEX)?.ok_or(error)?;
            (candidates, chosen)
        }
    };
    Ok((chosen, candidates.payload))
}

impl<'t, 'p> Candidates<'t, 'p> {
    /// Allocates nothing for a message at the top of its file.
    pub(super) fn to_validate(types: &'t Types, frame: &Frame<'p>) -> Result<Self, RecordError> {
        Self::of_indexes(types, frame, None, VALIDATED_CANDIDATES_MAX)
    }

    /// Succeeds if the payload fits any of them.
    pub(super) fn validate(&self) -> Result<(), RecordError> {
        validate(self.types, self.first, self.payload, UnknownFields::Refused).or_else(|error| {
            let fits = self.others.iter().any(|other| self.fits(other, UnknownFields::Refused));
            if fits { Ok(()) } else { Err(error) }
        })
    }

    pub(super) fn messages(&self) -> impl Iterator<Item = &'t Message> {
        [self.first].into_iter().chain(self.others.iter().copied())
    }

    fn of_indexes(
        types: &'t Types,
        frame: &Frame<'p>,
        entries: Option<MapEntries>,
        count_max: usize,
    ) -> Result<Self, RecordError> {
        let mut reader = Reader(frame.header_rest.unwrap_or(frame.body));
        let mut buffer = [0; NESTING_MAX];
        let indexes = match frame.header_rest {
            Some([]) => &buffer[..1],
            _ => parse(&mut reader, &mut buffer).ok_or_else(|| {
                misfit("the schema's id is not followed by the indexes of a Protobuf message")
            })?,
        };
        let payload = if frame.header_rest.is_some() { frame.body } else { reader.0 };
        let unknown = || misfit(format!("the schema has no message with the indexes {indexes:?}"));
        let outermost = &types[*types.top_level.get(indexes[0]).ok_or_else(unknown)?];
        let mut candidates = Self { types, first: outermost, others: Vec::new(), payload };
        for &index in &indexes[1..] {
            let mut inner =
                candidates.messages().flat_map(|outer| nested(outer, index, entries)).map(|id| &types[id]);
            let first = inner.next().ok_or_else(unknown)?;
            let others = inner.take(count_max - 1).collect();
            candidates = Self { types, first, others, payload };
        }
        Ok(candidates)
    }

    /// KafkaJS writes the first message, unless its program names another.
    fn without_indexes(types: &'t Types, frame: &Frame<'p>, entries: Option<MapEntries>) -> Option<Self> {
        let (first, others) = types.top_level.split_first().filter(|_| frame.header_rest.is_none())?;
        let others = others.iter().filter(|_| entries.is_none()).map(|&id| &types[id]).collect();
        Some(Self { types, first: &types[*first], others, payload: frame.body })
    }

    fn only_fit(
        &self,
        tries: usize,
        unknown: UnknownFields,
        advice: &str,
    ) -> Result<Option<&'t Message>, RecordError> {
        let is_too_much = self.others.len() >= tries;
        let fitting = self.messages().filter(|each| is_too_much || self.fits(each, unknown));
        match fitting.take(SUGGESTIONS_MAX).collect::<Vec<_>>()[..] {
            [] => Ok(None),
            [only] => Ok(Some(only)),
            ref several => {
                let names: Vec<_> = several.iter().map(|message| &*message.name).collect();
                Err(misfit(format!("it can be {}. {advice}", names.join(" or "))))
            }
        }
    }

    fn fits(&self, message: &Message, unknown: UnknownFields) -> bool {
        validate(self.types, message, self.payload, unknown).is_ok()
    }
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
    let Some((id, indexes)) = known.find_map(|id| Some((id, indexes_of(types, &types.top_level, None, id)?)))
    else {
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

/// Returns the messages inside `outer` that an index can mean.
fn nested(outer: &Message, index: usize, entries: Option<MapEntries>) -> impl Iterator<Item = MessageId> {
    let counted = match (&outer.counted_indexes, entries) {
        (_, Some(MapEntries::Skipped)) => 0..0,
        (Some(indexes), _) => indexes.binary_search(&index).map_or(0..0, |found| found..found + 1),
        // The user knows that maps precede the messages.
        (None, Some(MapEntries::Counted)) => index.checked_sub(outer.map_count).map_or(0..0, |it| it..it + 1),
        (None, None) => index.saturating_sub(outer.map_count)..index.min(outer.nested.len()),
    };
    let skipped = (entries != Some(MapEntries::Counted) && !counted.contains(&index)).then_some(index);
    skipped.into_iter().chain(counted.rev()).filter_map(|position| outer.nested.get(position).copied())
}

/// Counts as the readers of the schema's text do.
fn indexes_of(
    types: &Types,
    siblings: &[MessageId],
    counted: Option<&[usize]>,
    wanted: MessageId,
) -> Option<Vec<usize>> {
    siblings.iter().enumerate().find_map(|(position, &id)| {
        let Message { nested, counted_indexes, .. } = &types[id];
        let mut indexes = if id == wanted {
            Vec::new()
        } else {
            indexes_of(types, nested, counted_indexes.as_deref(), wanted)?
        };
        indexes.insert(0, counted.map_or(position, |indexes| indexes[position]));
        Some(indexes)
    })
}
