//! The types of a schema and of its references, in one list. They refer to each other by position, also in cycles.

use std::fmt;
use std::ops::Index;

use super::decimal::Decimal;
use super::temporal::Temporal;
use crate::budget::Footprint;
use crate::fault::excerpt;
use crate::json::Kind;
use crate::names::Names;

/// The first types of every model.
pub(super) const PRIMITIVES: [Type; 8] = [
    Type::Null,
    Type::Boolean,
    Type::Int(None),
    Type::Long(None),
    Type::Float,
    Type::Double,
    Type::Bytes(None),
    Type::String,
];

pub(super) struct Model {
    pub(super) types: Vec<Type>,
    pub(super) footprint: Footprint,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct TypeId(pub(super) usize);

pub(super) enum Type {
    Null,
    Boolean,
    Int(Option<Temporal>),
    Long(Option<Temporal>),
    Float,
    Double,
    Bytes(Option<Decimal>),
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Box<Union>),
    Record(Box<Record>),
    Enum(Box<Enum>),
    Fixed(Box<Fixed>),
}

pub(super) struct Identity {
    pub(super) full_name: Box<str>,
    /// Full names too.
    pub(super) aliases: Names,
}

pub(super) struct Union {
    pub(super) branches: Box<[TypeId]>,
    /// The [`Type::name`] of each branch.
    pub(super) names: Names,
    /// Number of branches for each [`Kind`] of JSON.
    pub(super) kinds: [usize; Kind::ALL.len()],
}

pub(super) struct Record {
    pub(super) identity: Identity,
    pub(super) names: Names,
    pub(super) fields: Box<[Field]>,
    /// Positions of the fields whose values take any bytes. `None` while the fields are being parsed.
    pub(super) stored: Option<Box<[usize]>>,
}

pub(super) struct Field {
    pub(super) type_id: TypeId,
    pub(super) aliases: Names,
    /// JSON. It is checked only when it is needed, because many schemas in use have defaults of the wrong type.
    pub(super) default: Option<Box<str>>,
}

pub(super) struct Enum {
    pub(super) identity: Identity,
    pub(super) symbols: Names,
    pub(super) has_default: bool,
}

pub(super) struct Fixed {
    pub(super) identity: Identity,
    pub(super) size: usize,
    pub(super) decimal: Option<Decimal>,
}

impl Index<TypeId> for Model {
    type Output = Type;

    fn index(&self, id: TypeId) -> &Type {
        &self.types[id.0]
    }
}

impl TypeId {
    pub(super) fn of_primitive(name: &str) -> Option<Self> {
        PRIMITIVES.iter().position(|primitive| primitive.keyword() == name).map(Self)
    }
}

impl Type {
    pub(super) fn keyword(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int(_) => "int",
            Self::Long(_) => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes(_) => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
            Self::Enum(_) => "enum",
            Self::Fixed(_) => "fixed",
        }
    }

    pub(super) fn identity(&self) -> Option<&Identity> {
        match self {
            Self::Record(record) => Some(&record.identity),
            Self::Enum(enumeration) => Some(&enumeration.identity),
            Self::Fixed(fixed) => Some(&fixed.identity),
            _ => None,
        }
    }

    /// Returns what tells this type from the other branches of a union.
    pub(super) fn name(&self) -> &str {
        self.identity().map_or(self.keyword(), |identity| &identity.full_name)
    }

    pub(super) fn decimal(&self) -> Option<Decimal> {
        match self {
            Self::Bytes(decimal) => *decimal,
            Self::Fixed(fixed) => fixed.decimal,
            _ => None,
        }
    }

    pub(super) fn temporal(&self) -> Option<Temporal> {
        match self {
            Self::Int(temporal) | Self::Long(temporal) => *temporal,
            _ => None,
        }
    }

    /// Returns what the values of a union's branch are in JSON.
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Null => Kind::Null,
            Self::Boolean => Kind::Boolean,
            Self::Int(_) | Self::Long(_) | Self::Float | Self::Double => Kind::Number,
            Self::Bytes(_) | Self::Fixed(_) if self.decimal().is_some() => Kind::Number,
            Self::Bytes(_) | Self::Fixed(_) | Self::String | Self::Enum(_) => Kind::String,
            Self::Array(_) => Kind::Array,
            Self::Map(_) | Self::Record(_) | Self::Union(_) => Kind::Object,
        }
    }

    pub(super) fn takes_no_bytes(&self) -> bool {
        match self {
            Self::Null => true,
            Self::Fixed(fixed) => fixed.size == 0,
            Self::Record(record) => record.stored.as_ref().is_some_and(|stored| stored.is_empty()),
            _ => false,
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, self.identity(), self.decimal()) {
            (Self::Union(union), ..) => write!(f, "one of {}", union.names),
            (_, Some(identity), _) => write!(f, "{} {}", self.keyword(), excerpt(&identity.full_name)),
            (_, _, Some(decimal)) => decimal.fmt(f),
            _ => f.write_str(self.keyword()),
        }
    }
}
