//! A consumer that calls `GroupSession` directly.

use std::collections::{BTreeMap, BTreeSet};

use highwater_harness::soon;
use highwater_proto::v1;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_proto::v1::group_session_request::Message as RequestMessage;
use highwater_proto::v1::group_session_response::Message as ResponseMessage;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::AnyNode;

/// Returns a client for the node's `GroupService`.
pub(crate) async fn groups(node: &impl AnyNode) -> GroupServiceClient<Channel> {
    GroupServiceClient::new(node.grpc().await).max_decoding_message_size(usize::MAX)
}

/// Returns the first message of a session. The session subscribes to `topics`, with enough credit for all
/// records.
pub(crate) fn start(group: &str, topics: &[&str]) -> v1::GroupSessionStart {
    v1::GroupSessionStart {
        group: group.to_owned(),
        topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
        credit_bytes: 1 << 40,
        format: v1::RecordFormat::Records.into(),
        ..Default::default()
    }
}

/// A session and its client-side state.
pub(crate) struct Session {
    /// Must be the first field, so that it is dropped before `requests`. This cancels the stream instead of
    /// half-closing it.
    responses: Streaming<v1::GroupSessionResponse>,
    requests: Option<mpsc::UnboundedSender<v1::GroupSessionRequest>>,
    pub(crate) member_id: String,
    pub(crate) session_timeout_ms: u32,
    /// Assigned partitions that have not been revoked, with the next offset of each.
    pub(crate) owned: BTreeMap<u32, i64>,
    /// Partitions that the client must release.
    pub(crate) revoked: BTreeSet<u32>,
    /// Partitions that the client has lost.
    pub(crate) lost: BTreeSet<u32>,
    /// Partition, offset and value of each record, in the order received.
    pub(crate) records: Vec<(u32, i64, Vec<u8>)>,
    /// Number of records in each partition that retention deleted before the session could read them.
    pub(crate) deleted_unread: BTreeMap<u32, u64>,
    pub(crate) committed: Vec<v1::GroupSessionCommitted>,
    pub(crate) warnings: Vec<v1::StreamWarning>,
    /// Credit used by the last push, in bytes.
    pub(crate) charged_bytes: u64,
    topic: String,
}

impl Session {
    /// Opens a session and waits until the client has joined the group.
    pub(crate) async fn open(node: &impl AnyNode, start: v1::GroupSessionStart) -> Self {
        Self::try_open(node, start).await.expect("it is a member")
    }

    pub(crate) async fn try_open(node: &impl AnyNode, start: v1::GroupSessionStart) -> Result<Self, Status> {
        let topic = start.topics.first().cloned().unwrap_or_default();
        let mut session = Self::begin(node, RequestMessage::Start(start), topic).await?;
        while session.member_id.is_empty() {
            session.hear().await?;
        }
        Ok(session)
    }

    /// Opens a stream and sends a first message, which can be of any type.
    pub(crate) async fn begin(
        node: &impl AnyNode,
        first: RequestMessage,
        topic: String,
    ) -> Result<Self, Status> {
        Self::begin_with(groups(node).await, first, topic).await
    }

    pub(crate) async fn begin_with(
        mut client: GroupServiceClient<Channel>,
        first: RequestMessage,
        topic: String,
    ) -> Result<Self, Status> {
        let (requests, receiver) = mpsc::unbounded_channel();
        requests.send(v1::GroupSessionRequest { message: Some(first) }).expect("it is open");
        let stream = UnboundedReceiverStream::new(receiver);
        let responses = client.group_session(stream).await?.into_inner();
        Ok(Self {
            requests: Some(requests),
            responses,
            member_id: String::new(),
            session_timeout_ms: 0,
            owned: BTreeMap::new(),
            revoked: BTreeSet::new(),
            lost: BTreeSet::new(),
            records: Vec::new(),
            deleted_unread: BTreeMap::new(),
            committed: Vec::new(),
            warnings: Vec::new(),
            charged_bytes: 0,
            topic,
        })
    }

    pub(crate) fn say(&self, message: RequestMessage) {
        let requests = self.requests.as_ref().expect("it has not half-closed");
        // Ignore a failed send, because the next read returns the stream's error.
        let _ = requests.send(v1::GroupSessionRequest { message: Some(message) });
    }

    /// Reads a message, and checks what the protocol guarantees for messages of its type.
    pub(crate) async fn hear(&mut self) -> Result<(), Status> {
        let response = soon("the session says something", self.responses.message()).await?;
        let Some(response) = response else { return Err(Status::ok("the end")) };
        self.warnings.extend(response.warnings);
        match response.message.expect("always set") {
            ResponseMessage::Joined(joined) => {
                (self.member_id, self.session_timeout_ms) = (joined.member_id, joined.session_timeout_ms);
            }
            ResponseMessage::Assigned(assigned) => {
                for partition in assigned.partitions {
                    let before = self.owned.insert(partition.partition, partition.start_offset);
                    assert_eq!(before, None, "{} is assigned twice", partition.partition);
                    *self.deleted_unread.entry(partition.partition).or_default() += partition.lost_records;
                }
            }
            ResponseMessage::Revoked(revoked) => {
                for partition in revoked.topics.iter().flat_map(|topic| topic.partitions.iter().copied()) {
                    let was_owned = self.owned.remove(&partition).is_some() | self.revoked.remove(&partition);
                    assert!(was_owned, "{partition} was not owned");
                    let told = if revoked.is_lost { &mut self.lost } else { &mut self.revoked };
                    told.insert(partition);
                }
                assert_eq!(revoked.is_lost, revoked.deadline_ms == 0, "{revoked:?}");
            }
            ResponseMessage::Push(push) => {
                let data = push.data.expect("always set");
                self.charged_bytes = push.charged_bytes;
                let next = self.owned.get_mut(&push.partition).expect("records of what it owns only");
                *self.deleted_unread.entry(push.partition).or_default() += push.lost_records;
                *next += i64::try_from(push.lost_records).expect("few");
                for record in data.records {
                    let offset = record.offset.expect("each has one");
                    assert_eq!(offset, *next, "partition {}", push.partition);
                    *next += 1;
                    let value = record.value.unwrap_or_default().to_vec();
                    self.records.push((push.partition, offset, value));
                }
            }
            ResponseMessage::Committed(committed) => self.committed.push(committed),
        }
        Ok(())
    }

    /// Reads messages until the condition is met.
    pub(crate) async fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        soon(what, async {
            while !holds(self) {
                self.hear().await.unwrap_or_else(|status| panic!("{what}: {status:?}"));
            }
        })
        .await;
    }

    /// Returns the values of all records.
    pub(crate) fn values(&self) -> BTreeSet<Vec<u8>> {
        self.records.iter().map(|(_, _, value)| value.clone()).collect()
    }

    /// Commits one offset per partition and waits for the response. Returns the error codes.
    pub(crate) async fn commit(&mut self, offsets: &[(u32, i64)]) -> Vec<Option<String>> {
        let correlation_id = u64::try_from(self.committed.len()).expect("few");
        self.say_commit(correlation_id, offsets);
        self.until("the commit is answered", |session| {
            session.committed.iter().any(|committed| committed.correlation_id == correlation_id)
        })
        .await;
        let results = self.committed.last().expect("one").results.clone();
        results.into_iter().map(|result| result.error.map(|error| error.code)).collect()
    }

    pub(crate) fn say_commit(&self, correlation_id: u64, offsets: &[(u32, i64)]) {
        let offsets = offsets.iter().map(|(partition, offset)| v1::OffsetCommit {
            topic: self.topic.clone(),
            partition: *partition,
            offset: *offset,
            ..Default::default()
        });
        self.say(RequestMessage::Commit(v1::GroupSessionCommit { correlation_id, offsets: offsets.collect() }));
    }

    /// Commits the current offsets of all assigned partitions.
    pub(crate) async fn commit_all(&mut self) {
        let offsets: Vec<_> = self.owned.iter().map(|(partition, next)| (*partition, *next)).collect();
        let refused = self.commit(&offsets).await;
        assert!(refused.iter().all(Option::is_none), "{refused:?}");
    }

    /// Releases all revoked partitions.
    pub(crate) fn release(&mut self) {
        let partitions: Vec<u32> = std::mem::take(&mut self.revoked).into_iter().collect();
        let topic = v1::TopicPartitions { topic: self.topic.clone(), partitions, ..Default::default() };
        self.say(RequestMessage::Released(v1::GroupSessionReleased { topics: vec![topic] }));
    }

    pub(crate) fn half_close(&mut self) {
        self.requests = None;
    }

    /// Waits until the stream ends and returns its status.
    pub(crate) async fn end(&mut self) -> Result<(), Status> {
        soon("the session ends", async {
            loop {
                match self.hear().await {
                    Ok(()) => {}
                    Err(status) if status.code() == tonic::Code::Ok => return Ok(()),
                    Err(status) => return Err(status),
                }
            }
        })
        .await
    }
}
