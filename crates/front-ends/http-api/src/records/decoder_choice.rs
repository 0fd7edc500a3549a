//! The decoders that a request can choose for its keys and its values.

use highwater_proto::v1;
use highwater_schemas::{MapEntries, Part, Reading};

use crate::failure::Failure;

const NAMES: [(&str, Choice); 9] = [
    ("auto", Choice::Auto),
    ("schema", Choice::Schema(None)),
    ("maps_counted", Choice::Schema(Some(MapEntries::Counted))),
    ("maps_skipped", Choice::Schema(Some(MapEntries::Skipped))),
    ("int32", Choice::Plain(PlainType::Int32)),
    ("int64", Choice::Plain(PlainType::Int64)),
    ("double", Choice::Plain(PlainType::Double)),
    ("uuid", Choice::Plain(PlainType::Uuid)),
    ("none", Choice::None),
];

#[derive(Clone, Copy)]
pub(super) struct Choices {
    key: Choice,
    value: Choice,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Choice {
    /// `decode` without a decoder. It searches like `Auto`, and its JSON stays as released.
    Unnamed,
    /// By the schema, and a key that is an integer as such.
    Auto,
    Schema(Option<MapEntries>),
    Plain(PlainType),
    None,
}

/// A value without a schema, in the byte order of Kafka's serializers.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum PlainType {
    Int32,
    Int64,
    Double,
    Uuid,
}

impl Choices {
    /// Returns `None` if the request decodes nothing.
    pub(super) fn of(request: &v1::ReadRecordsRequest) -> Result<Option<Self>, Failure> {
        let parse = |part: Part, name: &str| match NAMES.iter().find(|(own, _)| *own == name) {
            Some((_, choice)) => Ok(*choice),
            None if name.is_empty() => Ok(if request.decode { Choice::Unnamed } else { Choice::None }),
            None => {
                let names = NAMES.map(|(name, _)| name).join(", ");
                Err(Failure::invalid(format!("'{part}_decoder' is one of {names}, not '{name:.40}'")))
            }
        };
        let (key, value) =
            (parse(Part::Key, &request.key_decoder)?, parse(Part::Value, &request.value_decoder)?);
        Ok(([key, value] != [Choice::None; 2]).then_some(Self { key, value }))
    }

    pub(super) fn of_part(self, part: Part) -> Choice {
        if part == Part::Key { self.key } else { self.value }
    }
}

impl Choice {
    /// Returns `None` unless it uses schemas.
    pub(super) fn reading(self) -> Option<Reading> {
        match self {
            Self::Unnamed => Some(Reading::default()),
            Self::Auto => Some(Reading { times_as_text: true, map_entries: None }),
            Self::Schema(map_entries) => Some(Reading { times_as_text: true, map_entries }),
            Self::Plain(_) | Self::None => None,
        }
    }
}

impl PlainType {
    pub(super) fn name(self) -> &'static str {
        NAMES.iter().find(|(_, choice)| *choice == Choice::Plain(self)).expect("each type has a name").0
    }

    /// Returns `None` for bytes of another length.
    pub(super) fn to_json(self, bytes: &[u8]) -> Option<String> {
        Some(match self {
            Self::Int32 => i32::from_be_bytes(bytes.try_into().ok()?).to_string(),
            Self::Int64 => i64::from_be_bytes(bytes.try_into().ok()?).to_string(),
            Self::Double => match f64::from_be_bytes(bytes.try_into().ok()?) {
                finite if finite.is_finite() => format!("{finite:?}"),
                other => format!("\"{other}\"").replace("inf", "Infinity"),
            },
            Self::Uuid => format!("\"{}\"", uuid::Uuid::from_bytes(bytes.try_into().ok()?)),
        })
    }
}
