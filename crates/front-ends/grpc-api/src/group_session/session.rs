//! A running session. Connects the client, the group membership, the reader and the commit queue.

use std::collections::VecDeque;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use highwater_consumer_groups::PartitionSet;
use highwater_consumer_groups::membership::Change;
use highwater_gateway::Session;
use highwater_gateway::convert::broker_error::status;
use highwater_proto::v1;
use highwater_proto::v1::group_session_request::Message as RequestMessage;
use highwater_proto::v1::group_session_response::Message;
use highwater_readers::stream_warnings::{WarningLog, missing_topic_warning, no_credit};
use highwater_types::{Offset, PartitionId};
use tokio::time::{Instant, sleep_until};

use super::client_assignment::ClientAssignment;
use super::commit_queue::{Commit, CommitQueue, Completed, NewOffset, QueuedRequest};
use super::member::{MemberEvent, SessionMember};
use super::pacing::Pacing;
use super::reader::{Push, Reader, Start};
use crate::response_stream::{ResponseSender, StreamEnd};

/// Maximum number of pending commits and releases. Once this limit is reached, no more messages are read from
/// the client.
const COMMITS_WAITING_MAX: usize = 256;
/// Maximum number of messages waiting to be sent to the client. Once this limit is reached, no more messages
/// are read from the client.
const MESSAGES_WAITING_MAX: usize = 256;
/// Interval at which lasting warnings are repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Each warning takes a message, and they must leave room below [`MESSAGES_WAITING_MAX`].
const WARNINGS_REPEATED_MAX: usize = 16;

type Sending = Pin<Box<dyn Future<Output = Result<(), StreamEnd>> + Send>>;

/// State of one session.
pub(super) struct SessionState {
    caller: Session,
    responses: ResponseSender<v1::GroupSessionResponse>,
    member: SessionMember,
    reader: Reader,
    commits: CommitQueue,
    client_assignment: ClientAssignment,
    credit: i128,
    /// Time of the last push. A busy client is often without credit for a moment, which deserves no warning.
    pushed_at: Option<Instant>,
    pacing: Pacing,
    /// What the client was last told about its membership. Warnings repeat it.
    joined: Option<v1::GroupSessionJoined>,
    warn_at: Instant,
    log: WarningLog,
    /// Messages for the client, except pushes of records.
    messages: VecDeque<v1::GroupSessionResponse>,
    sending: Option<Sending>,
}

impl SessionState {
    pub(super) fn new(
        caller: Session,
        responses: ResponseSender<v1::GroupSessionResponse>,
        member: SessionMember,
        reader: Reader,
        commits: CommitQueue,
        credit_bytes: u64,
        pacing: Pacing,
    ) -> Self {
        let (client_assignment, messages) = (ClientAssignment::default(), VecDeque::new());
        let credit = i128::from(credit_bytes);
        Self {
            caller,
            responses,
            member,
            reader,
            commits,
            client_assignment,
            credit,
            pushed_at: None,
            pacing,
            joined: None,
            warn_at: Instant::now(),
            log: WarningLog::default(),
            messages,
            sending: None,
        }
    }

    /// Returns whether another message from the client can be handled.
    pub(super) fn has_room(&self) -> bool {
        self.commits.len() < COMMITS_WAITING_MAX && self.messages.len() < MESSAGES_WAITING_MAX
    }

    /// Handles the next event. Cancel-safe.
    pub(super) async fn work(&mut self) -> Result<(), StreamEnd> {
        let now = Instant::now();
        if self.warn_at <= now {
            self.warn_at = now + WARNING_INTERVAL;
            if self.messages.len() < WARNINGS_REPEATED_MAX {
                self.warn(self.lasting_warnings());
            }
        }
        self.send_next(now);
        let push_bytes = (self.credit > 0).then(|| self.pacing.push_bytes(now));
        let wake_at = match self.pacing.room(now) {
            0 => self.pacing.grows_at(now).map_or(self.warn_at, |at| at.min(self.warn_at)),
            _ => self.warn_at,
        };
        tokio::select! {
            biased;
            sent = sent(&mut self.sending) => sent?,
            event = self.member.next() => self.on_member_event(event)?,
            done = self.commits.next() => self.on_completed(done),
            starts = self.reader.next(push_bytes) => {
                self.send_assigned(starts);
                let warnings = self.reader.take_warnings();
                self.warn(warnings);
            }
            () = sleep_until(wake_at) => {}
        }
        Ok(())
    }

    /// Starts sending the next message. Records are sent only if no other message is waiting, and within the
    /// client's credit and pace.
    fn send_next(&mut self, now: Instant) {
        if self.sending.is_some() {
            return;
        }
        let room = if self.credit > 0 { self.pacing.room(now) } else { 0 };
        let (message, bytes) = match self.messages.pop_front() {
            Some(message) => (message, 0),
            None => match if room > 0 { self.reader.take(room) } else { None } {
                Some(push) => {
                    let charged = u64::try_from(push.bytes).unwrap_or(u64::MAX);
                    self.credit -= i128::from(charged);
                    self.pushed_at = Some(now);
                    let next_offset = Offset(push.data.next_offset);
                    self.pacing.on_push(push.partition, next_offset, push.record_count(), charged, now);
                    let bytes = push.bytes;
                    (message_of(push), bytes)
                }
                None => return,
            },
        };
        let responses = self.responses.clone();
        self.sending = Some(Box::pin(async move { responses.send_fetched(message, bytes, data_of).await }));
    }

    fn queue_message(&mut self, message: Message) {
        self.messages.push_back(v1::GroupSessionResponse { message: Some(message), warnings: Vec::new() });
    }

    fn lasting_warnings(&self) -> Vec<v1::StreamWarning> {
        let lacks_credit = self.credit <= 0 && self.pushed_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        let missing =
            self.member.request().topics.iter().filter_map(|topic| missing_topic_warning(&self.caller, topic));
        let all = lacks_credit.then(no_credit).into_iter().chain(self.reader.oversized()).chain(missing);
        all.take(WARNINGS_REPEATED_MAX).collect()
    }

    /// Sends "joined" once for each warning, so that no message exceeds the client's limit.
    fn warn(&mut self, warnings: Vec<v1::StreamWarning>) {
        let Some(joined) = &self.joined else { return };
        for warning in warnings {
            self.log.note(&self.member.request().group, &warning);
            let message = Some(Message::Joined(joined.clone()));
            self.messages.push_back(v1::GroupSessionResponse { message, warnings: vec![warning] });
        }
    }

    /// Handles a change in the group membership.
    fn on_member_event(&mut self, event: MemberEvent) -> Result<(), StreamEnd> {
        match event {
            MemberEvent::Joined => {
                let session_timeout = self.member.session_timeout();
                let joined = v1::GroupSessionJoined {
                    member_id: self.member.member_id().to_owned(),
                    session_timeout_ms: u32::try_from(session_timeout.as_millis()).unwrap_or(u32::MAX),
                };
                self.joined = Some(joined.clone());
                let warnings = self.lasting_warnings();
                if warnings.is_empty() {
                    self.queue_message(Message::Joined(joined));
                }
                self.warn(warnings);
            }
            MemberEvent::Changed(change) => self.change(change),
            MemberEvent::Failed(error) => return Err(StreamEnd::Failed(status(error))),
        }
        Ok(())
    }

    fn change(&mut self, change: Change) {
        let Change { assigned, revoked, lost } = change;
        self.lose(&lost);
        self.reader.end(&revoked);
        let (gone, revoked): (Vec<PartitionId>, Vec<_>) =
            revoked.iter().partition(|partition| self.caller.cluster().topic_name(partition.topic).is_none());
        let gone = gone.into();
        self.lose(&gone);
        let (revoked, unknown) = self.client_assignment.revoke(&revoked.into());
        let within = self.member.release_within();
        self.send_revoked(revoked, Some(u32::try_from(within.as_millis()).unwrap_or(u32::MAX)));
        for given_up in [gone, unknown] {
            self.release(&given_up);
        }
        self.begin(&assigned);
    }

    fn begin(&mut self, assigned: &PartitionSet) {
        // Without an epoch, the next event reports these partitions as lost.
        if let Some(epoch) = self.member.epoch() {
            self.reader.begin(assigned, self.member.names(), (self.member.member_id().to_owned(), epoch));
        }
    }

    fn lose(&mut self, partitions: &PartitionSet) {
        self.reader.end(partitions);
        let topics = self.client_assignment.lose(partitions);
        self.send_revoked(topics, None);
    }

    /// Tells the client to release revoked partitions by the deadline. If there is no deadline, tells the
    /// client that it has already lost them.
    fn send_revoked(&mut self, topics: Vec<v1::TopicPartitions>, deadline_ms: Option<u32>) {
        if !topics.is_empty() {
            let deadline_or_0 = deadline_ms.unwrap_or(0);
            let is_lost = deadline_ms.is_none();
            self.queue_message(Message::Revoked(v1::GroupSessionRevoked {
                topics,
                is_lost,
                deadline_ms: deadline_or_0,
            }));
        }
    }

    fn release(&mut self, partitions: &PartitionSet) {
        let Change { assigned, .. } = self.member.released(partitions);
        self.begin(&assigned);
    }

    fn send_assigned(&mut self, starts: Vec<Start>) {
        if starts.is_empty() {
            return;
        }
        let partitions = starts.into_iter().map(|Start { partition, topic, offset, lost_records }| {
            self.client_assignment.assign(partition, &topic);
            v1::GroupSessionPartition {
                topic,
                topic_id: partition.topic.to_string(),
                partition: partition.index.0,
                start_offset: offset.0,
                lost_records,
            }
        });
        let partitions = partitions.collect();
        self.queue_message(Message::Assigned(v1::GroupSessionAssigned { partitions }));
    }

    /// Handles a message from the client.
    pub(super) fn on_message(&mut self, request: v1::GroupSessionRequest) -> Result<(), StreamEnd> {
        match request.message {
            Some(RequestMessage::Credit(credit)) => {
                self.credit += i128::from(credit.bytes);
                self.pacing.on_credit(credit.bytes, Instant::now());
            }
            Some(RequestMessage::Commit(commit)) => {
                let commit = self.commit(commit);
                self.commits.push(QueuedRequest::Commit(commit));
            }
            Some(RequestMessage::Released(released)) => {
                let released = self.client_assignment.release(&released.topics);
                self.commits.push(QueuedRequest::Release(released));
            }
            Some(RequestMessage::Start(_)) => {
                return Err(StreamEnd::invalid_request("only the first message of a session may be 'start'"));
            }
            None => {
                return Err(StreamEnd::invalid_request(
                    "a message is empty or of a kind that this version does not know",
                ));
            }
        }
        Ok(())
    }

    /// Adds the member's current id and epoch to a commit. If the member loses the partition before the commit
    /// reaches the coordinator, the coordinator rejects the commit.
    fn commit(&mut self, commit: v1::GroupSessionCommit) -> Commit {
        let committer = self.member.epoch().map(|epoch| (self.member.member_id().to_owned(), epoch));
        let offsets = commit.offsets.into_iter().map(|mut commit| {
            let found = self.client_assignment.find(&commit.topic, &commit.topic_id, commit.partition);
            if let Some(found) = found {
                commit.topic_id = found.topic.to_string();
                self.pacing.on_commit(found, Offset(commit.offset), Instant::now());
                commit.leader_epoch =
                    commit.leader_epoch.or(self.reader.leader_epoch_of(found, Offset(commit.offset)));
                self.reader.on_commit(found, Offset(commit.offset));
            }
            NewOffset { commit, is_assigned: found.is_some() }
        });
        Commit { correlation_id: commit.correlation_id, committer, offsets: offsets.collect() }
    }

    fn on_completed(&mut self, done: Completed) {
        match done {
            Completed::Committed(commits) => {
                commits.into_iter().for_each(|committed| self.queue_message(Message::Committed(committed)));
            }
            Completed::Released(partitions) => self.release(&partitions),
        }
    }

    /// Completes the client's pending commits and releases, leaves the group, and sends the remaining
    /// responses.
    pub(super) async fn leave(mut self) -> StreamEnd {
        self.credit = 0;
        self.messages.retain(is_answer);
        while self.commits.len() > 0 {
            self.send_next(Instant::now());
            tokio::select! {
                biased;
                sent = sent(&mut self.sending) => if sent.is_err() { self.messages.clear() },
                done = self.commits.next() => if let Completed::Committed(_) = &done { self.on_completed(done) },
                event = self.member.next() => if let MemberEvent::Failed(_) = event { break },
            }
        }
        let Self { member, responses, messages, mut sending, .. } = self;
        member.leave().await;
        if sending.is_some() && sent(&mut sending).await.is_err() {
            return StreamEnd::ClientGone;
        }
        for message in messages {
            if let Err(end) = responses.send(message, 0).await {
                return end;
            }
        }
        StreamEnd::Ok
    }
}

/// Waits until the current message has been sent. Waits forever if no message is being sent.
async fn sent(sending: &mut Option<Sending>) -> Result<(), StreamEnd> {
    let Some(in_flight) = sending else { return pending().await };
    let outcome = in_flight.await;
    *sending = None;
    outcome
}

fn is_answer(message: &v1::GroupSessionResponse) -> bool {
    matches!(message.message, Some(Message::Committed(_)))
}

fn message_of(push: Push) -> v1::GroupSessionResponse {
    let Push { topic, data, bytes, partition, lost_records, .. } = push;
    let lag = u64::try_from(data.high_watermark.saturating_sub(data.next_offset)).unwrap_or(0);
    let push = v1::GroupSessionPush {
        topic,
        topic_id: partition.topic.to_string(),
        partition: partition.index.0,
        data: Some(data),
        charged_bytes: u64::try_from(bytes).unwrap_or(u64::MAX),
        lag,
        lost_records,
    };
    v1::GroupSessionResponse { message: Some(Message::Push(push)), warnings: Vec::new() }
}

fn data_of(response: &mut v1::GroupSessionResponse) -> Option<&mut v1::RecordData> {
    match &mut response.message {
        Some(Message::Push(push)) => push.data.as_mut(),
        _ => None,
    }
}
