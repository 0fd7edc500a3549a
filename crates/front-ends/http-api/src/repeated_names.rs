//! Refuses a body that names a field twice. The parser of messages would keep only the last value, and a list of records
//! could vanish from a request that succeeds.

use std::collections::HashSet;
use std::fmt;

use prost_reflect::{FieldDescriptor, MessageDescriptor};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// Checks one value of a body.
#[derive(Clone, Copy)]
pub(crate) struct DistinctNames<'a> {
    /// The type of the value, or of its items. `None` for a map, and for what the parser will refuse anyway.
    pub(crate) message: Option<&'a MessageDescriptor>,
}

impl<'de> DeserializeSeed<'de> for DistinctNames<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

/// Defines the methods for values that have no names in them.
macro_rules! accept {
    ($($method:ident($($type:ty)?),)*) => {
        $(fn $method<E>(self $(, _: $type)?) -> Result<(), E> {
            Ok(())
        })*
    };
}

impl<'de> Visitor<'de> for DistinctNames<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let mut seen = HashSet::new();
        while let Some(name) = members.next_key::<String>()? {
            // A field has two names, such as `value_base64` and `valueBase64`.
            let field = self.message.and_then(|message| {
                message.get_field_by_name(&name).or_else(|| message.get_field_by_json_name(&name))
            });
            let inner = field.as_ref().filter(|field| !field.is_map()).map(FieldDescriptor::kind);
            if let Some(name) = seen.replace(field.map_or(name, |field| field.name().to_owned())) {
                return Err(A::Error::custom(format_args!("'{name}' is given twice")));
            }
            members.next_value_seed(DistinctNames {
                message: inner.as_ref().and_then(|kind| kind.as_message()),
            })?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    accept! {
        visit_unit(),
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_f64(f64),
        visit_str(&str),
    }
}
