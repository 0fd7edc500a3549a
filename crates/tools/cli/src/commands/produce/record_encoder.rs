//! `produce --schema` and `--key-schema`: encodes JSON as Confluent's serializers do. Never registers a schema.

use bytes::Bytes;
use clap::{Args, value_parser};
use highwater_client::{Admin, ProducerRecord, v1};
use highwater_schemas::{Format, Part, RecordError, SchemaId, SchemaRef};

use crate::error::CliError;
use crate::registered_schema::RegisteredSchema;

#[derive(Debug, Args)]
pub(super) struct SchemaArgs {
    /// Read each value as JSON, and encode it with the schema of this subject, which is usually TOPIC-value. A line
    /// that ends with the key separator is a tombstone
    #[arg(long, value_name = "SUBJECT", conflicts_with = "tombstones")]
    schema: Option<String>,
    /// The version of --schema [default: the latest]
    #[arg(long, value_name = "N", requires = "schema", value_parser = value_parser!(u32).range(1..))]
    schema_version: Option<u32>,
    /// The Protobuf message of the values [default: the first one in the schema]
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    /// Like --schema, for the keys. Choose a key separator that no key contains, such as \t
    #[arg(long, value_name = "SUBJECT")]
    key_schema: Option<String>,
    /// The version of --key-schema [default: the latest]
    #[arg(long, value_name = "N", requires = "key_schema", value_parser = value_parser!(u32).range(1..))]
    key_schema_version: Option<u32>,
    /// The Protobuf message of the keys [default: the first one in the schema]
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
}

/// Encodes the parts of a record that have a schema. The default changes nothing.
#[derive(Debug, Default)]
pub(crate) struct RecordEncoder {
    pub(super) key: Option<PartEncoder>,
    pub(super) value: Option<PartEncoder>,
}

#[derive(Debug)]
pub(super) struct PartEncoder {
    part: Part,
    subject: String,
    version: u32,
    message: Option<String>,
    registered: RegisteredSchema,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum EncodeError {
    #[error("the {0} is not UTF-8 text; convert the file, such as with `iconv -f WINDOWS-1252 -t UTF-8`")]
    NotText(Part),
    #[error("the {part} does not fit version {version} of {subject}: {cause}")]
    Mismatch { part: Part, subject: String, version: u32, cause: RecordError },
}

impl RecordEncoder {
    pub(super) async fn fetch(args: SchemaArgs, admin: &Admin) -> Result<Self, CliError> {
        let mut encoder = Self::default();
        if let Some(subject) = args.key_schema {
            encoder.key = Some(
                PartEncoder::fetch(admin, Part::Key, subject, args.key_schema_version, args.key_message)
                    .await?,
            );
        }
        if let Some(subject) = args.schema {
            encoder.value =
                Some(PartEncoder::fetch(admin, Part::Value, subject, args.schema_version, args.message).await?);
        }
        Ok(encoder)
    }

    /// Encodes the record of a line. An empty key or value becomes null, because that is how `consume` prints null.
    pub(super) fn encode_line(&self, mut record: ProducerRecord) -> Result<ProducerRecord, EncodeError> {
        for (encoder, data) in [(&self.key, &mut record.key), (&self.value, &mut record.value)] {
            if let Some(encoder) = encoder {
                *data = data
                    .take()
                    .filter(|json| !json.is_empty())
                    .map(|json| encoder.encode(&json))
                    .transpose()?;
            }
        }
        Ok(record)
    }
}

impl PartEncoder {
    async fn fetch(
        admin: &Admin,
        part: Part,
        subject: String,
        version: Option<u32>,
        message: Option<String>,
    ) -> Result<Self, CliError> {
        let request =
            v1::GetSchemaVersionRequest { subject, version: version.unwrap_or(0), ..Default::default() };
        let found = admin.get_schema_version(&request).await?.version;
        let found = found.ok_or(CliError::IncompleteAnswer { what: "the version" })?;
        let registered = RegisteredSchema::fetch(admin, SchemaRef::Id(SchemaId(found.id))).await?;
        if message.is_some() && registered.schema.format() != Format::Protobuf {
            return Err(CliError::Options {
                reason: "--message and --key-message work only with a Protobuf schema",
            });
        }
        Ok(Self { part, subject: found.subject, version: found.version, message, registered })
    }

    pub(super) fn encode(&self, json: &[u8]) -> Result<Bytes, EncodeError> {
        let json = str::from_utf8(json).map_err(|_| EncodeError::NotText(self.part))?;
        let encoded = self.registered.schema.encode(self.registered.id, json, self.message.as_deref());
        encoded.map(Bytes::from).map_err(|cause| EncodeError::Mismatch {
            part: self.part,
            subject: self.subject.clone(),
            version: self.version,
            cause,
        })
    }
}
