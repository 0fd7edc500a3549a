//! Passes the messages of all unary calls through tonic as the same two types.
//!
//! tonic's framing, bodies and futures are generic over the request and the response, so the compiler would build them
//! for each of more than 70 methods, in the client and in the server. The generated code calls this module instead (see
//! `tests/generated.rs`). The bytes on the wire are the same, and no message is copied more often.

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::BoxFuture;
use tonic::server::UnaryService;
use tonic::{Request, Response, Status};

/// A buffer grows to the size of its message anyway, and tonic would begin each with 8 KiB.
const BUFFER_BYTES: usize = 512;

/// Sends any message, and leaves it to the receiver to decode one.
pub(crate) struct ErasedCodec;

/// A message of any type, as the function that encodes it.
type Outgoing = Box<dyn FnOnce(&mut EncodeBuf<'_>) + Send + Sync>;
type Reply = BoxFuture<Response<Outgoing>, Status>;

/// An extension of a unary response: further fields of its message, which are already encoded. They are sent first.
#[derive(Debug, Clone, Default)]
pub struct EncodedFields(pub Vec<Bytes>);

impl EncodedFields {
    /// Returns how many bytes they add to the message.
    pub fn size_bytes(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }
}

/// The handler of any unary method.
pub(crate) struct ErasedService(Box<dyn FnMut(Request<Bytes>) -> Reply + Send>);

impl ErasedService {
    pub(crate) fn new<S, M>(mut handler: S) -> Self
    where
        S: UnaryService<M, Response: Message + 'static, Future: Send + 'static> + Send + 'static,
        M: Message + Default,
    {
        Self(Box::new(move |request| {
            let (metadata, extensions, message) = request.into_parts();
            let reply =
                decode(message).map(|message| handler.call(Request::from_parts(metadata, extensions, message)));
            Box::pin(async move {
                let mut response = reply?.await?;
                let encoded = response.extensions_mut().remove().unwrap_or_default();
                Ok(response.map(|message| prepend(encoded, erase(message))))
            })
        }))
    }
}

impl UnaryService<Bytes> for ErasedService {
    type Response = Outgoing;
    type Future = Reply;

    fn call(&mut self, request: Request<Bytes>) -> Reply {
        (self.0)(request)
    }
}

pub(crate) fn erase(message: impl Message + 'static) -> Outgoing {
    Box::new(move |buffer| {
        buffer.reserve(message.encoded_len());
        message.encode_raw(buffer);
    })
}

fn prepend(fields: EncodedFields, message: Outgoing) -> Outgoing {
    /// Room for a usual message, so that the buffer does not grow and copy the fields again.
    const MESSAGE_BYTES: usize = 4096;
    if fields.0.is_empty() {
        return message;
    }
    Box::new(move |buffer| {
        buffer.reserve(fields.size_bytes() + MESSAGE_BYTES);
        fields.0.iter().for_each(|part| buffer.put_slice(part));
        message(buffer);
    })
}

pub(crate) fn decode_response<M: Message + Default>(response: Response<Bytes>) -> Result<Response<M>, Status> {
    let (metadata, message, extensions) = response.into_parts();
    Ok(Response::from_parts(metadata, decode(message)?, extensions))
}

/// gRPC prescribes the code `INTERNAL` for a message that cannot be parsed.
fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

impl Codec for ErasedCodec {
    type Encode = Outgoing;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for ErasedCodec {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BUFFER_BYTES)
    }
}

impl Decoder for ErasedCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BUFFER_BYTES)
    }
}
