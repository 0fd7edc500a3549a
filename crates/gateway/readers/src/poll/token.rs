//! The state of a member that polls. The client keeps it, so it proves nothing: the coordinator checks the member's
//! partitions, and each call checks the client's rights.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_broker::BrokerError;
use highwater_consumer_groups::MemberId;
use highwater_proto::v1;
use highwater_records::murmur2;
use highwater_types::Gather as _;
use highwater_types::limits::PARTITIONS_PER_REQUEST_MAX;
use prost::Message;

use super::pace::Pace;
use super::parts::Part;
use crate::read::Topic;

const VERSION: u32 = 1;
/// Enough for as many partitions as one request can name.
const TEXT_BYTES_MAX: usize = 512 << 10;
/// More than the name and the id of any topic. They are copied for each partition.
const TOPIC_BYTES_MAX: usize = 512;
/// Most that a partition's three offsets and its epoch take.
const OFFSETS_BYTES: usize = 36;
/// Most that the other numbers of a token and of its response take.
const NUMBERS_BYTES: usize = 84;
const LEASE_MS_DEFAULT: u32 = 5 * 60 * 1000;
const LEASE_MS: RangeInclusive<u32> = 1000..=12 * 60 * 60 * 1000;

/// As text, this message in base64url.
#[derive(Clone, Message)]
pub(super) struct Token {
    #[prost(uint32, tag = 1)]
    version: u32,
    #[prost(string, tag = 2)]
    pub(super) group: String,
    #[prost(string, tag = 3)]
    pub(super) member_id: String,
    #[prost(uint32, tag = 4)]
    pub(super) lease_ms: u32,
    /// Whether only `Commit` commits.
    #[prost(bool, tag = 5)]
    pub(super) is_manual: bool,
    /// Hash of the names of the subscribed topics.
    #[prost(fixed32, tag = 6)]
    subscription: u32,
    /// `None` until the member has joined.
    #[prost(uint32, optional, tag = 7)]
    pub(super) epoch: Option<u32>,
    #[prost(uint32, tag = 8)]
    pub(super) revision: u32,
    /// Whether the coordinator has heard of these partitions and this subscription from the member.
    #[prost(bool, tag = 9)]
    pub(super) is_reported: bool,
    /// A name is empty if the coordinator did not tell it.
    #[prost(message, repeated, tag = 10)]
    pub(super) topics: Vec<Topic>,
    /// In the order of their turns.
    #[prost(message, repeated, tag = 11)]
    pub(super) owned: Vec<Owned>,
    /// Average size of the latest records, or 0.
    #[prost(uint32, tag = 12)]
    pub(super) record_bytes: u32,
    #[prost(message, required, tag = 13)]
    pub(super) pace: Pace,
    /// The id that the same process had before its lease expired. Empty for its first member.
    #[prost(string, tag = 14)]
    pub(super) predecessor: String,
    /// Set if `owned` has only some of the member's partitions.
    #[prost(message, optional, tag = 15)]
    pub(super) part: Option<Part>,
}

/// A partition of the member. Invariant: `committed ≤ page_start ≤ page_end`.
#[derive(Clone, Copy, Message)]
pub(super) struct Owned {
    /// Index into the token's topics.
    #[prost(uint32, tag = 1)]
    pub(super) topic: u32,
    #[prost(uint32, tag = 2)]
    pub(super) partition: u32,
    /// The group's offset, as last seen. `None` if the member has read on since, and has perhaps committed.
    #[prost(int64, optional, tag = 3)]
    pub(super) committed: Option<i64>,
    /// There is no record to read from `committed` up to here, exclusive.
    #[prost(int64, tag = 4)]
    pub(super) page_start: i64,
    /// The offset after the records that came with the token. `None` if the group's offset must be looked up.
    #[prost(int64, optional, tag = 5)]
    pub(super) page_end: Option<i64>,
    /// The leader epoch in which these offsets were last valid, or 0. It reveals that the log has lost records.
    #[prost(uint32, tag = 6)]
    pub(super) leader_epoch: u32,
}

impl Token {
    pub(super) fn new(id: &MemberId, request: &v1::PollRequest) -> Result<Self, BrokerError> {
        let mut token = Self {
            version: VERSION,
            group: request.group.clone(),
            member_id: id.as_str().to_owned(),
            lease_ms: lease_ms(request)?,
            is_manual: request.manual_commit,
            ..Self::default()
        };
        token.subscribe(&request.topics);
        Ok(token)
    }

    pub(super) fn parse(text: &str, group: &str) -> Result<Self, BrokerError> {
        let bytes = Some(text).filter(|text| text.len() <= TEXT_BYTES_MAX);
        let bytes = bytes.and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
        let message = match bytes.and_then(|bytes| Self::decode(&bytes[..]).ok()).filter(Self::is_valid) {
            Some(token) if token.group == group => return Ok(token),
            Some(_) => "the token is for another group: poll without a token to join this one",
            None => "the token is damaged: pass that of the last Poll unchanged",
        };
        Err(BrokerError::invalid_request(message))
    }

    fn is_valid(&self) -> bool {
        let is_possible = |owned: &Owned| {
            (owned.topic as usize) < self.topics.len()
                && owned.page_start >= 0
                && owned.page_end.is_none_or(|end| end >= 0)
        };
        self.version == VERSION
            && MemberId::new(&self.member_id).is_ok()
            && self.owned.len().max(self.topics.len()) <= PARTITIONS_PER_REQUEST_MAX
            && self.topics.iter().all(|topic| topic.encoded_len() <= TOPIC_BYTES_MAX)
            && self.owned.iter().all(is_possible)
    }

    pub(super) fn to_text(&self) -> Result<String, BrokerError> {
        let (text, partitions) = (URL_SAFE_NO_PAD.encode(self.encode_to_vec()), self.owned.len());
        if text.len() > TEXT_BYTES_MAX || partitions > PARTITIONS_PER_REQUEST_MAX {
            return Err(BrokerError::invalid_request(format!(
                "{partitions} partitions of {} topics are too many for one member: consume fewer topics",
                self.topics.len()
            )));
        }
        Ok(text)
    }

    /// Returns the most that a response takes without records and errors, wherever the partitions then stand.
    pub(super) fn response_bytes_max(&self) -> usize {
        let offsets = |owned: &Owned| Owned { topic: 0, partition: 0, ..*owned }.encoded_len();
        let without_offsets = self.encoded_len() - self.owned.iter().map(offsets).sum::<usize>();
        let part = self.part.map_or(0, |_| Part::BYTES_MAX);
        (without_offsets + part + self.owned.len() * OFFSETS_BYTES).div_ceil(3) * 4 + NUMBERS_BYTES
    }

    /// The coordinator has logged the lease, and records that were polled for a transaction must never be committed
    /// without it.
    pub(super) fn check_settings(&self, request: &v1::PollRequest) -> Result<(), BrokerError> {
        if (lease_ms(request)?, request.manual_commit) == (self.lease_ms, self.is_manual) {
            return Ok(());
        }
        Err(BrokerError::invalid_request(format!(
            "this member polls with lease_ms {} and manual_commit {}: to change that, leave with Commit, and poll \
             without a token",
            self.lease_ms, self.is_manual
        )))
    }

    /// Takes sorted names, and returns whether they have changed.
    pub(super) fn subscribe(&mut self, topics: &[String]) -> bool {
        let hash = murmur2(topics.join(",").as_bytes());
        let has_changed = std::mem::replace(&mut self.subscription, hash) != hash;
        self.is_reported &= !has_changed;
        has_changed
    }

    /// Returns the state after a `Poll` with this token, before it has read anything.
    pub(super) fn successor(&self) -> Self {
        let mut next = Self { is_reported: true, ..self.clone() };
        for owned in &mut next.owned {
            match owned.page_end {
                Some(end) if !self.is_manual => (owned.committed, owned.page_start) = (Some(end), end),
                _ => owned.page_end = None,
            }
        }
        next
    }

    /// Returns the state from which a `Poll` reads on behind this token's page, whether or not that is committed.
    pub(super) fn continued(&self) -> Self {
        let mut next = self.clone();
        for owned in &mut next.owned {
            let Some(end) = owned.page_end else { continue };
            owned.committed = owned.committed.filter(|committed| *committed == end);
            owned.page_start = end;
        }
        next
    }

    /// Partitions that stay keep their offsets and their turns. New ones come last.
    pub(super) fn reassigned(mut self, membership: v1::GroupMembership) -> Self {
        (self.epoch, self.revision, self.is_reported) =
            (Some(membership.member_epoch), membership.revision, false);
        let Some(v1::GroupAssignment { topics }) = membership.assignment else { return self };
        let indexes: BTreeMap<String, u32> = topics.iter().map(|it| it.topic_id.clone()).zip(0_u32..).gather();
        let (before, mut assigned) = (std::mem::take(&mut self.topics), BTreeSet::new());
        for (v1::TopicPartitions { topic, topic_id, partitions }, index) in topics.into_iter().zip(0_u32..) {
            self.topics.push(Topic { name: topic, id: topic_id });
            assigned.extend(partitions.into_iter().map(|partition| (index, partition)));
        }
        self.owned.retain_mut(|owned| {
            let Some(index) = indexes.get(&before[owned.topic as usize].id) else { return false };
            owned.topic = *index;
            assigned.remove(&(*index, owned.partition))
        });
        self.owned.extend(assigned.into_iter().map(|(topic, partition)| Owned {
            topic,
            partition,
            ..Owned::default()
        }));
        self
    }

    pub(super) fn topic_of(&self, owned: &Owned) -> &Topic {
        &self.topics[owned.topic as usize]
    }

    /// Returns the offsets that commit the records which came with this token.
    pub(super) fn uncommitted(&self) -> Vec<v1::OffsetCommit> {
        let moved = self.owned.iter().filter(|owned| owned.page_end != owned.committed);
        moved.filter_map(|owned| Some(self.commit_of(owned, owned.page_end?))).collect()
    }

    pub(super) fn commit_of(&self, owned: &Owned, offset: i64) -> v1::OffsetCommit {
        let Topic { name, id } = self.topic_of(owned).clone();
        let leader_epoch = Some(owned.leader_epoch.into()).filter(|epoch| *epoch > 0);
        v1::OffsetCommit {
            topic: name,
            topic_id: id,
            partition: owned.partition,
            offset,
            leader_epoch,
            ..Default::default()
        }
    }

    pub(super) fn name_of(&self, owned: &Owned) -> v1::TopicPartitions {
        let Topic { name, id } = self.topic_of(owned).clone();
        v1::TopicPartitions { topic: name, topic_id: id, partitions: vec![owned.partition] }
    }
}

impl Owned {
    /// Continues at the group's offset. If that has not moved, the offsets without records are not read again.
    pub(super) fn continue_at(&mut self, committed: i64, leader_epoch: u32) {
        if self.committed != Some(committed) {
            (self.committed, self.page_start, self.leader_epoch) = (Some(committed), committed, leader_epoch);
        }
        self.page_end = Some(self.page_start);
    }
}

fn lease_ms(request: &v1::PollRequest) -> Result<u32, BrokerError> {
    match request.lease_ms {
        0 => Ok(LEASE_MS_DEFAULT),
        given if LEASE_MS.contains(&given) => Ok(given),
        given => Err(BrokerError::invalid_request(format!(
            "'lease_ms' is {given}, but must be from {} to {}",
            LEASE_MS.start(),
            LEASE_MS.end()
        ))),
    }
}
