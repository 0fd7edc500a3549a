//! Frames: complete requests and responses with their headers.

use bytes::Bytes;

use crate::message::{Message, Version};
use crate::reader::{DecodeError, Reader};
use crate::supported_versions::Api;
use crate::writer::{Writer, wire_length};

/// The header of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHeader {
    /// The API.
    pub api: Api,
    /// The API version that the client chose. [`Api::version`] reports whether it is supported.
    pub version: i16,
    /// Number that the client chose for the request. The response repeats it.
    pub correlation_id: i32,
    /// Client id, chosen by the client.
    pub client_id: Option<String>,
}

/// Encoding of the header's fixed part. It is the same in all versions.
const HEADER: Version = Version { number: 0, is_flexible: false };

impl RequestHeader {
    /// Decodes the header at the start of a frame.
    ///
    /// # Errors
    /// Returns an error if the API is unknown or the header is not valid.
    pub fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let key = i16::read(reader, HEADER)?;
        let api = Api::from_key(key).ok_or(DecodeError::UnknownApi { key })?;
        let version = i16::read(reader, HEADER)?;
        let correlation_id = i32::read(reader, HEADER)?;
        let client_id = Option::read(reader, HEADER)?;
        if api.is_flexible(version) {
            reader.tagged_fields(|_, _| Ok(()))?;
        }
        Ok(Self { api, version, correlation_id, client_id })
    }
}

/// A complete request or response, as chunks for a vectored write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame(pub Vec<Bytes>);

impl Frame {
    /// Encodes a request, as a client does.
    pub fn request(header: &RequestHeader, request: &impl Message) -> Self {
        let RequestHeader { api, version: number, correlation_id, client_id } = header;
        let version = Version { number: *number, is_flexible: api.is_flexible(*number) };
        let mut writer = Writer::for_frame();
        api.key().write(&mut writer, HEADER);
        number.write(&mut writer, HEADER);
        correlation_id.write(&mut writer, HEADER);
        client_id.write(&mut writer, HEADER);
        if version.is_flexible {
            writer.tagged_fields(Default::default());
        }
        request.write(&mut writer, version);
        Self(writer.into_frame())
    }

    /// Encodes the response to a request.
    pub fn response(api: Api, version: Version, correlation_id: i32, response: &impl Message) -> Self {
        let mut writer = Writer::for_frame();
        correlation_id.write(&mut writer, HEADER);
        if has_response_tags(api, version) {
            writer.tagged_fields(Default::default());
        }
        response.write(&mut writer, version);
        Self(writer.into_frame())
    }

    /// Encodes a SASL message that has a length prefix but no header. After a `SaslHandshake` of version 0,
    /// client and server exchange all SASL messages in this format.
    pub fn login_message(message: Bytes) -> Self {
        Self(vec![Bytes::copy_from_slice(&wire_length(message.len()).to_be_bytes()), message])
    }

    /// Decodes a response, as a client does. The bytes must not include the length prefix. Returns the
    /// correlation id and the response.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a valid response.
    pub fn read_response<T: Message>(
        api: Api,
        version: Version,
        frame: Bytes,
    ) -> Result<(i32, T), DecodeError> {
        let mut reader = Reader::new(frame);
        let correlation_id = i32::read(&mut reader, HEADER)?;
        if has_response_tags(api, version) {
            reader.tagged_fields(|_, _| Ok(()))?;
        }
        let response = T::read(&mut reader, version)?;
        reader.finish()?;
        Ok((correlation_id, response))
    }

    /// Returns the size in bytes, including the length prefix.
    pub fn size(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }
}

/// Returns true if the response header has tagged fields. The header of an `ApiVersions` response never has
/// any, because clients decode it before they know which versions the server supports.
fn has_response_tags(api: Api, version: Version) -> bool {
    version.is_flexible && api != Api::ApiVersions
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
    use crate::records::Records;

    #[test]
    fn only_records_have_their_own_chunks_and_are_not_copied() {
        let version = Api::Fetch.version(*Api::Fetch.versions().end()).expect("supported");
        let batch = Bytes::from(vec![7; 2000]);
        for batches in [vec![], vec![batch.clone()], vec![batch.clone(), batch.clone()]] {
            let partition = PartitionData { records: Some(Records(batches.clone())), ..Default::default() };
            let topic = FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
            let response = FetchResponse { responses: vec![topic], ..Default::default() };
            let Frame(chunks) = Frame::response(Api::Fetch, version, 5, &response);
            let shared = chunks.iter().filter(|chunk| chunk.as_ptr() == batch.as_ptr()).count();
            assert_eq!(shared, batches.len());
            // The values before the records, and those after them.
            let own = if batches.is_empty() { 1 } else { 2 };
            assert_eq!(chunks.len(), shared + own);

            let mut frame = Bytes::from(chunks.concat());
            let length = frame.split_to(size_of::<i32>());
            assert_eq!(*length, wire_length(frame.len()).to_be_bytes());
            let (correlation_id, read) =
                Frame::read_response::<FetchResponse>(Api::Fetch, version, frame).expect("valid");
            let records = Records(vec![Bytes::from(batches.concat())]);
            assert_eq!((correlation_id, &read.responses[0].partitions[0].records), (5, &Some(records)));
        }
    }
}
