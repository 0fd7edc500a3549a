//! Encoding and decoding of messages, and the `messages!` macro, which defines a message by its fields.

use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;

/// The version of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Version {
    /// The API version.
    pub number: i16,
    /// Whether the version uses compact lengths and tagged fields (KIP-482).
    pub is_flexible: bool,
}

/// A value that can be encoded and decoded in each version of the protocol.
pub trait Message: Sized {
    /// Decodes a value.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a valid value.
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError>;

    /// Encodes the value.
    fn write(&self, writer: &mut Writer, version: Version);
}

/// A type that has an encoding for null. For such a type `T`, `Option<T>` is a [`Message`].
pub trait Nullable: Message {
    /// Decodes a value or null.
    ///
    /// # Errors
    /// Returns an error if the bytes are neither a valid value nor null.
    fn read_nullable(reader: &mut Reader, version: Version) -> Result<Option<Self>, DecodeError> {
        match i8::read(reader, version)? {
            ..0 => Ok(None),
            _ => Self::read(reader, version).map(Some),
        }
    }

    /// Encodes a value or null.
    fn write_nullable(value: Option<&Self>, writer: &mut Writer, version: Version) {
        match value {
            Some(value) => {
                1_i8.write(writer, version);
                value.write(writer, version);
            }
            None => (-1_i8).write(writer, version),
        }
    }
}

impl<T: Nullable> Message for Option<T> {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError> {
        T::read_nullable(reader, version)
    }

    fn write(&self, writer: &mut Writer, version: Version) {
        T::write_nullable(self.as_ref(), writer, version);
    }
}

/// Defines messages. A field is written as `name: Type [versions] = default`:
///
/// - Without `[versions]`, every version contains the field.
/// - `[tag 3, 12..]` is a tagged field with tag 3 in version 12 and later. It is sent only if it differs from
///   its default.
/// - If a version does not contain a field, decoding sets the field to its default.
///
/// Names, types, versions and defaults match Kafka's protocol definition.
macro_rules! messages {
    ($($name:ident { $($field:ident: $type:ty $([$($versions:tt)*])? $(= $default:expr)?),* $(,)? })*) => {$(
        #[allow(missing_docs, reason = "Kafka's protocol definition describes the fields")]
        #[derive(Debug, Clone, PartialEq)]
        pub struct $name {
            $(pub $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $crate::message::default_value!($($default)?),)* }
            }
        }

        impl $crate::message::Message for $name {
            fn read(
                reader: &mut $crate::reader::Reader,
                version: $crate::message::Version,
            ) -> Result<Self, $crate::reader::DecodeError> {
                #[allow(unused_mut, reason = "a message may have no fields")]
                let mut message = Self::default();
                $($crate::message::field!(read message.$field, reader, version, $($($versions)*)?);)*
                if version.is_flexible {
                    reader.tagged_fields(|tag, reader| {
                        $($crate::message::field!(tagged message.$field, reader, version, tag, $($($versions)*)?);)*
                        let _ = (tag, reader);
                        Ok(())
                    })?;
                }
                Ok(message)
            }

            fn write(&self, writer: &mut $crate::writer::Writer, version: $crate::message::Version) {
                $($crate::message::field!(write self.$field, writer, version, $($($versions)*)?);)*
                if version.is_flexible {
                    #[allow(unused_mut, reason = "a message may have no tagged fields")]
                    let mut tagged = $crate::writer::TaggedFields::default();
                    $($crate::message::field!(
                        tag self.$field, tagged, version, ($crate::message::default_value!($($default)?)), $($($versions)*)?
                    );)*
                    writer.tagged_fields(tagged);
                }
            }
        }

        impl $crate::message::Nullable for $name {}
    )*};
}

/// Expands to the default value of a field.
macro_rules! default_value {
    () => {
        Default::default()
    };
    ($default:expr) => {
        $default
    };
}

/// Expands to the code that encodes or decodes one field. `read` and `write` skip tagged fields, while
/// `tagged` and `tag` skip all others.
macro_rules! field {
    (read $place:expr, $reader:ident, $version:ident, tag $($rest:tt)*) => {};
    (read $place:expr, $reader:ident, $version:ident,) => {
        $place = $crate::message::Message::read($reader, $version)?
    };
    (read $place:expr, $reader:ident, $version:ident, $versions:expr) => {
        if ($versions).contains(&$version.number) {
            $place = $crate::message::Message::read($reader, $version)?;
        }
    };
    (write $place:expr, $writer:ident, $version:ident, tag $($rest:tt)*) => {};
    (write $place:expr, $writer:ident, $version:ident,) => {
        $crate::message::Message::write(&$place, $writer, $version)
    };
    (write $place:expr, $writer:ident, $version:ident, $versions:expr) => {
        if ($versions).contains(&$version.number) {
            $crate::message::Message::write(&$place, $writer, $version);
        }
    };
    (tagged $place:expr, $reader:ident, $version:ident, $found:ident, tag $tag:literal, $versions:expr) => {
        if $found == $tag && ($versions).contains(&$version.number) {
            $place = $crate::message::Message::read($reader, $version)?;
            return Ok(());
        }
    };
    (tagged $($rest:tt)*) => {};
    (tag $place:expr, $tagged:ident, $version:ident, $default:expr, tag $tag:literal, $versions:expr) => {
        if ($versions).contains(&$version.number) {
            $tagged.add($tag, &$place, $default, $version);
        }
    };
    (tag $($rest:tt)*) => {};
}

pub(crate) use {default_value, field, messages};
