//! Scenarios for the decisions. Each change goes through the log's format.

use highwater_broker::RestoreTime;
use highwater_schemas::{Format, SchemaId};
use highwater_types::{ClusterId, TimestampMs};
use uuid::Uuid;

use super::*;
use crate::catalog::{Deletion, Entry, Nonce, Revision, Status};
use crate::definition::{Definition, Forms, Reference, StoredSchema};
use crate::settings::{Compatibility, Settings, Spelling};
use crate::wire;

/// In 2027.
const NOW_MS: i64 = 1_800_000_000_000;

#[derive(Clone)]
struct Scenario {
    catalog: Catalog,
    numbering: Numbering,
}

impl Scenario {
    fn new() -> Self {
        let numbering = Numbering { cluster: ClusterId(Uuid::nil()), restored_at: None, random: 0 };
        Self { catalog: Catalog::default(), numbering }
    }

    fn restored_at(&self, ms: i64) -> Self {
        let cluster = ClusterId(Uuid::from_u128(ms as u128));
        let numbering =
            Numbering { cluster, restored_at: Some(RestoreTime(TimestampMs(ms))), random: ms as u64 };
        Self { catalog: self.catalog.clone(), numbering }
    }

    fn decide<T>(
        &mut self,
        decide: impl FnOnce(&mut Draft<'_>) -> Result<T, BrokerError>,
    ) -> Result<T, ErrorCode> {
        let parsed = ParsedSchemas::new(0);
        let mut draft = Draft::new(self.catalog.clone(), &parsed, self.numbering);
        let answer = decide(&mut draft).map_err(|error| error.code)?;
        let entry =
            Entry { decided_on: self.catalog.revision(), nonce: Nonce(1), changes: draft.into_changes() };
        assert_eq!(wire::decode(&wire::encode(&entry)).unwrap(), entry);
        assert!(self.catalog.apply(&entry));
        assert!(!self.catalog.apply(&entry), "a second copy does not count");
        Ok(answer)
    }

    /// Returns the id and the version.
    fn register(&mut self, subject: &str, definition: Definition) -> Result<(u32, u32), ErrorCode> {
        let candidate = Candidate::new(&self.catalog, definition, Spelling::Canonical);
        let (Registered::New(version) | Registered::Existing(version)) =
            self.decide(|draft| draft.register(&Subject::unchecked(subject), candidate, None))?;
        Ok((version.schema.id.0, version.key.number.0))
    }

    fn new_id(&mut self, name: &str) -> u32 {
        self.register(name, named(name)).unwrap().0
    }

    fn delete(&mut self, subject: &str, deletion: Deletion) -> Result<(), ErrorCode> {
        self.decide(|draft| draft.delete(&Subject::unchecked(subject), None, deletion)).map(drop)
    }

    fn erase(&mut self, subject: &str) {
        self.delete(subject, Deletion::Soft).unwrap();
        self.delete(subject, Deletion::Permanent).unwrap();
    }

    fn set(&mut self, set: Settings) {
        self.decide(|draft| {
            draft.alter_settings(&SettingsChange { set, is_forced: true, ..Default::default() })
        })
        .unwrap();
    }

    fn set_mode(&mut self, mode: Mode) {
        self.set(Settings { mode: Some(mode), ..Settings::default() });
    }

    /// Returns the number of conflicts.
    fn import(&mut self, versions: &[(&str, u32, Definition)]) -> Result<usize, ErrorCode> {
        let imported = |(subject, id, definition): &(&str, u32, Definition)| ImportedVersion {
            subject: Subject::unchecked(subject),
            number: None,
            id: SchemaId(*id),
            guid: None,
            status: Status::Live,
            definition: definition.clone(),
        };
        let versions: Vec<_> = versions.iter().map(imported).collect();
        self.decide(|draft| draft.import(&versions, ImportMode::Apply)).map(|report| report.conflicts.len())
    }
}

fn avro(text: &str) -> Definition {
    Definition {
        format: Format::Avro,
        text: text.to_owned(),
        references: Vec::new(),
        metadata: None,
        rule_set: None,
    }
}

fn named(name: &str) -> Definition {
    avro(&format!(r#"{{"type": "fixed", "name": "{name}", "size": 1}}"#))
}

fn list_of(name: &str) -> Definition {
    let reference =
        Reference { name: name.to_owned(), version: Subject::unchecked(name).version(VersionNumber(1)) };
    Definition { references: vec![reference], ..avro(&format!(r#"{{"type": "array", "items": "{name}"}}"#)) }
}

#[test]
fn a_deleted_schema_returns_as_a_new_version_and_an_erased_id_never_gets_another_meaning() {
    let mut registry = Scenario::new();
    assert_eq!(registry.register("a", named("A")), Ok((1, 1)));
    assert_eq!(registry.delete("a", Deletion::Permanent), Err(ErrorCode::SchemaNotDeleted));
    registry.delete("a", Deletion::Soft).unwrap();
    assert_eq!(registry.register("a", named("A")), Ok((1, 2)));
    registry.erase("a");
    assert_eq!(registry.register("a", named("B")), Ok((2, 1)));

    registry.set_mode(Mode::Import);
    assert_eq!(registry.import(&[("c", 7, named("C")), ("d", 1, named("D"))]), Ok(1));
    assert!(registry.catalog.schema(SchemaId(7)).is_none(), "a conflict changes nothing");
    assert_eq!(registry.import(&[("d", 1, named("A"))]), Ok(0), "the old meaning may return");
}

#[test]
fn an_erased_id_cannot_return_with_another_schema_behind_its_reference() {
    let mut registry = Scenario::new();
    registry.new_id("A");
    assert_eq!(registry.register("list", list_of("A")), Ok((2, 1)));
    registry.erase("list");
    registry.erase("A");
    assert_eq!(registry.register("A", avro(r#"{"type": "fixed", "name": "A", "size": 9}"#)), Ok((3, 1)));
    registry.set_mode(Mode::Import);
    assert_eq!(registry.import(&[("list", 2, list_of("A"))]), Ok(1));
}

#[test]
fn a_version_stays_for_as_long_as_records_can_need_it() {
    let mut registry = Scenario::new();
    registry.new_id("A");
    registry.register("list", list_of("A")).unwrap();
    assert_eq!(registry.delete("A", Deletion::Soft), Err(ErrorCode::SchemaReferenced));
    registry.delete("list", Deletion::Soft).unwrap();
    registry.delete("A", Deletion::Soft).unwrap();
    assert_eq!(registry.delete("A", Deletion::Permanent), Err(ErrorCode::SchemaReferenced));
    assert_eq!(registry.register("other", list_of("A")), Err(ErrorCode::InvalidSchema));
    registry.delete("list", Deletion::Permanent).unwrap();
    registry.delete("A", Deletion::Permanent).unwrap();
}

#[test]
fn two_restores_of_one_point_hand_out_neither_lost_ids_nor_each_others() {
    let mut lost = Scenario::new();
    lost.new_id("Saved");
    let point = lost.clone();
    let lost_id = lost.new_id("Lost");

    let mut first = point.restored_at(NOW_MS);
    assert_eq!(first.new_id("Saved"), 1);
    let mut now_ms = NOW_MS;
    let mut last_id = lost_id;
    for number in 0..50 {
        let id = first.new_id(&format!("First{number}"));
        assert!(id > last_id);
        last_id = id;
        while is_ahead_of_clock(SchemaId(id), TimestampMs(now_ms)) {
            now_ms += 100;
        }
    }
    assert!(point.restored_at(now_ms).new_id("Second") > last_id);
    assert!(
        Scenario::new().restored_at(now_ms).new_id("Second") > last_id,
        "a point from before the first schema"
    );
    assert!(point.restored_at(1).new_id("Second") > 100_000, "a clock that is far behind");
}

#[test]
fn during_an_import_producers_find_their_schemas_and_afterwards_ids_leave_room() {
    let mut registry = Scenario::new();
    let versions = [("a", 5, named("A")), ("b", 6, named("A")), ("broken", 7, avro("{"))];
    assert_eq!(registry.import(&versions), Err(ErrorCode::SchemaChangeRefused));
    registry.set_mode(Mode::Import);
    for _ in 0..2 {
        assert_eq!(registry.import(&versions), Ok(0));
    }
    assert_eq!(registry.register("b", avro(r#"{"type":"fixed","name":"A","size":1}"#)), Ok((6, 1)));
    assert_eq!(registry.register("broken", avro("{")), Ok((7, 1)));
    assert_eq!(registry.register("c", named("C")), Err(ErrorCode::SchemaChangeRefused));
    registry.set_mode(Mode::ReadWrite);
    assert_eq!(registry.new_id("C"), 100_008);
}

#[test]
fn a_producer_that_knows_only_the_text_keeps_the_rules_and_the_compatibility_group() {
    let major = |number: u32, text| Definition {
        metadata: Some(format!(r#"{{"properties":{{"major":"{number}"}}}}"#)),
        ..avro(text)
    };
    let mut registry = Scenario::new();
    let level = Some(Compatibility::BackwardTransitive);
    registry.set(Settings {
        compatibility: level,
        compatibility_group: Some("major".to_owned()),
        ..Settings::default()
    });
    assert_eq!(registry.register("a", major(1, r#""string""#)), Ok((1, 1)));
    assert_eq!(registry.register("a", avro(r#""int""#)), Err(ErrorCode::IncompatibleSchema));
    let rule_set = Some(r#"{"domainRules":[{"name":"encrypt"}]}"#.to_owned());
    assert_eq!(
        registry.register("a", Definition { rule_set: rule_set.clone(), ..major(2, r#""int""#) }),
        Ok((2, 2))
    );
    assert_eq!(registry.register("a", avro(r#""int""#)), Ok((2, 2)));
    assert_eq!(registry.register("a", avro(r#""long""#)), Ok((3, 3)));
    assert_eq!(registry.catalog.schema(SchemaId(3)).unwrap().definition.rule_set, rule_set);
}

#[test]
fn erasing_most_of_a_large_catalog_leaves_the_rest_and_its_earlier_state_whole() {
    let names: Vec<_> = (0..500).map(|number| format!("N{}", number * 7 % 500)).collect();
    let mut registry = Scenario::new();
    let ids: Vec<_> = names.iter().map(|name| registry.new_id(name)).collect();
    let mut earlier = registry.clone();
    names.iter().filter(|name| !name.ends_with('0')).for_each(|name| registry.erase(name));
    assert!(registry.catalog.memory_bytes() < earlier.catalog.memory_bytes() / 5);
    for (name, id) in names.iter().zip(ids) {
        let latest = registry.catalog.latest(&Subject::unchecked(name), Among::All);
        assert_eq!(latest.map(|version| version.schema.id), name.ends_with('0').then_some(SchemaId(id)));
        assert_eq!(registry.new_id(name) == id, name.ends_with('0'));
        assert_eq!(earlier.new_id(name), id);
    }
}

#[test]
fn the_bytes_of_format_1_stay_the_same_and_damaged_ones_cause_no_panic() {
    let parsed = ParsedSchemas::new(0);
    let mut draft = Draft::new(Catalog::default(), &parsed, Scenario::new().restored_at(NOW_MS).numbering);
    for (subject, definition) in [("A", named("A")), ("list", list_of("A"))] {
        let candidate = Candidate::new(draft.catalog(), definition, Spelling::Canonical);
        draft.register(&Subject::unchecked(subject), candidate, None).unwrap();
    }
    draft.delete(&Subject::unchecked("list"), None, Deletion::Soft).unwrap();
    let set = Settings {
        compatibility: Some(Compatibility::Full),
        mode: Some(Mode::ReadOnly),
        ..Settings::default()
    };
    draft.alter_settings(&SettingsChange { set, ..Default::default() }).unwrap();
    let bytes =
        wire::encode(&Entry { decided_on: Revision(3), nonce: Nonce(4), changes: draft.into_changes() });
    let digest = ring::digest::digest(&ring::digest::SHA256, &bytes);
    assert_eq!(
        format!("{digest:?}"),
        "SHA256:c200c3e96c349d60ada5d04353360b4406754efeb923d0c953c39dd689d70146"
    );

    for place in 0..bytes.len() {
        let mut damaged = bytes.to_vec();
        damaged[place] ^= 0x55;
        assert_ne!(wire::decode(&damaged).ok(), wire::decode(&bytes).ok());
        assert_ne!(wire::decode(&bytes[..place]).ok(), wire::decode(&bytes).ok());
    }
}

fn protobuf(declarations: &str) -> Definition {
    Definition { format: Format::Protobuf, ..avro(&format!("syntax = 'proto3'; {declarations}")) }
}

#[test]
fn another_spelling_finds_its_version_and_an_exact_one_keeps_its_own() {
    let spellings = ["0.00", "0.0", "0e0"].map(|zero| {
        avro(&format!(
            r#"{{"type":"record","name":"R","fields":[{{"name":"a","type":"double","default":{zero}}}]}}"#
        ))
    });
    let mut registry = Scenario::new();
    assert_eq!(registry.register("a", spellings[0].clone()), Ok((1, 1)));
    assert_eq!(registry.register("a", spellings[1].clone()), Ok((1, 1)));

    // A release has given each spelling a version.
    registry.set_mode(Mode::Import);
    assert_eq!(registry.import(&[("b", 7, spellings[0].clone()), ("b", 8, spellings[1].clone())]), Ok(0));
    assert_eq!(
        spellings.clone().map(|each| registry.register("b", each)),
        [Ok((7, 1)), Ok((8, 2)), Ok((8, 2))]
    );
    assert_eq!(registry.import(&[("b", 7, spellings[2].clone())]), Ok(0), "no conflict with a reprint");
}

#[test]
fn references_written_out_find_their_version_but_moving_a_type_to_a_reference_is_a_change() {
    let written_out = avro(&format!(r#"{{"type": "array", "items": {}}}"#, named("A").text));
    let mut registry = Scenario::new();
    registry.new_id("A");
    assert_eq!(registry.register("list", list_of("A")), Ok((2, 1)));
    assert_eq!(registry.register("list", written_out.clone()), Ok((2, 1)));
    assert_eq!(registry.register("other", written_out), Ok((3, 1)));
    assert_eq!(registry.register("other", list_of("A")), Ok((2, 2)));
}

#[test]
fn a_text_that_a_release_could_not_parse_keeps_its_version_and_its_id() {
    let commented = avro(r#"/* Old. */ "int""#);
    let digest = commented.digest_with(&commented.text);
    let forms = Forms { canonical: digest, normalized: digest };
    let meaning = commented.meaning(forms, |_| None);
    let (id, definition, likeness) = (SchemaId(1), commented.clone(), Default::default());
    let stored = StoredSchema { id, guid: meaning.guid(), definition, forms, meaning, likeness };
    let mut registry = Scenario::new();
    registry.catalog.change(&Change::AddSchema(stored.into()));
    let key = Subject::unchecked("a").version(VersionNumber(1));
    registry.catalog.change(&Change::PutVersion { key, id, status: Status::Live });
    registry.set_mode(Mode::Import);
    assert_eq!(registry.import(&[("a", 2, avro(r#""int""#))]), Ok(0));
    assert_eq!(registry.register("a", commented.clone()), Ok((1, 1)));
    registry.erase("a");
    assert_eq!(registry.import(&[("a", 1, commented)]), Ok(0));
}

#[test]
fn producers_whose_maps_stand_in_other_places_get_other_ids() {
    let entry = "message MEntry { option map_entry = true; bool key = 1; bool value = 2; }";
    let [map_first, map_last] = [[entry, "message A {}"], ["message A {}", entry]]
        .map(|[first, last]| protobuf(&format!("message M {{ repeated MEntry m = 1; {first} {last} }}")));
    let unknown = protobuf("message M { map<bool, bool> m = 1; message A {} }");
    let mut registry = Scenario::new();
    for _ in 0..2 {
        assert_eq!(registry.register("a", map_first.clone()), Ok((1, 1)));
        assert_eq!(registry.register("a", map_last.clone()), Ok((2, 2)));
    }
    assert_eq!(registry.register("a", unknown.clone()), Ok((2, 2)));
    assert_eq!(registry.register("b", map_last), Ok((2, 1)));
    let [first, last] = [1, 2].map(|id| registry.catalog.schema(SchemaId(id)).unwrap().guid);
    assert_ne!(first, last);

    // Version 0.4.0 stored the text without positions, and such an id serves all producers.
    let mut released = Scenario::new();
    let candidate = Candidate::new(&released.catalog, map_first.clone(), Spelling::Canonical);
    let stored = released.decide(|draft| {
        let stored = candidate.into_stored(&draft.catalog, SchemaId(1), None);
        assert!(!stored.definition.text.contains("Placeholder"));
        draft.add(Change::AddSchema(stored));
        let key = Subject::unchecked("a").version(VersionNumber(1));
        draft.add(Change::PutVersion { key, id: SchemaId(1), status: Status::Live });
        Ok(())
    });
    assert!(stored.is_ok());
    assert_eq!([map_first, unknown].map(|each| released.register("a", each)), [Ok((1, 1)); 2]);
}

#[test]
fn a_producer_that_skips_the_entries_of_maps_never_gets_an_id_with_placeholders() {
    let entry = "message MEntry { option map_entry = true; bool key = 1; bool value = 2; }";
    let written_out = protobuf(&format!("message M {{ repeated MEntry m = 1; {entry} message A {{}} }}"));
    let subject = Subject::unchecked("a");
    for (skips, spelling) in [(true, Spelling::Canonical), (false, Spelling::Normalized)] {
        let mut registry = Scenario::new();
        assert_eq!(registry.register("a", written_out.clone()), Ok((1, 1)));
        let candidate =
            Candidate::new(&registry.catalog, written_out.clone(), spelling).of_producer(skips, !skips);
        for _ in 0..2 {
            let found = registry.decide(|draft| draft.look_up(&subject, &candidate, Among::Live)).unwrap();
            assert_eq!((found.schema.id, found.key.number), (SchemaId(2), VersionNumber(1)));
            assert!(!found.schema.definition.text.contains("Placeholder"));
            let counts =
                [Among::Live, Among::All].map(|among| registry.catalog.versions_of(&subject, among).count());
            assert_eq!(counts, [1, 2], "the twin is hidden, and is added once");
        }
        let registered = registry.decide(|draft| draft.register(&subject, candidate, None));
        assert!(
            matches!(registered, Ok(Registered::New(it)) if !it.schema.definition.text.contains("Placeholder"))
        );
        assert_eq!(registry.register("a", written_out.clone()), Ok((1, 1)));
        // A file says nothing about its producers, so it does not inherit the placeholders of another subject.
        assert_eq!(
            registry.register("b", protobuf("message M { map<bool, bool> m = 1; message A {} }")),
            Ok((2, 1))
        );
    }
}

#[test]
fn the_number_in_the_metadata_is_that_of_its_version() {
    let stamped = |number: &str, text| Definition {
        metadata: Some(format!(r#"{{"properties":{{"confluent:version":"{number}"}}}}"#)),
        ..avro(text)
    };
    let mut registry = Scenario::new();
    assert_eq!(registry.register("a", stamped("1", r#""int""#)), Ok((1, 1)));
    assert_eq!(registry.register("a", avro(r#""long""#)), Ok((2, 2)));
    for _ in 0..2 {
        assert_eq!(registry.register("a", stamped("1", r#""double""#)), Ok((3, 3)));
    }
    for (id, number) in [(2, "2"), (3, "3")] {
        let definition = &registry.catalog.schema(SchemaId(id)).unwrap().definition;
        assert_eq!(definition.property("confluent:version").unwrap(), number);
    }
}

#[test]
fn options_that_java_or_confluents_registry_drop_hide_no_version() {
    let declared = "import 'google/protobuf/descriptor.proto';
        extend google.protobuf.OneofOptions { bool required = 5000; }";
    let [with, without] = ["option (required) = true;", ""]
        .map(|option| protobuf(&format!("{declared} message M {{ oneof o {{ {option} bool a = 1; }} }}")));
    let mut registry = Scenario::new();
    registry.register("a", with.clone()).unwrap();
    let generated = Candidate::new(&registry.catalog, without.clone(), Spelling::Canonical);
    assert!(generated.look_up(&registry.catalog, &Subject::unchecked("a"), Among::Live).is_ok());
    assert_eq!(registry.register("a", without.clone()), Ok((2, 2)), "a user can remove the option");

    let descriptor =
        Definition { text: registry.catalog.parse(&with).unwrap().serialized().unwrap(), ..with.clone() };
    assert_eq!(registry.register("b", without), Ok((2, 1)));
    let sent = Candidate::new(&registry.catalog, descriptor.clone(), Spelling::Canonical);
    assert!(sent.look_up(&registry.catalog, &Subject::unchecked("b"), Among::Live).is_ok());
    assert_eq!(
        [descriptor, with].map(|each| registry.register("b", each)),
        [Ok((1, 2)); 2],
        "a user can add it"
    );
}
