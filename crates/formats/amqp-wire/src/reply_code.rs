//! Reply codes: why a channel or connection is closed, or a message is returned.

/// What an error closes.
#[derive(PartialEq)]
enum Closed {
    Channel,
    Connection,
}

macro_rules! reply_codes {
    ($($variant:ident = $code:literal, $name:literal, closes $closed:ident;)*) => {
        /// A reply code.
        #[allow(missing_docs, reason = "AMQP's specification describes the codes")]
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum ReplyCode {
            $($variant,)*
        }

        impl ReplyCode {
            /// Returns the number that represents the code on the wire.
            pub fn code(self) -> u16 {
                match self {
                    $(Self::$variant => $code,)*
                }
            }

            /// Returns the name that RabbitMQ's reply texts start with.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Returns whether the error closes the whole connection, and not only the channel.
            pub fn closes_connection(self) -> bool {
                let closed = match self {
                    $(Self::$variant => Closed::$closed,)*
                };
                closed == Closed::Connection
            }
        }
    };
}

reply_codes! {
    ContentTooLarge = 311, "CONTENT_TOO_LARGE", closes Channel;
    NoRoute = 312, "NO_ROUTE", closes Channel;
    NoConsumers = 313, "NO_CONSUMERS", closes Channel;
    ConnectionForced = 320, "CONNECTION_FORCED", closes Connection;
    InvalidPath = 402, "INVALID_PATH", closes Connection;
    AccessRefused = 403, "ACCESS_REFUSED", closes Channel;
    NotFound = 404, "NOT_FOUND", closes Channel;
    ResourceLocked = 405, "RESOURCE_LOCKED", closes Channel;
    PreconditionFailed = 406, "PRECONDITION_FAILED", closes Channel;
    FrameError = 501, "FRAME_ERROR", closes Connection;
    SyntaxError = 502, "SYNTAX_ERROR", closes Connection;
    CommandInvalid = 503, "COMMAND_INVALID", closes Connection;
    ChannelError = 504, "CHANNEL_ERROR", closes Connection;
    UnexpectedFrame = 505, "UNEXPECTED_FRAME", closes Connection;
    ResourceError = 506, "RESOURCE_ERROR", closes Connection;
    NotAllowed = 530, "NOT_ALLOWED", closes Connection;
    NotImplemented = 540, "NOT_IMPLEMENTED", closes Connection;
    InternalError = 541, "INTERNAL_ERROR", closes Connection;
}

impl ReplyCode {
    /// Returns the reply text for an error. The text starts with the code's name, which clients look for.
    pub fn text(self, explanation: &str) -> String {
        format!("{} - {explanation}", self.name())
    }
}
