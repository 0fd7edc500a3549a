//! Members of a classic group, which use Kafka's protocol. One of them, the group leader, assigns the
//! partitions. By the end of the run, the group must have processed everything.
//!
//! A member stops processing its partitions when it rejoins, or when the coordinator has not responded for the
//! duration of the session timeout. Until then, its partitions must not be assigned to any other member.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Client, Consumer, ConsumerConfig, OutOfRange, StartPosition};
use highwater_kafka_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use highwater_kafka_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use highwater_kafka_wire::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse, JoinGroupResponseMember,
};
use highwater_kafka_wire::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};
use highwater_kafka_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use highwater_kafka_wire::messages::sync_group::{
    SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse,
};
use highwater_kafka_wire::{Api, ErrorCode, Message};
use highwater_types::Offset;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::impatience;
use super::kafka_connection::KafkaConnection;
use super::{CALL_TIMEOUT, CheckedGroup, Phase, Shared, committed_offsets, group_member};
use crate::machine::name_of;
use crate::network::{KAFKA_PORT, SimNetwork};
use crate::partition::TopicPartition;
use crate::seeded_random::SeededRandom;

const GROUP: CheckedGroup = CheckedGroup::Classic;
/// Protocol type of the group. The node treats the assignments as opaque bytes, as it does for Kafka Connect.
const PROTOCOL_TYPE: &str = "simulated";
const PROTOCOL: &str = "round-robin";
/// How long a member waits for a batch from one partition before it moves on to the next partition.
const POLL_TIMEOUT: Duration = Duration::from_millis(20);
/// Newest OffsetCommit version that identifies topics by name.
const OFFSET_COMMIT_VERSION: i16 = 9;
/// Maximum number of batches that a member processes from one partition before it moves on to the next
/// partition.
const BATCHES_AT_ONCE: usize = 100;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Why a member stops processing its partitions.
enum Stop {
    /// The group is rebalancing, or the member's session has ended.
    Rejoin,
    /// The member has been in the group for as long as planned.
    Leave,
}

/// Runs members one at a time on one machine, until the machine crashes. `restarts` is the number of previous
/// crashes.
pub(crate) async fn run(shared: Arc<Shared>, number: u32, restarts: u32) {
    let name = format!("{}.classic.{restarts}", group_member::name_of(number));
    let chance = shared.chance(&name);
    let network = shared.network(Arc::new(shared.chance(&format!("{name} network"))));
    let client = shared.client(&name);
    shared.reach(Phase::Load).await;
    for membership in 0..=u64::MAX {
        let member = Member {
            shared: &shared,
            chance: &chance,
            network: &network,
            client: &client,
            name: format!("{name}.{membership}"),
            id: String::new(),
            coordinator: None,
        };
        let name = member.name.clone();
        member.run(Duration::from_millis(chance.within(500..8000))).await;
        shared.trace.note(format_args!("{name} has left"));
        shared.classic_group.ended(&name);
        sleep(Duration::from_millis(chance.below(500))).await;
    }
}

struct Member<'a> {
    shared: &'a Shared,
    chance: &'a SeededRandom,
    network: &'a SimNetwork,
    client: &'a Client,
    name: String,
    /// Member id assigned by the coordinator, or empty if there is none yet.
    id: String,
    /// Connection to the group's coordinator, if any.
    coordinator: Option<KafkaConnection>,
}

/// State of a member in one generation of the group.
struct Generation {
    number: i32,
    partitions: Vec<TopicPartition>,
    /// Time at which the member's session ends unless a heartbeat renews it.
    session_end: Instant,
}

/// An assigned partition, its consumer, and the offset after the last processed record.
type Reader = (TopicPartition, Consumer, Offset);

impl Member<'_> {
    /// Joins the group, works for a while, and leaves. If the load has ended, stays until the end of the run.
    async fn run(mut self, stays: Duration) {
        let until = Instant::now() + stays;
        loop {
            let Some(mut generation) = self.join().await else { continue };
            for partition in &generation.partitions {
                self.shared.classic_group.assigned(&self.shared.history, &self.name, partition);
            }
            let stop = self.work(&mut generation, until).await;
            for partition in &generation.partitions {
                self.shared.classic_group.given_up(&self.name, partition);
            }
            if let Stop::Leave = stop {
                return self.leave().await;
            }
        }
    }

    /// Joins the group's next generation. Returns `None` if the member must try again.
    async fn join(&mut self) -> Option<Generation> {
        let session = self.shared.session_timeout;
        let session_timeout_ms = i32::try_from(session.as_millis()).unwrap_or(i32::MAX);
        let protocol = JoinGroupRequestProtocol { name: PROTOCOL.to_owned(), ..Default::default() };
        let request = JoinGroupRequest {
            group_id: GROUP.name().to_owned(),
            session_timeout_ms,
            // Longer than the session timeout, so that an unresponsive member's session expires before the
            // rebalance times out.
            rebalance_timeout_ms: 2 * session_timeout_ms,
            member_id: self.id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let code = |joined: &JoinGroupResponse| joined.error_code;
        let joined = self.call(Api::JoinGroup, &request, code, [4 * session; 2]).await?;
        if joined.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = joined.member_id;
            return None;
        }
        self.check_join(joined.error_code).await?;
        let is_leader = joined.leader == joined.member_id;
        self.id = joined.member_id;
        let partitions = self.shared.load.partitions();
        let request = SyncGroupRequest {
            group_id: GROUP.name().to_owned(),
            generation_id: joined.generation_id,
            member_id: self.id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol_name: Some(PROTOCOL.to_owned()),
            assignments: if is_leader { assign(partitions.len(), &joined.members) } else { Vec::new() },
            ..Default::default()
        };
        let sent_at = Instant::now();
        let code = |synced: &SyncGroupResponse| synced.error_code;
        let synced = self.call(Api::SyncGroup, &request, code, [4 * session; 2]).await?;
        self.check_join(synced.error_code).await?;
        self.shared.trace.note(format_args!("{} is in generation {}", self.name, joined.generation_id));
        let own = synced.assignment.iter().map(|index| partitions[usize::from(*index)].clone());
        let generation = Generation {
            number: joined.generation_id,
            partitions: own.collect(),
            session_end: sent_at + session,
        };
        (Instant::now() < generation.session_end).then_some(generation)
    }

    /// Checks the error code from one step of joining the group. Returns `None` if the member must start
    /// over.
    async fn check_join(&mut self, code: i16) -> Option<()> {
        if code == ErrorCode::None.code() {
            return Some(());
        }
        self.shared.trace.note(format_args!("{} cannot join: error code {code}", self.name));
        if code == ErrorCode::UnknownMemberId.code() {
            self.id.clear();
        }
        sleep(RETRY_DELAY).await;
        None
    }

    /// Processes and commits records until the group rebalances, the session ends or the member leaves.
    async fn work(&mut self, generation: &mut Generation, until: Instant) -> Stop {
        let session = self.shared.session_timeout;
        let (mut readers, mut next_heartbeat): (Vec<Reader>, _) = (Vec::new(), Instant::now());
        loop {
            if Instant::now() >= until && self.shared.is_loading() {
                self.commit(generation, &readers).await;
                return Stop::Leave;
            }
            if Instant::now() >= next_heartbeat {
                next_heartbeat = Instant::now() + session / 5;
                match self.heartbeat(generation).await {
                    Some(ErrorCode::None) => {}
                    Some(_) => {
                        self.commit(generation, &readers).await;
                        return Stop::Rejoin;
                    }
                    None => return Stop::Rejoin,
                }
            }
            if readers.is_empty() {
                let opened = timeout_at(generation.session_end, self.open(&generation.partitions)).await;
                let Ok(opened) = opened else { return Stop::Rejoin };
                readers = opened;
            }
            for (partition, consumer, next) in &mut readers {
                for _ in 0..BATCHES_AT_ONCE {
                    let batch = timeout(POLL_TIMEOUT, consumer.next_batch()).await;
                    if Instant::now() >= generation.session_end {
                        return Stop::Rejoin;
                    }
                    let Ok(Ok(Some(batch))) = batch else { break };
                    for record in &batch.records {
                        let group = &self.shared.classic_group;
                        group.processed(&self.shared.history, &self.name, partition, record.offset);
                    }
                    *next = batch.next_offset;
                }
            }
            if self.chance.one_in(3) {
                self.commit(generation, &readers).await;
            }
            // Avoid a busy loop if the member has no partitions.
            sleep(POLL_TIMEOUT).await;
        }
    }

    /// Renews the session. Returns `RebalanceInProgress` if the member must rejoin, and `None` if it is no longer a
    /// member.
    async fn heartbeat(&mut self, generation: &mut Generation) -> Option<ErrorCode> {
        let session = self.shared.session_timeout;
        let request = HeartbeatRequest {
            group_id: GROUP.name().to_owned(),
            generation_id: generation.number,
            member_id: self.id.clone(),
            ..Default::default()
        };
        let sent_at = Instant::now();
        let limits = [session / 4, generation.session_end.saturating_duration_since(sent_at)];
        let code = |heard: &HeartbeatResponse| heard.error_code;
        let code = self.call(Api::Heartbeat, &request, code, limits).await.map(|heard| heard.error_code);
        let known = [ErrorCode::None, ErrorCode::RebalanceInProgress];
        let known = known.into_iter().find(|known| Some(known.code()) == code);
        match known {
            // An unanswered heartbeat may have renewed the session too, but only a response proves it.
            Some(ErrorCode::None) => generation.session_end = sent_at + session,
            _ => self.shared.trace.note(format_args!("{} has to rejoin: error code {code:?}", self.name)),
        }
        known
    }

    /// Opens a consumer for each partition at its committed offset. If this fails for any partition, returns no
    /// consumers.
    async fn open(&self, partitions: &[TopicPartition]) -> Vec<Reader> {
        let mut readers = Vec::new();
        let committed = committed_offsets::fetch(self.shared, self.client, GROUP, partitions).await;
        for (partition, next) in partitions.iter().zip(committed.into_iter().flatten()) {
            let start = ConsumerConfig::starting_at(StartPosition::Offset(next));
            let config = ConsumerConfig { out_of_range: OutOfRange::Earliest, ..start };
            let index = [partition.partition];
            let consumer = self.client.consumer(&partition.topic, &index, config);
            match timeout(CALL_TIMEOUT, consumer).await {
                Ok(Ok(consumer)) => readers.push((partition.clone(), consumer, next)),
                Ok(Err(_)) | Err(_) => return Vec::new(),
            }
        }
        readers
    }

    /// Commits the processed offsets. Ignores errors, because the next commit supersedes this one.
    async fn commit(&mut self, generation: &Generation, readers: &[Reader]) {
        let topics = readers.iter().map(|(partition, _, next)| OffsetCommitRequestTopic {
            name: partition.topic.clone(),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: i32::try_from(partition.partition.0).unwrap_or(i32::MAX),
                committed_offset: next.0,
                ..Default::default()
            }],
            ..Default::default()
        });
        let request = OffsetCommitRequest {
            group_id: GROUP.name().to_owned(),
            generation_id_or_member_epoch: generation.number,
            member_id: self.id.clone(),
            topics: topics.collect(),
            ..Default::default()
        };
        if request.topics.is_empty() {
            return;
        }
        let left = generation.session_end.saturating_duration_since(Instant::now());
        let code = |committed: &OffsetCommitResponse| {
            committed.topics.first().map_or(0, |topic| topic.partitions[0].error_code)
        };
        let limits = [self.shared.session_timeout / 4, left];
        let Some(committed) = self.call(Api::OffsetCommit, &request, code, limits).await else { return };
        for ((partition, _, next), topic) in readers.iter().zip(&committed.topics) {
            match topic.partitions[0].error_code {
                0 => self.shared.classic_group.committed(partition, *next),
                code => self.shared.trace.note(format_args!("{partition} is not committed: error code {code}")),
            }
        }
    }

    async fn leave(mut self) {
        let member = MemberIdentity { member_id: self.id.clone(), ..Default::default() };
        let request = LeaveGroupRequest {
            group_id: GROUP.name().to_owned(),
            members: vec![member],
            ..Default::default()
        };
        let code = |left: &LeaveGroupResponse| left.error_code;
        let _ = self.call(Api::LeaveGroup, &request, code, [CALL_TIMEOUT; 2]).await;
    }

    /// Sends a request to the group's coordinator. Retries until the coordinator responds or the time limit
    /// expires. `attempt` is the time limit for each attempt, and `all` for all attempts together.
    async fn call<T: Message>(
        &mut self,
        api: Api,
        request: &impl Message,
        error_code: fn(&T) -> i16,
        [attempt, all]: [Duration; 2],
    ) -> Option<T> {
        let elsewhere = [
            ErrorCode::NotCoordinator,
            ErrorCode::CoordinatorNotAvailable,
            ErrorCode::CoordinatorLoadInProgress,
        ];
        let deadline = Instant::now() + all;
        while Instant::now() < deadline {
            let left = deadline - Instant::now();
            // Kafka's protocol lets a late copy of a commit undo the next one.
            let moment = impatience::now_and_then(self.chance).filter(|_| api != Api::OffsetCommit);
            match timeout(moment.unwrap_or(attempt).min(left), self.try_call(api, request)).await {
                Ok(Ok(response)) => {
                    if elsewhere.iter().all(|code| code.code() != error_code(&response)) {
                        return Some(response);
                    }
                    self.coordinator = None;
                }
                Ok(Err(error)) => self.shared.trace.note(format_args!("{}: {error}", self.name)),
                Err(_) => {}
            }
            sleep_until(deadline.min(Instant::now() + RETRY_DELAY)).await;
        }
        None
    }

    async fn try_call<T: Message>(&mut self, api: Api, request: &impl Message) -> io::Result<T> {
        // After an error or a timeout, the connection is not reused, because the response might still arrive
        // on it.
        let mut coordinator = match self.coordinator.take() {
            Some(coordinator) => coordinator,
            None => self.find_coordinator().await?,
        };
        // Later versions of OffsetCommit identify topics by their ids.
        let version = if api == Api::OffsetCommit { OFFSET_COMMIT_VERSION } else { *api.versions().end() };
        let response = coordinator.call(api, version, request).await?;
        self.coordinator = Some(coordinator);
        Ok(response)
    }

    /// Asks a random node for the group's coordinator, and connects to it.
    async fn find_coordinator(&self) -> io::Result<KafkaConnection> {
        let node = name_of(self.chance.within(1..self.shared.load.nodes + 1));
        let mut node = KafkaConnection::open(self.network, &format!("{node}:{KAFKA_PORT}")).await?;
        let coordinator_keys = vec![GROUP.name().to_owned()];
        let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
        let version = *Api::FindCoordinator.versions().end();
        let found: FindCoordinatorResponse = node.call(Api::FindCoordinator, version, &request).await?;
        match found.coordinators.first().filter(|found| found.error_code == 0) {
            Some(found) => KafkaConnection::open(self.network, &format!("{}:{}", found.host, found.port)).await,
            None => Err(io::Error::other("no coordinator yet")),
        }
    }
}

/// Distributes the partitions among the members round-robin. Each assignment lists partitions by their index
/// in the result of `Load::partitions`.
fn assign(partitions: usize, members: &[JoinGroupResponseMember]) -> Vec<SyncGroupRequestAssignment> {
    let assignment = |(number, member): (usize, &JoinGroupResponseMember)| {
        let own = (number..partitions).step_by(members.len());
        SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: own.filter_map(|index| u8::try_from(index).ok()).collect::<Vec<u8>>().into(),
        }
    };
    members.iter().enumerate().map(assignment).collect()
}
