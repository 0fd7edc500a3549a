//! Verifies that released methods, messages, fields and enum values of the gRPC API keep their names, numbers
//! and types.

use std::collections::BTreeSet;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet};

use crate::support::released::assert_released_facts_hold;

#[test]
fn released_methods_messages_and_fields_stay_the_same_on_the_wire() {
    let descriptors = FileDescriptorSet::decode(highwater_proto::DESCRIPTORS).expect("the API's descriptors");
    let mut facts = BTreeSet::new();
    for file in descriptors.file.iter().filter(|file| file.package().starts_with("highwater.")) {
        let package = file.package();
        for service in &file.service {
            for method in &service.method {
                let stream = |is_stream| if is_stream { "stream " } else { "" };
                facts.insert(format!(
                    "rpc {package}.{}.{}({}{}) returns ({}{})",
                    service.name(),
                    method.name(),
                    stream(method.client_streaming()),
                    method.input_type(),
                    stream(method.server_streaming()),
                    method.output_type(),
                ));
            }
        }
        file.message_type.iter().for_each(|message| add_message(&mut facts, package, message));
        file.enum_type.iter().for_each(|values| add_enum(&mut facts, package, values));
    }
    assert_released_facts_hold("api.txt", &facts);
}

fn add_message(facts: &mut BTreeSet<String>, parent: &str, message: &DescriptorProto) {
    let name = format!("{parent}.{}", message.name());
    for field in &message.field {
        facts.insert(format!(
            "field {name}.{} = {}: {}",
            field.name(),
            field.number(),
            type_of(message, field)
        ));
    }
    message.nested_type.iter().for_each(|nested| add_message(facts, &name, nested));
    message.enum_type.iter().for_each(|values| add_enum(facts, &name, values));
}

fn add_enum(facts: &mut BTreeSet<String>, parent: &str, values: &EnumDescriptorProto) {
    for value in &values.value {
        facts.insert(format!("value {parent}.{}.{} = {}", values.name(), value.name(), value.number()));
    }
}

/// Formats a field's type as in a `.proto` file, followed by the name of the field's oneof, if any.
fn type_of(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let name = match field.r#type() {
        Type::Message | Type::Enum => field.type_name().to_owned(),
        scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase(),
    };
    let choice = field.oneof_index.and_then(|index| message.oneof_decl.get(usize::try_from(index).ok()?));
    match choice {
        _ if field.label() == Label::Repeated => format!("repeated {name}"),
        Some(_) if field.proto3_optional() => format!("optional {name}"),
        Some(choice) => format!("{name} in {}", choice.name()),
        None => name,
    }
}
