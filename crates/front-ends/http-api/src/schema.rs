//! The API's messages by name, and their JSON.

use std::sync::LazyLock;

use highwater_gateway::compute::ComputeThreads;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions};

/// A message of up to this size is parsed or printed on an async worker, without a reservation.
pub(crate) const SMALL_BYTES_MAX: usize = 16 << 10;
/// Few, so that bulk loads leave the cores to producers and consumers.
pub(crate) static PARSERS: ComputeThreads = ComputeThreads::new(2);

const PACKAGE: &str = "highwater.v1";

/// Built at the first request, because it takes more than a megabyte.
static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(highwater_proto::DESCRIPTORS).expect("a test checks the descriptors")
});

/// Returns the methods of the public gRPC services.
pub(crate) fn methods() -> &'static [MethodDescriptor] {
    static METHODS: LazyLock<Vec<MethodDescriptor>> = LazyLock::new(|| {
        let services = POOL.services().filter(|service| service.package_name() == PACKAGE);
        services.flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
    });
    &METHODS
}

/// # Panics
/// Panics if the API has no such message. Names never come from a client.
pub(crate) fn message(name: &str) -> MessageDescriptor {
    POOL.get_message_by_name(&format!("{PACKAGE}.{name}"))
        .unwrap_or_else(|| panic!("the API has no message {name}"))
}

/// Converts a generated type, whose name in the API is `name`.
pub(crate) fn dynamic(name: &str, typed: &impl prost::Message) -> DynamicMessage {
    DynamicMessage::decode(message(name), bytes::Bytes::from(typed.encode_to_vec()))
        .expect("the name is that of the type")
}

pub(crate) fn typed<T: prost::Message + Default>(message: DynamicMessage) -> T {
    message.transcode_to().expect("a handler takes the request of its route")
}

/// Returns one line. Integers of 64 bits are strings, because JavaScript would round them.
pub(crate) fn to_json(message: DynamicMessage) -> String {
    let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
    let mut json = serde_json::Serializer::new(Vec::new());
    message.serialize_with_options(&mut json, &options).expect("each message has a form in JSON");
    String::from_utf8(json.into_inner()).expect("JSON is UTF-8")
}
