//! Fuzz targets for all parsers of data from disks, clients and other nodes. A target is a function that
//! accepts arbitrary bytes and panics if a parser has a bug.
//!
//! There are two ways to run the targets. `tests/mutations.rs` mutates valid inputs with a seeded generator
//! and runs on stable Rust. `libfuzzer/` is for coverage-guided fuzzing.
//!
//! To add a target, write its function and seeds in the module for the parser's crate, and add it to
//! [`TARGETS`]. Also add a file to `libfuzzer/fuzz_targets/` and a `[[bin]]` to `libfuzzer/Cargo.toml`. A
//! test checks that the three lists match.

pub mod access;
pub mod amqp;
pub mod archive;
pub mod definitions;
pub mod groups;
pub mod grpc;
pub mod http;
pub mod kafka;
pub mod metadata;
pub mod mutation;
pub mod peer;
pub mod positions;
pub mod receipts;
pub mod records;
pub mod schemas;
pub mod storage;

/// A fuzz target.
pub struct Target {
    /// Name of the target and of its libFuzzer binary.
    pub name: &'static str,
    /// Runs the parser on any input, valid or not. Panics only if the parser has a bug.
    pub run: fn(&[u8]),
    /// Returns valid inputs to mutate.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target { name: "amqp_connection", run: amqp::amqp_connection, seeds: amqp::connection_seeds },
    Target { name: "batch_parse", run: records::batch_parse, seeds: records::batch_seeds },
    Target { name: "batch_records", run: records::batch_records, seeds: records::batch_seeds },
    Target { name: "bucket_object", run: archive::bucket_object, seeds: archive::object_seeds },
    Target { name: "decompress", run: records::decompress, seeds: records::decompress_seeds },
    Target { name: "classic_consumer", run: groups::classic_consumer, seeds: groups::consumer_seeds },
    Target { name: "gzip_request", run: grpc::gzip_request, seeds: grpc::gzip_seeds },
    Target { name: "writer_token", run: grpc::writer_token, seeds: grpc::token_seeds },
    Target { name: "journal_frame", run: storage::journal_frame, seeds: storage::frame_seeds },
    Target { name: "journal_scan", run: storage::journal_scan, seeds: storage::journal_seeds },
    Target { name: "checkpoint_copy", run: storage::checkpoint_copy, seeds: storage::checkpoint_seeds },
    Target { name: "group_snapshot", run: storage::group_snapshot, seeds: storage::snapshot_seeds },
    Target { name: "definitions_file", run: definitions::definitions_file, seeds: definitions::seeds },
    Target { name: "lease_receipt", run: receipts::lease_receipt, seeds: receipts::receipt_seeds },
    Target { name: "http_request", run: http::http_request, seeds: http::request_seeds },
    Target { name: "field_search", run: http::field_search, seeds: http::field_seeds },
    Target { name: "reader_position", run: positions::reader_position, seeds: positions::position_seeds },
    Target { name: "kafka_request", run: kafka::kafka_request, seeds: kafka::request_seeds },
    Target { name: "kafka_response", run: kafka::kafka_response, seeds: kafka::response_seeds },
    Target { name: "metadata_command", run: metadata::metadata_command, seeds: metadata::command_seeds },
    Target { name: "metadata_snapshot", run: metadata::metadata_snapshot, seeds: metadata::snapshot_seeds },
    Target { name: "peer_frame", run: peer::peer_frame, seeds: peer::peer_frame_seeds },
    Target { name: "schema_encode", run: schemas::schema_encode, seeds: schemas::json_seeds },
    Target { name: "schema_frame", run: schemas::schema_frame, seeds: schemas::frame_seeds },
    Target { name: "schema_text", run: schemas::schema_text, seeds: schemas::text_seeds },
    Target { name: "scram_login", run: access::scram_login, seeds: access::login_seeds },
];
