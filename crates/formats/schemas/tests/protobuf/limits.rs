//! Huge and deep input is handled or refused on the 2 MiB stack of a test's thread.

use base64::prelude::{BASE64_STANDARD, Engine};
use highwater_schemas::limits::DEPTH_MAX;

use super::{decode, delimited, encode, parse, proto3, refusal, validate, with_imports};

const RECURSIVE_OPTION: &str = "import 'google/protobuf/descriptor.proto'; message R { optional R r = 1; }
                                extend google.protobuf.FileOptions { optional R r = 5000; }";

fn nested(open: &str, close: &str, levels: usize) -> String {
    open.repeat(levels) + &close.repeat(levels)
}

fn nested_fields(number: u32, levels: usize) -> Vec<u8> {
    (0..levels).fold(Vec::new(), |inner, _| delimited(number, &inner))
}

fn numbered(count: usize, each: impl Fn(usize) -> String) -> String {
    (1..=count).map(each).collect()
}

#[test]
fn a_schema_beyond_a_limit_is_refused_with_that_limit() {
    let declarations = BASE64_STANDARD.decode(parse(RECURSIVE_OPTION).serialized().unwrap()).unwrap();
    let with_options =
        |options: Vec<u8>| BASE64_STANDARD.encode([declarations.clone(), delimited(8, &options)].concat());
    for (text, expected) in [
        (nested("message A {", "}", 50_000), "levels of nesting"),
        (format!("{RECURSIVE_OPTION} option (r) = {{ {} }};", nested("r <", ">", 50_000)), "levels of nesting"),
        (format!("{RECURSIVE_OPTION} option (r){} = {{}};", ".r".repeat(50_000)), "dots in a name"),
        (
            format!("{RECURSIVE_OPTION} option (r){} = {{ {} }};", ".r".repeat(48), nested("r {", "}", 31)),
            "levels of nesting",
        ),
        (format!("message {} {{}}", "A".repeat(100_000)), "bytes in a full name"),
        ("?".repeat(200_000), "words and symbols"),
        (
            format!("message A {{ {} }}", numbered(1025, |n| format!("required bool f{n} = {n};"))),
            "required fields",
        ),
        (BASE64_STANDARD.encode(delimited(4, &nested_fields(3, 1000))), "levels of nesting"),
        (BASE64_STANDARD.encode(delimited(4, b"").repeat(20_000)), "declarations"),
        (with_options(delimited(5000, &nested_fields(1, 98))), "levels of nesting"),
        (with_options(delimited(5000, &nested_fields(1, 5000))), "the descriptor"),
        (with_options(delimited(999, b"")), "uninterpreted options"),
    ] {
        let found = refusal(&text);
        assert!(found.contains(expected), "{text:.200}: {found}");
    }
}

#[test]
fn a_schema_at_the_limits_is_accepted() {
    parse(&nested("message A {", "}", 31));
    parse(&format!("{RECURSIVE_OPTION} option (r) = {{ {} }};", nested("r {", "}", 31)));
    let long = "語a".repeat(30_000);
    parse(&format!("// {long}\n /* /* {long} */ option java_package = '{long}';"));
    parse(&format!("option (confluent.file_meta) = {{ doc: '{}' }};", "a".repeat(200_000)));
}

#[test]
fn long_chains_of_messages_and_meshes_of_public_imports_take_little_work() {
    let chain =
        proto3(&(numbered(2000, |n| format!("message M{n} {{ M{} next = 1; }}", n + 1)) + "message M2001 {}"));
    assert_eq!(chain.incompatibilities_with(&chain), []);
    let file =
        |n: usize| format!("package p; {}", numbered(n - 1, |earlier| format!("import public '{earlier}';")));
    let files: Vec<_> = (1..35).map(|n| (n.to_string(), file(n))).collect();
    with_imports(
        &file(35),
        &files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect::<Vec<_>>(),
    );
}

#[test]
fn records_are_nested_up_to_the_limit() {
    let schema = proto3("message R { repeated R r = 1; }");
    let deepest = nested_fields(1, DEPTH_MAX - 1);
    assert_eq!(encode(&schema, &decode(&schema, &deepest).unwrap()).unwrap(), deepest);
    assert!(validate(&schema, &nested_fields(1, DEPTH_MAX)).unwrap_err().ends_with("100 levels deep"));
    assert!(
        encode(&schema, &nested(r#"{"r":["#, "]}", DEPTH_MAX + 1)).unwrap_err().ends_with("100 levels deep")
    );

    let any = proto3("import 'google/protobuf/any.proto'; message M { google.protobuf.Any any = 1; }");
    let payload = (0..1000)
        .fold(Vec::new(), |inner, _| delimited(1, &[delimited(1, b"/M"), delimited(2, &inner)].concat()));
    assert!(decode(&any, &payload).unwrap_err().ends_with("100 levels deep"));
}

#[test]
fn a_small_record_cannot_become_unlimited_json() {
    let schema = proto3(&format!(
        "message R {{ repeated R r = 100; {} }}",
        numbered(50, |n| format!("bool f{n:0250} = {n};"))
    ));
    assert!(decode(&schema, &delimited(100, b"").repeat(2000)).unwrap_err().ends_with("bytes as JSON"));
}
