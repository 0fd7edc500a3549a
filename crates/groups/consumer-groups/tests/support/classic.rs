//! Scenario steps for members that use the classic protocol.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use highwater_consumer_groups::classic::{
    ClassicHeartbeat, ClassicJoin, ClassicJoinAnswer, ClassicLeave, ClassicProtocol, ClassicSync,
    LeavingMember, encode_assignment, encode_subscription,
};
use highwater_consumer_groups::{Epoch, MemberId};
use highwater_types::{PartitionIndex, TopicName};

use super::render;
use super::script::{Script, Words, duration};

/// Encodes the metadata of a consumer. `topics` and `owned` are comma-separated lists of its subscribed topics
/// and its owned partitions.
fn consumer_metadata(topics: &str, owned: &str) -> Bytes {
    let names: Vec<_> = topics.split(',').map(|name| TopicName::new(name).unwrap()).collect();
    let mut metadata = BytesMut::from(&encode_subscription(names.iter())[..]);
    if !owned.is_empty() {
        let owned = partitions(owned);
        let owned = encode_assignment(owned.iter().map(|(topic, index)| (topic, *index)));
        metadata[1] = 1;
        // Append only the list of partitions, without the version and the user data of the encoded assignment.
        metadata.put_slice(&owned[2..owned.len() - 4]);
    }
    metadata.freeze()
}

/// Parses partitions, such as `orders:0,orders:1`.
fn partitions(text: &str) -> Vec<(TopicName, PartitionIndex)> {
    let partition = |text: &str| {
        let (topic, index) = text.split_once(':').expect("topic:partition");
        (TopicName::new(topic).unwrap(), PartitionIndex(index.parse().unwrap()))
    };
    text.split(',').map(partition).collect()
}

impl Script {
    pub(super) fn classic(&mut self, words: &Words<'_>) -> Vec<String> {
        match words.plain[0] {
            "join" => self.classic_join(words),
            "sync" => self.classic_sync(words),
            "beat" => self.classic_beat(words),
            "leave" => self.classic_leave(words),
            other => panic!("'classic {other}' is no step"),
        }
    }

    fn classic_join(&mut self, words: &Words<'_>) -> Vec<String> {
        let flag = |name: &str| words.flags.get(name).copied();
        let protocol_type = flag("type").unwrap_or("consumer").to_owned();
        let topics = words.plain.get(3).copied().unwrap_or_default();
        let metadata = match protocol_type.as_str() {
            "consumer" => consumer_metadata(topics, flag("owns").unwrap_or_default()),
            _ => Bytes::copy_from_slice(topics.as_bytes()),
        };
        let protocols = flag("protocols").unwrap_or("range").split(',');
        let protocol = |name: &str| ClassicProtocol { name: name.to_owned(), metadata: metadata.clone() };
        let heard = self.members.entry(words.plain[2].to_owned()).or_default();
        let request = ClassicJoin {
            group: words.group(),
            member: words.member(),
            is_new: words.has("noid") || words.has("first"),
            needs_id_first: words.has("first"),
            can_skip_assignment: words.has("skips"),
            pending_since: heard.pending.filter(|_| words.has("again")),
            instance: words.instance(),
            client_id: "app".to_owned(),
            client_host: "10.0.0.1".to_owned(),
            session_timeout: flag("session").map_or(Duration::from_secs(45), duration),
            rebalance_timeout: Some(flag("rebalance").map_or(Duration::from_secs(60), duration)),
            protocol_type,
            protocols: protocols.map(protocol).collect(),
        };
        let decision = self.cluster.coordinator.join_classic(self.cluster.now(), &self.topics, &request);
        if let Ok(answer) = &decision.answer {
            match answer {
                ClassicJoinAnswer::Pending(since) => heard.pending = Some(*since),
                ClassicJoinAnswer::Joined(joined) => heard.epoch = joined.generation,
                ClassicJoinAnswer::IdIssued => {}
            }
        }
        let mut lines = self.outcome(&decision);
        lines.extend(decision.answer.iter().map(render::classic_join));
        lines
    }

    fn generation(&self, words: &Words<'_>) -> Epoch {
        let heard = self.members.get(words.plain[2]).map(|heard| heard.epoch).unwrap_or_default();
        words.number("epoch").map_or(heard, Epoch)
    }

    fn classic_sync(&mut self, words: &Words<'_>) -> Vec<String> {
        let assignment = |word: &&str| {
            let (member, assignment) = word.split_once('=').expect("member=assignment");
            let assignment = match assignment.contains(':') {
                true => encode_assignment(partitions(assignment).iter().map(|(topic, index)| (topic, *index))),
                false => Bytes::copy_from_slice(assignment.as_bytes()),
            };
            (MemberId::new(member).unwrap(), assignment)
        };
        let request = ClassicSync {
            group: words.group(),
            member: words.member(),
            instance: words.instance(),
            generation: self.generation(words),
            protocol_type: words.flags.get("type").map(|name| (*name).to_owned()),
            protocol: words.flags.get("by").map(|name| (*name).to_owned()),
            assignments: words.plain[3..].iter().map(assignment).collect(),
        };
        let decision = self.cluster.coordinator.sync_classic(self.cluster.now(), &self.topics, &request);
        let mut lines = self.outcome(&decision);
        lines.extend(decision.answer.iter().map(render::classic_sync));
        lines
    }

    fn classic_beat(&mut self, words: &Words<'_>) -> Vec<String> {
        let request = ClassicHeartbeat {
            group: words.group(),
            member: words.member(),
            instance: words.instance(),
            generation: self.generation(words),
        };
        let decision = self.cluster.coordinator.heartbeat_classic(self.cluster.now(), &self.topics, &request);
        let mut lines = self.outcome(&decision);
        lines.extend(decision.answer.iter().map(|()| "ok".to_owned()));
        lines
    }

    fn classic_leave(&mut self, words: &Words<'_>) -> Vec<String> {
        let member = |name: &&str| match *name {
            "-" => LeavingMember::Instance(words.instance().unwrap()),
            name => LeavingMember::Member(MemberId::new(name).unwrap(), words.instance()),
        };
        let members = words.plain[2..].iter().map(member).collect();
        let request = ClassicLeave { group: words.group(), members };
        let decision = self.cluster.coordinator.leave_classic(self.cluster.now(), &self.topics, &request);
        self.results(&decision)
    }
}
