//! Producers that compete for the ids and version numbers of the schema registry, through different nodes.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use highwater_checker::Violation;
use highwater_client::v1;
use highwater_types::ErrorCode;
use parking_lot::Mutex;

use super::stub::Stub;
use crate::clients::mix::{Calls, Problem, REPLICAS};

const TOPIC: &str = "stub-typed";
const SUBJECT: &str = "stub-typed-value";
const PRODUCERS: u32 = 3;
/// The Avro encoding of the integer 1.
const PAYLOAD: &[u8] = &[2];

/// What the registry has confirmed.
struct Registrars<'a> {
    stub: &'a Stub<'a>,
    texts_by_id: Mutex<BTreeMap<u32, String>>,
    /// The versions of [`SUBJECT`], by their text.
    versions: Mutex<BTreeMap<String, v1::SchemaVersion>>,
}

pub(super) async fn prepare(calls: &Calls<'_>) {
    let admin = calls.client.admin();
    let request = v1::CreateTopicRequest {
        name: TOPIC.to_owned(),
        partitions: 2,
        replication_factor: REPLICAS,
        configs: [("value.schema.validation".to_owned(), "full".to_owned())].into(),
        ..Default::default()
    };
    calls.until_ok(|| admin.create_topic_if_missing(request.clone())).await;
}

pub(super) async fn run(stub: &Stub<'_>) -> Result<(), Problem> {
    let registrars = Registrars { stub, texts_by_id: Mutex::default(), versions: Mutex::default() };
    try_join_all((0..PRODUCERS).map(|number| registrars.produce(format!("registrar{number}")))).await?;
    let listed = registrars.check_list("the last reader").await?;
    let confirmed = registrars.versions.lock().len();
    if listed != confirmed {
        return Err(Problem(Violation::Duplicated, format!("{confirmed} schemas have {listed} versions")));
    }
    Ok(())
}

impl Registrars<'_> {
    async fn produce(&self, who: String) -> Result<(), Problem> {
        for round in 0.. {
            let is_last = !self.stub.shared.is_loading();
            let author = if self.stub.chance.one_in(3) { "everybody" } else { &who };
            let text = schema(&format!("{author} {round}"));
            let version = self.register(&who, SUBJECT, &text).await?;
            let earlier = self.versions.lock().insert(text, version.clone());
            if let Some(earlier) = earlier.filter(|earlier| *earlier != version) {
                return Err(Problem(
                    Violation::Duplicated,
                    format!("one schema is {earlier:?} and {version:?}"),
                ));
            }
            match self.stub.chance.below(4) {
                0 => self.check_list(&who).await.map(drop)?,
                1 => self.check_id(&who, &version).await?,
                2 => self.retire_an_id(&who, &format!("{who}-{round}")).await?,
                _ => {}
            }
            self.write(&who, version.id).await?;
            if is_last {
                break;
            }
            self.stub.pause(10..700).await;
        }
        Ok(())
    }

    async fn register(&self, who: &str, subject: &str, text: &str) -> Result<v1::SchemaVersion, Problem> {
        let definition = Some(v1::SchemaDefinition { text: text.to_owned(), ..Default::default() });
        let request =
            v1::RegisterSchemaRequest { subject: subject.to_owned(), definition, ..Default::default() };
        let (response, attempt) = self.stub.call(who, &request).await?;
        let version = response.version.unwrap_or_default();
        let what =
            format!("{who}: {text} {attempt} has the id {} and the version {}", version.id, version.version);
        let earlier = self.texts_by_id.lock().insert(version.id, text.to_owned());
        if let Some(earlier) = earlier.filter(|earlier| earlier != text) {
            return Err(Problem(Violation::Corrupted, format!("{what}, but {earlier} has had that id")));
        }
        self.stub.shared.trace.note(what);
        Ok(version)
    }

    /// Returns the number of versions.
    async fn check_list(&self, who: &str) -> Result<usize, Problem> {
        let confirmed = self.versions.lock().clone();
        let request = v1::ListSchemaVersionsRequest {
            subject: SUBJECT.to_owned(),
            include_definitions: true,
            ..Default::default()
        };
        let (listed, attempt) = self.stub.call(who, &request).await?;
        match confirmed.values().find(|version| !listed.versions.contains(version)) {
            Some(version) => {
                Err(Problem(Violation::Lost, format!("{who}: the list {attempt} lacks {version:?}")))
            }
            None => Ok(listed.versions.len()),
        }
    }

    async fn check_id(&self, who: &str, version: &v1::SchemaVersion) -> Result<(), Problem> {
        let (found, attempt) =
            self.stub.call(who, &v1::GetSchemaRequest { id: version.id, ..Default::default() }).await?;
        if found.definition != version.definition {
            return Err(Problem(
                Violation::Corrupted,
                format!("{who}: {version:?} {attempt} is now {found:?}"),
            ));
        }
        Ok(())
    }

    /// Deletes the newest schema permanently. Its id must not return for another one.
    async fn retire_an_id(&self, who: &str, subject: &str) -> Result<(), Problem> {
        self.register(who, subject, &schema(subject)).await?;
        // A lost response or a late copy of a call can leave the subject in any state.
        let refusals =
            [ErrorCode::UnknownSubject, ErrorCode::SchemaAlreadyDeleted, ErrorCode::SchemaNotDeleted];
        for permanent in [false, true] {
            let request =
                v1::DeleteSchemaVersionsRequest { subject: subject.to_owned(), version: None, permanent };
            self.stub.try_call(who, &request, &refusals).await?;
        }
        Ok(())
    }

    /// The partition's leader may not have heard of the id yet.
    async fn write(&self, who: &str, id: u32) -> Result<(), Problem> {
        self.stub.call(who, &record(id, PAYLOAD)).await?;
        let bad = if self.stub.chance.one_in(2) { record(id, &[]) } else { record(id + 1_000_000, PAYLOAD) };
        match self.stub.try_call(who, &bad, &[ErrorCode::InvalidRecord]).await? {
            (Some(_), attempt) => {
                Err(Problem(Violation::Corrupted, format!("{who}: {bad:?} {attempt} is accepted")))
            }
            (None, _) => Ok(()),
        }
    }
}

/// All these schemas are compatible, because only their documentation differs.
fn schema(doc: &str) -> String {
    format!(r#"{{"type":"record","name":"R","doc":"{doc}","fields":[{{"name":"n","type":"int"}}]}}"#)
}

fn record(id: u32, payload: &[u8]) -> v1::WriteRequest {
    let value = [&[0][..], &id.to_be_bytes(), payload].concat();
    let records = vec![v1::NewRecord { value: Some(value.into()), ..Default::default() }];
    v1::WriteRequest { topic: TOPIC.to_owned(), records, ..Default::default() }
}
