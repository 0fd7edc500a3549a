//! The `methods!` macro, which defines a method by its number and its arguments.

use std::fmt;

use crate::methods::method_name;

/// Identifies a method.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct MethodId {
    /// Number of the class.
    pub class_id: u16,
    /// Number of the method within its class.
    pub method_id: u16,
}

impl fmt::Display for MethodId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match method_name(*self) {
            Some(name) => f.write_str(name),
            None => write!(f, "{}.{}", self.class_id, self.method_id),
        }
    }
}

/// Defines methods. Each definition starts with the method's name, its class and method numbers, and its name in
/// RabbitMQ's error messages. Arguments are named as in RabbitMQ's protocol definition.
macro_rules! methods {
    ($($method:ident = $class_id:literal, $method_id:literal, $name:literal {
        $($argument:ident: $type:ty),* $(,)?
    })*) => {
        $(
            #[allow(missing_docs, reason = "AMQP's specification describes the methods and their arguments")]
            #[derive(Debug, Clone, Default, PartialEq, Eq)]
            pub struct $method {
                $(pub $argument: $type,)*
            }

            impl From<$method> for Method {
                fn from(method: $method) -> Self {
                    Self::$method(method)
                }
            }
        )*

        /// A method with its arguments.
        #[allow(missing_docs, reason = "each variant contains the method with the same name")]
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Method {
            $($method($method),)*
        }

        impl Method {
            /// Decodes the payload of a method frame.
            ///
            /// # Errors
            /// Returns an error if the method is unknown or its arguments are not valid.
            pub fn decode(payload: &Bytes) -> Result<Self, DecodeError> {
                let unknown = MethodId { class_id: 0, method_id: 0 };
                let invalid = |method| move |reason| DecodeError::InvalidMethod { method, reason };
                let mut reader = FieldReader::new(payload);
                let class_id = u16::read(&mut reader).map_err(invalid(unknown))?;
                let method_id = u16::read(&mut reader).map_err(invalid(unknown))?;
                let id = MethodId { class_id, method_id };
                let method = match (class_id, method_id) {
                    $(($class_id, $method_id) => {
                        $(let $argument = Field::read(&mut reader).map_err(invalid(id))?;)*
                        Self::$method($method { $($argument,)* })
                    })*
                    _ => return Err(DecodeError::UnknownMethod { method: id }),
                };
                reader.finish().map_err(invalid(id))?;
                Ok(method)
            }

            /// Appends the payload of the method's frame.
            pub(crate) fn encode(&self, out: &mut BytesMut) {
                let id = self.id();
                let mut writer = FieldWriter::new(out);
                id.class_id.write(&mut writer);
                id.method_id.write(&mut writer);
                match self {
                    $(Self::$method($method { $($argument,)* }) => {
                        $($argument.write(&mut writer);)*
                    })*
                }
            }

            /// Returns the numbers that identify the method.
            pub fn id(&self) -> MethodId {
                let (class_id, method_id) = match self {
                    $(Self::$method(_) => ($class_id, $method_id),)*
                };
                MethodId { class_id, method_id }
            }
        }

        /// Returns the name of a method in RabbitMQ's error messages.
        pub(crate) fn method_name(id: MethodId) -> Option<&'static str> {
            match (id.class_id, id.method_id) {
                $(($class_id, $method_id) => Some($name),)*
                _ => None,
            }
        }
    };
}

pub(crate) use methods;
