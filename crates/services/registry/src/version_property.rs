//! The property `confluent:version` of a schema's metadata. Deserializers take it for the number of the version, and choose
//! their migration rules by it.

use serde_json::{Map, Value};

use crate::subject::VersionNumber;

const NAME: &str = "confluent:version";

/// Corrects the property if the metadata has it.
pub(crate) fn update(metadata: &mut String, number: VersionNumber) {
    let Some(mut object) = parse(metadata) else { return };
    if let Some(property) = object.get_mut("properties").and_then(|properties| properties.get_mut(NAME)) {
        *property = number.to_string().into();
        *metadata = Value::Object(object).to_string();
    }
}

/// Returns whether two objects of metadata differ at most in this property.
pub(crate) fn is_same_but_for_it(left: Option<&str>, right: Option<&str>) -> bool {
    let both = [left, right].map(|metadata| metadata.unwrap_or("{}"));
    both.iter().any(|metadata| metadata.contains(NAME)) && without(both[0]) == without(both[1])
}

fn without(metadata: &str) -> Option<Map<String, Value>> {
    let mut object = parse(metadata)?;
    if let Some(Value::Object(properties)) = object.get_mut("properties")
        && properties.remove(NAME).is_some()
        && properties.is_empty()
    {
        object.remove("properties");
    }
    Some(object)
}

fn parse(metadata: &str) -> Option<Map<String, Value>> {
    serde_json::from_str(metadata).ok()
}
