//! Which changes let a reader read a writer's records.

use highwater_schemas::Schema;

use super::{parse, proto3, with_imports};

fn reasons(reader: &Schema, writer: &Schema) -> String {
    reader.incompatibilities_with(writer).iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

fn message(fields: &str) -> Schema {
    proto3(&format!("message M {{ {fields} }} message A {{}} message B {{}} enum E {{ ZERO = 0; }}"))
}

#[test]
fn only_types_with_the_same_encoding_replace_each_other() {
    let classes = [
        "int32 uint32 int64 uint64 bool E",
        "sint32 sint64",
        "fixed32 sfixed32",
        "fixed64 sfixed64",
        "string bytes",
        "float",
        "double",
        "A",
        "B",
    ];
    let types = classes
        .iter()
        .flat_map(|class| class.split(' ').map(move |name| (class, message(&format!("{name} a = 1;")))));
    let types: Vec<_> = types.collect();
    for (read, reader) in &types {
        for (written, writer) in &types {
            assert_eq!(reasons(reader, writer).is_empty(), read == written, "{read}, {written}");
        }
    }
}

#[test]
fn safe_changes_are_compatible() {
    for (writer, reader) in [
        ("int32 a = 1; M m = 2;", "string b = 3; M renamed = 2;"),
        ("int32 a = 1;", "optional int32 a = 1;"),
        ("optional int32 a = 1;", ""),
        ("string a = 1; repeated A b = 2;", "repeated string a = 1; A b = 2;"),
        ("map<int32, A> a = 1;", "map<int64, A> renamed = 1;"),
        ("map<int32, A> a = 1;", ""),
        ("int32 a = 1;", "oneof o { int32 a = 1; A b = 2; }"),
        ("oneof o { A a = 1; A b = 2; }", "oneof renamed { A a = 1; A b = 2; A c = 3; }"),
        ("message X {} message Y {} enum F { F0 = 0; }", "message Y {} message Z {} message X {}"),
    ] {
        assert_eq!(reasons(&message(reader), &message(writer)), "", "from {writer} to {reader}");
    }
}

#[test]
fn an_unsafe_change_names_the_field_and_the_reason() {
    for (writer, reader, expected) in [
        ("int32 a = 1;", "string b = 1;", "M.b: field 1 is string for the reader, and int32 for the writer"),
        ("repeated int32 a = 1;", "int32 a = 1;", "M.a: field 1 is int32 for the reader, and repeated int32"),
        ("map<int32, A> a = 1;", "map<int32, B> a = 1;", "M.AEntry.value: field 2 is B for the reader, and A"),
        ("message X {}", "", "M.X: the writer has this message"),
        ("A a = 1; A b = 2;", "oneof o { A a = 1; A b = 2; }", "M.o: the writer can set both 'a' and 'b'"),
        ("oneof o { A a = 1; } A b = 2;", "oneof o { A a = 1; A b = 2; }", "M.o: the writer can set both"),
        ("oneof o { A a = 1; A b = 2; }", "oneof o { A a = 1; }", "M.b: the reader lacks this member"),
    ] {
        let found = reasons(&message(reader), &message(writer));
        assert!(found.starts_with(expected), "from {writer} to {reader}: {found}");
    }
    assert!(reasons(&parse("package a;"), &parse("package b;")).starts_with("package: "));
}

#[test]
fn a_required_field_can_only_become_optional() {
    let [required, optional, absent] = ["required bool a = 1;", "optional bool a = 1;", ""]
        .map(|field| parse(&format!("message M {{ {field} }}")));
    assert_eq!(reasons(&optional, &required), "");
    assert_eq!(reasons(&required, &optional), "M.a: the reader requires field 1, and the writer does not");
    assert_eq!(reasons(&required, &absent), reasons(&required, &optional));
    assert_eq!(
        reasons(&absent, &required),
        "M.a: the writer requires field 1, and the reader does not have it"
    );
}

#[test]
fn a_change_in_an_import_counts_if_records_can_contain_it() {
    let with = |money: &str| {
        let imports =
            [("money", money), ("item", "import 'money'; message Item { optional Money price = 1; }")];
        with_imports("import 'item'; message Order { repeated Item items = 1; }", &imports)
    };
    let writer = with("message Money { optional int32 cents = 1; } message Unused {}");
    assert_eq!(reasons(&with("message Money { optional int64 cents = 1; }"), &writer), "");
    assert!(
        reasons(&with("message Money { optional float cents = 1; }"), &writer).starts_with("Money.cents: ")
    );
}
