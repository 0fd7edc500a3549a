//! Generates the OpenAPI document from the table of routes and the comments in the `.proto` files.

use std::sync::LazyLock;

use bytes::Bytes;
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use crate::routes::{Handler, Input, ROUTES, Route};
use crate::schema;

pub(crate) const PATH: &str = "/v1/openapi.json";

pub(crate) fn document() -> Bytes {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| generate().to_string().into());
    DOCUMENT.clone()
}

fn generate() -> Value {
    let mut schemas = Schemas::default();
    let mut paths = json!({});
    for route in ROUTES {
        paths[route.path][route.method.to_lowercase()] = schemas.operation(route);
    }
    let failure = json!({
        "type": "object",
        "required": ["error"],
        "properties": {
            "error": schemas.reference(&schema::message("ErrorDetail")),
            "records": { "type": "array", "items": schemas.reference(&schema::message("WrittenRecord")) },
        },
    });
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Highwater", "version": env!("CARGO_PKG_VERSION") },
        // A node without certificates needs no login.
        "security": [{}, { "password": [] }, { "token": [] }, { "certificate": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas.0,
            "responses": {
                "Failure": { "description": "The reason for the failure.", "content": json_content(failure) },
            },
            "securitySchemes": {
                "password": { "type": "http", "scheme": "basic" },
                "token": { "type": "http", "scheme": "bearer" },
                "certificate": { "type": "mutualTLS" },
            },
        },
    })
}

/// The messages that the document refers to, by name.
#[derive(Default)]
struct Schemas(Map<String, Value>);

impl Schemas {
    fn operation(&mut self, route: &Route) -> Value {
        let request = route.request();
        let mut description = comment(&request.parent_file(), request.path());
        let content = match route.handler {
            Handler::Grpc => {
                let method = route.grpc_method();
                description = comment(&method.parent_file(), method.path());
                json_content(self.reference(&method.output()))
            }
            Handler::Own(_, response) => json_content(self.reference(&schema::message(response))),
            Handler::Tail => json!({ "text/event-stream": {} }),
        };
        let mut parameters: Vec<_> =
            route.variables().map(|(_, name, field)| self.parameter("path", name, &field)).collect();
        parameters.extend(route.parameters().iter().map(|field| self.parameter("query", field.name(), field)));
        let mut operation = json!({
            "operationId": route.operation,
            "tags": [route.path.split('/').nth(2)],
            "description": description,
            "parameters": parameters,
            "responses": {
                "200": { "description": "Success.", "content": content },
                "default": { "$ref": "#/components/responses/Failure" },
            },
        });
        operation["requestBody"]["content"] = match route.input {
            Input::Query => return operation,
            Input::Raw => {
                json!({ "application/octet-stream": { "schema": { "type": "string", "format": "binary" } } })
            }
            Input::Json | Input::JsonOf(_) => {
                json_content(self.object(&route.fields(), &|field| !route.has_variable(field)))
            }
        };
        operation
    }

    fn parameter(&mut self, place: &str, name: &str, field: &FieldDescriptor) -> Value {
        let schema = self.field(field);
        json!({
            "name": name,
            "in": place,
            "required": place == "path",
            "description": schema["description"],
            "schema": schema,
        })
    }

    fn reference(&mut self, message: &MessageDescriptor) -> Value {
        if !self.0.contains_key(message.name()) {
            let object = self.object(message, &|_| true);
            self.0.insert(message.name().to_owned(), object);
        }
        json!({ "$ref": format!("#/components/schemas/{}", message.name()) })
    }

    fn object(&mut self, message: &MessageDescriptor, includes: &dyn Fn(&FieldDescriptor) -> bool) -> Value {
        let properties: Map<_, _> = message
            .fields()
            .filter(includes)
            .map(|field| (field.name().to_owned(), self.field(&field)))
            .collect();
        let description = comment(&message.parent_file(), message.path());
        json!({ "type": "object", "description": description, "properties": properties })
    }

    fn field(&mut self, field: &FieldDescriptor) -> Value {
        let mut schema = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                json!({ "type": "object", "additionalProperties": self.value(entry.map_entry_value_field().kind()) })
            }
            kind if field.is_list() => json!({ "type": "array", "items": self.value(kind) }),
            kind => self.value(kind),
        };
        schema["description"] = comment(&field.parent_file(), field.path()).into();
        schema
    }

    fn value(&mut self, kind: Kind) -> Value {
        match kind {
            Kind::Bool => json!({ "type": "boolean" }),
            Kind::String => json!({ "type": "string" }),
            Kind::Bytes => json!({ "type": "string", "format": "byte" }),
            Kind::Float | Kind::Double => json!({ "type": "number" }),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => json!({ "type": "integer", "format": "int32" }),
            Kind::Uint32 | Kind::Fixed32 => json!({ "type": "integer", "minimum": 0, "maximum": u32::MAX }),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
                json!({ "type": "string", "pattern": "^-?[0-9]{1,19}$" })
            }
            Kind::Uint64 | Kind::Fixed64 => json!({ "type": "string", "pattern": "^[0-9]{1,20}$" }),
            Kind::Enum(names) => {
                let names: Vec<_> = names.values().map(|value| value.name().to_owned()).collect();
                json!({ "type": "string", "enum": names })
            }
            Kind::Message(message) => self.reference(&message),
        }
    }
}

fn json_content(schema: Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

/// Returns the comment above an element of a `.proto` file.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let mut locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    let comment =
        locations.find(|location| location.path == path).map_or("", |location| location.leading_comments());
    comment.replace("\n ", "\n").trim().to_owned()
}
