//! Compiles and links the C files that replace the system's source of randomness and its monotonic clock.

const SOURCES: [&str; 2] = ["src/seeded_getrandom.c", "src/stopped_clock.c"];

fn main() {
    for source in SOURCES {
        println!("cargo:rerun-if-changed={source}");
    }
    for object in cc::Build::new().files(SOURCES).warnings(true).compile_intermediates() {
        println!("cargo:rustc-link-arg-bins={}", object.display());
    }
}
