//! Checks that `src/generated` matches `proto/`. With `UPDATE_API=1`, updates `src/generated`.
//!
//! The generated code is part of the repository. Generating it during the build would add the Protocol
//! Buffers compilers and all of their dependencies to every first build.

use std::path::{Path, PathBuf};

use prost::Message as _;

const FILES: [&str; 9] = [
    "highwater/internal/v1/cluster_service.proto",
    "highwater/internal/v1/share_group_service.proto",
    "highwater/v1/access_service.proto",
    "highwater/v1/admin_service.proto",
    "highwater/v1/errors.proto",
    "highwater/v1/group_service.proto",
    "highwater/v1/log_service.proto",
    "highwater/v1/queue_service.proto",
    "highwater/v1/records.proto",
];

/// Compiles the `.proto` files with protox, which does not require `protoc`. Returns the names and contents of
/// the generated files.
fn generate() -> Vec<(PathBuf, Vec<u8>)> {
    let definitions = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto");
    let mut compiler = protox::Compiler::new([definitions]).unwrap();
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files(FILES).unwrap();
    let descriptors = compiler.file_descriptor_set();
    let output = tempfile::tempdir().unwrap();
    std::fs::write(output.path().join("descriptors.bin"), descriptors.encode_to_vec()).unwrap();
    tonic_prost_build::configure().bytes(".").out_dir(output.path()).compile_fds(descriptors).unwrap();
    let files = std::fs::read_dir(output.path()).unwrap().map(|entry| entry.unwrap().path());
    files.map(|path| (path.file_name().unwrap().into(), std::fs::read(&path).unwrap())).collect()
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
