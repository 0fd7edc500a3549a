//! Each spelling of a schema gives one text, which never changes.

use highwater_schemas::{Format, Import, Schema};

use super::{base64, descriptor, parse, proto3, refusal, with_imports};

pub(super) fn golden(name: &str, ending: &str) -> String {
    let path = format!("{}/tests/protobuf/golden/{name}.{ending}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

#[test]
fn texts_and_descriptors_of_all_clients_give_the_pinned_texts() {
    for name in ["orders", "legacy"] {
        let (canonical, normalized) = (golden(name, "canonical.proto"), golden(name, "normalized.proto"));
        for ending in ["proto", "base64", "canonical.proto"] {
            let schema = parse(&golden(name, ending));
            assert_eq!(schema.canonical_text(), canonical, "{name}.{ending}");
            assert_eq!(schema.normalized_text(), normalized, "{name}.{ending}");
            assert_eq!(parse(&schema.serialized().unwrap()).canonical_text(), canonical);
        }
        assert_eq!(parse(&normalized).canonical_text(), normalized);
    }
    assert_eq!(parse(&golden("orders", "go.proto")).canonical_text(), golden("orders", "canonical.proto"));
}

#[test]
fn the_file_name_and_derived_json_names_do_not_count() {
    let schema = parse("message A { optional A next_one = 1; }");
    let mut file = descriptor(&schema);
    (file.name, file.syntax) = (Some("google/protobuf/any.proto".into()), Some("proto2".into()));
    assert_eq!(file.message_type[0].field[0].json_name.take().unwrap(), "nextOne");
    assert_eq!(parse(&base64(&file)).canonical_text(), schema.canonical_text());
}

#[test]
fn a_map_whose_entry_is_written_out_is_the_same_map() {
    let written_out = |entry: &str| {
        let fields = "option map_entry = true; string key = 1; A value = 2;";
        proto3(&format!("message A {{ repeated {entry} by_name = 1; message {entry} {{ {fields} }} }}"))
            .canonical_text()
    };
    assert_eq!(
        written_out("ByNameEntry"),
        proto3("message A { map<string, A> by_name = 1; }").canonical_text()
    );
    assert!(written_out("Pair").contains("repeated .A.Pair by_name = 1;"));
}

#[test]
fn built_in_files_need_no_reference() {
    let google = "calendar_period color date datetime dayofweek decimal expr fraction interval latlng localized_text \
                  money month phone_number postal_address quaternion timeofday";
    let folders = [
        ("google/type", google),
        (
            "google/protobuf",
            "any api descriptor duration empty field_mask source_context struct timestamp type wrappers",
        ),
        ("confluent", "meta type/decimal types/decimal type/variant"),
    ];
    let imports = folders.iter().flat_map(|(folder, files)| {
        files.split(' ').map(move |file| format!("import '{folder}/{file}.proto';"))
    });
    proto3(&imports.collect::<String>());
}

#[test]
fn older_clients_can_register_the_well_known_files_and_refer_to_them() {
    for file in prost_reflect::DescriptorPool::global().file_descriptor_protos() {
        let text = parse(&base64(file)).canonical_text();
        with_imports(&format!("import '{}';", file.name()), &[(file.name(), &text)]);
    }
}

#[test]
fn confluents_options_work_without_their_import_and_in_its_packages() {
    let text = proto3("package io.confluent; message A { int32 a = 1 [(confluent.field_meta).doc = 'x']; }")
        .canonical_text();
    assert!(text.contains(r#"import "confluent/meta.proto";"#), "{text}");
    assert!(text.contains(r#"[(.confluent.field_meta) = { doc: "x" }]"#), "{text}");
}

#[test]
fn options_without_a_declaration_are_kept_as_text() {
    let schema = parse(
        r#"import 'gogo.proto'; import 'gogo.proto'; option php_generic_services = true;
           message A {
             optional bytes a = 1 [(gogo.nullable) = false, deprecated = true, (rule).bytes = { in: ['\0', 'ü'] min: -1.0 [a.b]: 1 }];
             extensions 10, 20 to 30 [verification = UNVERIFIED];
           }
           service S { rpc Get(A) returns (A) { option (http).get = "/a"; } }"#,
    );
    let text = schema.canonical_text();
    for kept in [
        "import \"gogo.proto\";\n\noption php_generic_services = true;",
        r#"[deprecated = true, (gogo.nullable) = false, (rule).bytes = { in: ["\000", "ü"] min: -1.0 [a.b]: 1 }]"#,
        "extensions 10;\n  extensions 20 to 30;",
        r#"option (http).get = "/a";"#,
    ] {
        assert!(text.contains(kept), "{text}");
    }
    assert_eq!(parse(&text).canonical_text(), text);
    assert!(descriptor(&schema).dependency.is_empty(), "a client could not load the missing file");
    assert!(refusal("message A { optional A a = 1 [deprecated = 7]; }").contains("deprecated"));
}

#[test]
fn only_public_imports_are_visible_through_other_files() {
    let text = "import 'c'; message M { optional A a = 1; }";
    let schema =
        with_imports(text, &[("a", "message A {}"), ("b", "import public 'a';"), ("c", "import public 'b';")]);
    assert_eq!(descriptor(&schema).dependency, ["c"]);
    let private = [Import { name: "a", text: "message A {}" }, Import { name: "c", text: "import 'a';" }];
    assert!(Schema::parse(Format::Protobuf, text, &private).is_err());
}

#[test]
fn a_refusal_names_the_place_and_the_reason() {
    for (text, expected) in [
        ("// New.\nedition = \"2023\";", "line 2, column 1: Protobuf editions are not supported"),
        ("/* ü\n */ message A { optional int32 a = ; }", "line 2, column 36: expected an integer"),
        ("message A {\n  optional B b = 1; }", "line 2, column 12: name 'B' is not defined"),
        ("message A {", "the end of the text: expected"),
        ("import 'Cargo.toml'; message A { optional B b = 1; }", "'Cargo.toml' is not defined: register it"),
        (" ", "line 1, column 2: the schema is empty"),
        ("AAAA", "the text: it is neither a .proto file nor a descriptor in base64"),
        ("message A { reserved 1 to 5, 5; }", "A: two of its ranges contain the number 5"),
        ("message A { option map_entry = true; }", "A: a map entry has only"),
        (
            "package google.protobuf; message FileOptions {}",
            "google.protobuf.FileOptions: this name belongs to",
        ),
        (
            "message A { extensions 1; } extend A { optional A a = 1; optional bool b = 1; }",
            "b: another extension of A",
        ),
    ] {
        assert!(refusal(text).starts_with(expected), "{text}: {}", refusal(text));
    }
}

#[test]
fn a_descriptor_that_no_text_compiles_to_is_refused() {
    let changed = |change: fn(&mut prost_types::FileDescriptorProto)| {
        let mut file = descriptor(&parse("message A { required bytes a = 1; }"));
        change(&mut file);
        refusal(&base64(&file))
    };
    assert!(changed(|file| file.syntax = Some("editions".into())).contains("editions are not supported"));
    assert!(changed(|file| file.syntax = Some("proto3".into())).contains("required"));
    assert!(changed(|file| file.package = Some("a; message B {}".into())).contains("not a valid name"));
    assert!(
        changed(|file| file.message_type[0].field[0].default_value = Some(r"\777".into())).contains("escape")
    );
}
