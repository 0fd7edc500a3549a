//! What earlier runs of `--finish` have handed over. Highwater's administrators own it now, so a later run leaves it alone,
//! even if they have removed a rule or rewound a group (M8).

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_archive::{Archive, ArchiveError};
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::MoveError;

/// The bucket has this as JSON. Only fields with a default may be added.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Handover {
    /// The topics whose groups have got their offsets.
    pub(crate) topics: BTreeSet<String>,
    pub(crate) rules: Encoded,
    pub(crate) quotas: Encoded,
    /// For each of these topics, a checksum of the offsets that each group had in Kafka. Version 0.5.0 has stored none.
    #[serde(default)]
    pub(crate) offsets: BTreeMap<String, BTreeMap<String, u32>>,
}

/// A set of protobuf messages, each in base64.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Encoded(BTreeSet<String>);

impl Handover {
    pub(crate) async fn load(archive: &Archive) -> Result<Self, MoveError> {
        let key = key_in(archive);
        match archive.get(&key, None).await {
            Err(ArchiveError::Missing { .. }) => Ok(Self::default()),
            found => serde_json::from_slice(&found?)
                .map_err(|error| MoveError::Progress { key, reason: error.to_string() }),
        }
    }

    pub(crate) async fn save(&self, archive: &Archive) -> Result<(), MoveError> {
        let json = serde_json::to_vec(self).expect("it has only texts");
        Ok(archive.put(&key_in(archive), vec![json.into()]).await?)
    }
}

impl Encoded {
    pub(crate) fn contains(&self, message: &impl Message) -> bool {
        self.0.contains(&STANDARD.encode(message.encode_to_vec()))
    }

    pub(crate) fn extend(&mut self, messages: &[impl Message]) {
        self.0.extend(messages.iter().map(|message| STANDARD.encode(message.encode_to_vec())));
    }
}

fn key_in(archive: &Archive) -> String {
    format!("{}/progress/handover.json", archive.cluster())
}
