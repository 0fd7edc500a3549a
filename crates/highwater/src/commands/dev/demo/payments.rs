//! The demo's topic with a schema: payments in Avro, from an old and a new version of the checkout.

use std::time::Duration;

use highwater_cli::error::CliError;
use highwater_cli::registered_schema::RegisteredSchema;
use highwater_client::{Admin, Client, ProducerConfig, ProducerRecord, v1};
use highwater_schemas::{SchemaId, SchemaRef};
use serde_json::json;
use tokio::time::sleep;

use super::{ITEMS, below, limited_topic};

const TOPIC: &str = "payments";
const PAYMENT_INTERVAL: Duration = Duration::from_millis(500);
const METHODS: [&str; 3] = ["CARD", "INVOICE", "VOUCHER"];
const FIRST_FIELDS: &str = r#"
    {"name": "order", "type": "long"},
    {"name": "amount_cents", "type": "long"},
    {"name": "method", "type": {"type": "enum", "name": "Method", "symbols": ["CARD", "INVOICE", "VOUCHER"]}}"#;
const ADDED_FIELD: &str = r#"{"name": "currency", "type": "string", "default": "EUR", "doc": "ISO 4217"}"#;

pub(super) async fn run(client: &Client) -> Result<!, CliError> {
    let admin = client.admin();
    let old = register(&admin, FIRST_FIELDS).await?;
    let new = register(&admin, &format!("{FIRST_FIELDS}, {ADDED_FIELD}")).await?;
    admin.create_topic_if_missing(limited_topic(TOPIC).config("value.schema.validation", "full")).await?;
    let producer = client.producer(ProducerConfig::default())?;
    loop {
        for (version, currency) in [(&old, None), (&new, Some("EUR")), (&new, Some("NOK"))] {
            let (_, cents) = ITEMS[below(ITEMS.len() as u64) as usize];
            let method = METHODS[below(METHODS.len() as u64) as usize];
            let mut payment = json!({ "order": below(1 << 63), "amount_cents": cents, "method": method });
            if let Some(currency) = currency {
                payment["currency"] = currency.into();
            }
            let value =
                version.schema.encode(version.id, &payment.to_string(), None).expect("it fits the schema");
            let record = ProducerRecord::key_value(format!("customer-{}", below(200)), value);
            producer.send(TOPIC, record).await?.await?;
            sleep(PAYMENT_INTERVAL).await;
        }
    }
}

async fn register(admin: &Admin, fields: &str) -> Result<RegisteredSchema, CliError> {
    let text = format!(r#"{{"type": "record", "name": "Payment", "namespace": "shop", "fields": [{fields}]}}"#);
    let definition = Some(v1::SchemaDefinition { text, ..Default::default() });
    let request =
        v1::RegisterSchemaRequest { subject: format!("{TOPIC}-value"), definition, ..Default::default() };
    let version = admin.register_schema(&request).await?.version.unwrap_or_default();
    RegisteredSchema::fetch(admin, SchemaRef::Id(SchemaId(version.id))).await
}
