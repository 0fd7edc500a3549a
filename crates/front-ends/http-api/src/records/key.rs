//! Decides whether a request reads its key through the index of a keyed topic, or searches for it.
//!
//! Invariant: unless the request demands the index, it gets the records that a search would find.

use bytes::Bytes;
use highwater_gateway::Session;
use highwater_proto::v1;
use highwater_readers::read::KeyFilter;

use crate::content::from_json;
use crate::failure::Failure;

/// What a request says about the key.
pub(super) struct WantedKey {
    key: Option<Bytes>,
    demands_index: bool,
    only_latest: bool,
}

impl WantedKey {
    pub(super) fn of(request: &v1::ReadRecordsRequest) -> Result<Self, Failure> {
        let v1::ReadRecordsRequest { only_key, only_latest, newest_first, .. } = *request;
        let key = from_json("key", request.key.clone(), request.key_base64.clone())?;
        let flag = if only_latest { "only_latest" } else { "only_key" };
        let demands_index = only_key || only_latest;
        if demands_index && key.is_none() {
            return Err(Failure::invalid(format!("'{flag}' needs 'key' or 'key_base64'")));
        }
        if demands_index && !request.partitions.is_empty() {
            return Err(Failure::invalid(format!(
                "'{flag}' reads the key's partition: leave out 'partitions'"
            )));
        }
        if demands_index
            && request.from.trim().strip_prefix('-').is_some_and(|count| count.parse::<u64>().is_ok())
        {
            return Err(Failure::invalid(
                "'from=-N' counts the records of all keys: for a key's last ones, use 'newest_first' with 'limit'",
            ));
        }
        if only_latest && newest_first {
            return Err(Failure::invalid("'only_latest' returns one record: leave out 'newest_first'"));
        }
        Ok(Self { key, demands_index, only_latest })
    }

    /// Returns `None` if a new reader has to look at all records.
    pub(super) fn through_index(
        &self,
        session: &Session,
        request: &v1::ReadRecordsRequest,
    ) -> Option<KeyFilter> {
        let key = self.key.clone()?;
        // The JSON of a decoded key can come from other bytes, in any partition.
        let is_decoded = request.key_decoder != "none" && (request.decode || !request.key_decoder.is_empty());
        let names_bytes = !is_decoded || request.key.is_none();
        let finds_the_same =
            names_bytes && request.partitions.is_empty() && session.cluster().is_keyed(&request.topic);
        (self.demands_index || finds_the_same).then_some(KeyFilter { key, only_latest: self.only_latest })
    }

    /// Refuses a cursor that would answer another question than the request's. `kept` is the cursor's key.
    pub(super) fn check_cursor(&self, kept: Option<&KeyFilter>) -> Result<(), Failure> {
        let fits = match (kept, &self.key) {
            (None, _) => !self.demands_index,
            (Some(kept), Some(key)) => kept.key == key && kept.only_latest == self.only_latest,
            (Some(_), None) => true,
        };
        let message = "the cursor is from a request with another 'key', 'only_key' or 'only_latest': repeat those of \
                       the first request, or read without a cursor";
        if fits { Ok(()) } else { Err(Failure::invalid(message)) }
    }
}
