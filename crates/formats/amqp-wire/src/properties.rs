//! The properties of a message.

use bytes::{Bytes, BytesMut};

use crate::decode_error::Malformed;
use crate::field::{Field, FieldReader, FieldWriter, ShortString};
use crate::table::Table;

/// Defines the properties with their bits in the property flags.
macro_rules! properties {
    ($($name:ident: $type:ty = $bit:literal,)*) => {
        /// The properties of a message.
        #[allow(missing_docs, reason = "AMQP's specification describes the properties")]
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub struct Properties {
            $(pub $name: Option<$type>,)*
        }

        /// The flags of all properties.
        const KNOWN_FLAGS: u16 = $(1 << $bit)|*;

        impl Properties {
            /// Decodes the property flags and the properties that they announce.
            ///
            /// # Errors
            /// Returns an error if the bytes are not valid properties.
            pub fn decode(encoded: &Bytes) -> Result<Self, Malformed> {
                let mut reader = FieldReader::new(encoded);
                let flags = u16::read(&mut reader)?;
                if flags & !KNOWN_FLAGS != 0 {
                    return Err(Malformed::UnknownProperties { flags });
                }
                let mut properties = Self::default();
                $(if flags & (1 << $bit) != 0 {
                    properties.$name = Some(Field::read(&mut reader)?);
                })*
                reader.finish()?;
                Ok(properties)
            }

            /// Appends the property flags and the properties.
            pub fn encode(&self, out: &mut BytesMut) {
                let mut writer = FieldWriter::new(out);
                let flags: u16 = $(u16::from(self.$name.is_some()) << $bit)|*;
                flags.write(&mut writer);
                $(if let Some(value) = &self.$name {
                    value.write(&mut writer);
                })*
            }
        }
    };
}

properties! {
    content_type: ShortString = 15,
    content_encoding: ShortString = 14,
    headers: Table = 13,
    delivery_mode: u8 = 12,
    priority: u8 = 11,
    correlation_id: ShortString = 10,
    reply_to: ShortString = 9,
    expiration: ShortString = 8,
    message_id: ShortString = 7,
    timestamp: u64 = 6,
    r#type: ShortString = 5,
    user_id: ShortString = 4,
    app_id: ShortString = 3,
    cluster_id: ShortString = 2,
}
