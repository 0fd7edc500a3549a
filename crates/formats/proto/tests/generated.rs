//! Checks that `src/generated` matches `proto/`. With `UPDATE_API=1`, updates `src/generated`.
//!
//! The generated code is part of the repository. Generating it during the build would add the Protocol
//! Buffers compilers and all of their dependencies to every first build.

use std::path::{Path, PathBuf};

use prost::Message as _;

const FILES: [&str; 20] = [
    "highwater/internal/v1/activity_service.proto",
    "highwater/internal/v1/cluster_service.proto",
    "highwater/internal/v1/forward_service.proto",
    "highwater/internal/v1/share_group_service.proto",
    "highwater/v1/access_service.proto",
    "highwater/v1/admin_service.proto",
    "highwater/v1/backup_service.proto",
    "highwater/v1/errors.proto",
    "highwater/v1/group_service.proto",
    "highwater/v1/http_api.proto",
    "highwater/v1/log_service.proto",
    "highwater/v1/monitor_service.proto",
    "highwater/v1/multiplex_service.proto",
    "highwater/v1/queue_service.proto",
    "highwater/v1/rabbit_mq_service.proto",
    "highwater/v1/record_service.proto",
    "highwater/v1/records.proto",
    "highwater/v1/schema_service.proto",
    "highwater/v1/transaction_service.proto",
    "highwater/v1/work_service.proto",
];
/// Occurs once in each method that tonic generates, before the call.
const TYPED_CODEC: &str = "tonic_prost::ProstCodec::default()";
/// tonic's unary call in a client and in a server, each with its replacement.
const UNARY_CALLS: [(&str, &str); 2] = [
    (
        "self.inner.unary(req, path, codec).await",
        "crate::unary::decode_response(Box::pin(self.inner.unary(req.map(crate::unary::erase), path, codec)).await?)",
    ),
    ("grpc.unary(method, req)", "grpc.unary(crate::unary::ErasedService::new(method), req)"),
];

/// Compiles the `.proto` files with protox, which does not require `protoc`. Returns the names and contents of
/// the generated files.
fn generate() -> Vec<(PathBuf, Vec<u8>)> {
    let definitions = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../proto");
    let mut compiler = protox::Compiler::new([definitions]).unwrap();
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files(FILES).unwrap();
    let descriptors = compiler.file_descriptor_set();
    let output = tempfile::tempdir().unwrap();
    let mut files = vec![("descriptors.bin".into(), descriptors.encode_to_vec())];
    tonic_prost_build::configure().bytes(".").out_dir(output.path()).compile_fds(descriptors).unwrap();
    for file in std::fs::read_dir(output.path()).unwrap().map(Result::unwrap) {
        let code = std::fs::read_to_string(file.path()).unwrap();
        files.push((file.file_name().into(), erase_unary_calls(&code).into_bytes()));
    }
    files
}

/// Lets unary methods use `src/unary.rs`. tonic's generator accepts another codec, but only one for the method's own types.
fn erase_unary_calls(code: &str) -> String {
    assert!(
        UNARY_CALLS.iter().all(|(call, _)| code.contains(call)),
        "tonic's code has changed: adapt UNARY_CALLS"
    );
    let mut methods = code.split(TYPED_CODEC);
    let mut erased = methods.next().unwrap().to_owned();
    for method in methods {
        erased += &match UNARY_CALLS.iter().find(|(call, _)| method.contains(call)) {
            Some((call, replacement)) => {
                format!("crate::unary::ErasedCodec{}", method.replace(call, replacement))
            }
            None => format!("{TYPED_CODEC}{method}"),
        };
    }
    erased
}

#[test]
fn the_generated_code_matches_the_api_definition() {
    let current = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/generated");
    for (name, contents) in generate() {
        let path = current.join(name);
        if std::env::var_os("UPDATE_API").is_some() {
            std::fs::write(&path, &contents).unwrap();
        }
        let is_current = std::fs::read(&path).is_ok_and(|current| current == contents);
        assert!(is_current, "{} does not match proto/: run this test with UPDATE_API=1", path.display());
    }
}
