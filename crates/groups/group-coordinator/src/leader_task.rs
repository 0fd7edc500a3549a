//! The task that coordinates a shard's consumer groups while this node is its leader. Takes over the groups,
//! decides queued requests, logs the decisions and sends the responses.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_consumer_groups::{Coordinator, GroupRecord, GroupsState, Now, TopicsChange, Uptime, codec};
use highwater_transactions::{Markers, Output};
use highwater_types::{Term, TimestampMs, mutant};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::error::CoordinatorError;
use crate::heartbeat_wakeups::Wakeups;
use crate::in_flight::{self, EntryOutcome, InFlightEntries};
use crate::replica::Replica;
use crate::request_queue::{DecisionContext, Job, PendingDecision, QUEUE_MAX};
use crate::shard::ShardParts;
use crate::topics::{self, Catalog, CatalogWithGroupTopics};
use crate::transactions::time;
use crate::used_topics::UsedTopics;

/// Approximate maximum size of an entry. Once an entry reaches this size, further decisions go into the next
/// entry.
const ENTRY_BYTES_MAX: usize = 1 << 20;
/// Maximum time that a request waits for a leader with a quorum. Longer than a typical election or brief loss
/// of quorum.
const LEADER_WAIT: Duration = Duration::from_secs(1);
/// Delay before retrying a failed takeover or metadata refresh.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Task that coordinates one shard.
pub(crate) struct LeaderTask<R> {
    parts: ShardParts<R>,
    jobs: mpsc::Receiver<Job>,
    wakes: Arc<Wakeups>,
    /// Origin of the coordinator's monotonic clock.
    origin: Instant,
}

/// State of a leader during one term.
struct Leadership<P> {
    term: Term,
    /// Coordinator of the shard's groups. Its state already includes the entries in flight.
    coordinator: Coordinator,
    transactions: highwater_transactions::Coordinator,
    in_flight: InFlightEntries<P>,
    /// Decisions without records, waiting for this leader to regain its quorum.
    unconfirmed: Vec<PendingDecision>,
    /// Deadline for the decisions in `unconfirmed`.
    confirm_until: Instant,
    /// Whether this node must stop processing requests in this term. True if it has lost leadership or if the
    /// outcome of an entry is unknown.
    is_over: bool,
    catalog: Catalog,
    /// Whether the catalog is known to be at least as recent as the groups' state. In that case, a topic that a
    /// group uses but that is missing from the catalog has been deleted.
    is_catalog_current: bool,
    /// `None` if the next change of any topic must visit all groups.
    used_topics: Option<UsedTopics>,
}

impl<P: Future<Output = Result<(), CoordinatorError>> + Unpin> Leadership<P> {
    /// Returns whether another request can be processed now.
    fn decides(&self) -> bool {
        !self.is_over && self.in_flight.has_room() && self.unconfirmed.len() < QUEUE_MAX
    }

    /// Returns when the next timeout of a group or a transaction is due, as time since [`LeaderTask::origin`].
    fn next_deadline(&self) -> Duration {
        let transactions = self.transactions.next_deadline();
        self.coordinator.next_deadline().map_or(transactions, |Uptime(groups)| transactions.min(groups))
    }
}

/// Next event for the leader to handle.
enum Event {
    EntryOutcome(EntryOutcome),
    /// The leader regained its quorum, or the decisions that were waiting for the quorum reached their
    /// deadline.
    Settled,
    Asked(Job),
    Due,
    TopicsChanged,
    /// Result of refreshing the topic catalog. See [`Leadership::is_catalog_current`].
    Refreshed(Result<(), CoordinatorError>),
    StatusChanged,
}

impl<R: Replica> LeaderTask<R> {
    pub(crate) fn new(parts: ShardParts<R>, jobs: mpsc::Receiver<Job>, wakes: Arc<Wakeups>) -> Self {
        Self { parts, jobs, wakes, origin: Instant::now() }
    }

    /// Coordinates the shard whenever this node is its leader. Returns when the Raft group stops or the
    /// request queue is closed.
    pub(crate) async fn run(mut self) {
        while let Some(term) = self.wait_for_leadership().await {
            match self.take_over(term).await {
                Ok(leadership) => {
                    tracing::info!(
                        term = term.0,
                        groups = leadership.coordinator.state().groups().len(),
                        "this node now coordinates the shard's consumer groups"
                    );
                    self.lead(leadership).await;
                    // Wake all waiting members. The responses to their next requests name the new leader.
                    self.wakes.wake_all();
                }
                Err(error) => {
                    tracing::debug!(%error, "the consumer groups could not be taken over");
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Waits until this node is the leader and has a quorum, and returns the term. Returns `None` when the Raft
    /// group stops or the request queue is closed.
    ///
    /// Until then, requests are rejected: immediately if another node is the leader, otherwise after
    /// `LEADER_WAIT`.
    async fn wait_for_leadership(&mut self) -> Option<Term> {
        let mut changes = self.parts.replica.watch();
        let mut leaderless_since = None;
        loop {
            changes.borrow_and_update();
            let status = self.parts.replica.status();
            if status.is_serving {
                return Some(status.term);
            }
            let leader = status.leader.filter(|_| !status.is_leader);
            leaderless_since = leaderless_since.filter(|_| leader.is_none());
            let patient_until = *leaderless_since.get_or_insert_with(Instant::now) + LEADER_WAIT;
            let is_patient = leader.is_none() && Instant::now() < patient_until;
            tokio::select! {
                // Check for leader changes before handling requests. A client may already know that this node
                // is the new leader.
                biased;
                changed = changes.changed() => changed.ok()?,
                () = self.parts.replica.until_settled(), if status.is_leader => {}
                () = sleep_until(patient_until), if is_patient => {}
                job = self.jobs.recv(), if !is_patient => {
                    job?(Err(CoordinatorError::NotLeader { leader }));
                }
            }
        }
    }

    /// Takes over the groups in their committed state. First commits an entry in this term, which proves that
    /// this node has applied all earlier entries.
    async fn take_over(&self, term: Term) -> Result<Leadership<R::Proposed>, CoordinatorError> {
        let mut first = InFlightEntries::new();
        first.send(self.propose(term, Bytes::new()).await?, Vec::new(), self.parts.replica.commit_time_max());
        first.next_outcome().await.outcome?;
        let (state, config) = (self.parts.applied.now(), self.parts.config.clone());
        let coordinator = Coordinator::take_over(state, config, self.now().uptime);
        let catalog = self.catalog(coordinator.state(), false);
        Ok(Leadership {
            term,
            coordinator,
            transactions: highwater_transactions::Coordinator::take_over(
                self.parts.applied.transactions(),
                time(self.now()),
            ),
            in_flight: first,
            unconfirmed: Vec::new(),
            confirm_until: Instant::now(),
            is_over: false,
            catalog,
            is_catalog_current: false,
            used_topics: None,
        })
    }

    /// Processes requests and writes the decisions to the replicated log, until this node loses leadership or
    /// the outcome of an entry is unknown. After an unknown outcome, this node must take over the groups again
    /// before it makes further decisions.
    async fn lead(&mut self, mut leadership: Leadership<R::Proposed>) {
        let topics = Arc::clone(&self.parts.topics);
        let (mut statuses, mut changes) = (self.parts.replica.watch(), topics.changes());
        let refresh = async |after: Duration| {
            sleep(after).await;
            topics.refresh().await
        };
        let mut refreshing = Box::pin(refresh(Duration::ZERO));
        self.resume(&mut leadership).await;
        while !leadership.is_over || !leadership.in_flight.is_empty() {
            let due = self.origin + leadership.next_deadline();
            let decides = leadership.decides();
            let event = tokio::select! {
                // Apply topic changes before handling requests. The sender of a request may already know of the
                // changes.
                biased;
                next_outcome = leadership.in_flight.next_outcome() => Event::EntryOutcome(next_outcome),
                _ = timeout_at(leadership.confirm_until, self.parts.replica.until_settled()),
                    if !leadership.unconfirmed.is_empty() => Event::Settled,
                changed = statuses.changed(), if !leadership.is_over => match changed {
                    Ok(()) => Event::StatusChanged,
                    Err(_) => return,
                },
                () = sleep_until(due), if decides => Event::Due,
                Ok(()) = changes.changed(), if decides => Event::TopicsChanged,
                refreshed = &mut refreshing, if decides && !leadership.is_catalog_current => {
                    Event::Refreshed(refreshed)
                }
                job = self.jobs.recv(), if decides => match job {
                    Some(job) => Event::Asked(job),
                    None => return,
                },
            };
            let decisions = match event {
                Event::EntryOutcome(entry) => {
                    self.finish_entry(&mut leadership, entry);
                    continue;
                }
                Event::Settled => {
                    let waited = std::mem::take(&mut leadership.unconfirmed);
                    self.deliver_all(waited, &self.check_leadership(leadership.term));
                    continue;
                }
                Event::Asked(job) => self.decide(&mut leadership, job),
                Event::Due => vec![self.tick(&mut leadership)],
                Event::TopicsChanged => vec![self.apply_topic_changes(&mut leadership)],
                Event::Refreshed(Ok(())) => {
                    leadership.is_catalog_current = true;
                    vec![self.apply_topic_changes(&mut leadership)]
                }
                Event::Refreshed(Err(error)) => {
                    tracing::debug!(%error, "it is not known yet whether this node's metadata is up to date");
                    refreshing = Box::pin(refresh(RETRY_INTERVAL));
                    continue;
                }
                Event::StatusChanged => {
                    let status = self.parts.replica.status();
                    leadership.is_over = !status.is_leader || status.term != leadership.term;
                    continue;
                }
            };
            self.log(&mut leadership, decisions).await;
        }
        self.deliver_all(leadership.unconfirmed, &self.check_leadership(leadership.term));
    }

    /// Does what was left undone while the shard had no coordinator. Must precede the first request.
    async fn resume(&self, leadership: &mut Leadership<R::Proposed>) {
        // These decisions are durable already, so they need not wait for a quorum.
        let decided = leadership.transactions.take_output(time(self.now())).markers;
        decided.into_iter().for_each(|markers| (self.parts.markers)(leadership.term, markers));
        let topic_changes = self.apply_topic_changes(leadership);
        self.log(leadership, vec![topic_changes]).await;
    }

    /// Responds to the requests that have waited for an entry. An entry that failed ends the leadership.
    fn finish_entry(&self, leadership: &mut Leadership<R::Proposed>, entry: EntryOutcome) {
        let EntryOutcome { outcome, decisions, reads } = entry;
        leadership.is_over |= outcome.is_err();
        self.deliver_all(decisions, &outcome);
        match outcome {
            Ok(()) => self.confirm(leadership, reads),
            lost => self.deliver_all(reads, &lost),
        }
    }

    /// Acts on the timeouts that are due.
    fn tick(&self, leadership: &mut Leadership<R::Proposed>) -> PendingDecision {
        leadership.transactions.tick(time(self.now()));
        PendingDecision::internal(leadership.coordinator.tick(self.now(), &*leadership.catalog))
    }

    /// Decides the outcome of `first` and of the requests queued behind it, until the decisions fill an
    /// entry.
    fn decide(&mut self, leadership: &mut Leadership<R::Proposed>, first: Job) -> Vec<PendingDecision> {
        let now = self.now();
        let mut decisions: Vec<PendingDecision> = Vec::new();
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(job) = next {
            let context = DecisionContext {
                coordinator: &mut leadership.coordinator,
                transactions: &mut leadership.transactions,
                now,
                topics: &*leadership.catalog,
            };
            if let Some(decision) = job(Ok(context)) {
                bytes += decision.records.iter().map(GroupRecord::approximate_bytes).sum::<usize>();
                decisions.push(decision);
            }
            let has_room = bytes + leadership.transactions.unlogged_bytes() < ENTRY_BYTES_MAX;
            next = if has_room { self.jobs.try_recv().ok() } else { None };
        }
        decisions
    }

    /// Returns the topic catalog for the next decisions. If the catalog might be stale, adds the topics
    /// recorded in the groups' state.
    fn catalog(&self, state: &GroupsState, is_catalog_current: bool) -> Catalog {
        let catalog = self.parts.topics.catalog();
        match is_catalog_current {
            true => catalog,
            false => Arc::new(CatalogWithGroupTopics::new(state, catalog)),
        }
    }

    /// Updates the groups after topic changes.
    fn apply_topic_changes(&self, leadership: &mut Leadership<R::Proposed>) -> PendingDecision {
        let Leadership { coordinator, catalog, is_catalog_current, used_topics, .. } = leadership;
        let before = std::mem::replace(catalog, self.catalog(coordinator.state(), *is_catalog_current));
        let catalog = &**catalog;
        if used_topics.as_ref().is_some_and(|used| !used.are_affected(&*before, catalog)) {
            let deleted = topics::deleted_shared(coordinator.state(), catalog);
            return PendingDecision::internal(coordinator.shared_topics_deleted(self.now(), catalog, deleted));
        }
        let found = topics::change(coordinator.state(), catalog);
        let deleted = if *is_catalog_current { found.deleted } else { Vec::new() };
        let decision =
            coordinator.topics_changed(self.now(), catalog, &TopicsChange { names: found.names, deleted });
        *used_topics = is_catalog_current.then(|| UsedTopics::of(coordinator.state()));
        PendingDecision::internal(decision)
    }

    /// Proposes the records of these decisions. The responses are sent once the records are committed. If there
    /// are no records, the responses are sent once all earlier entries are committed.
    ///
    /// Members are woken immediately. This is safe, because the responses to their next requests wait for these
    /// records anyway.
    async fn log(&self, leadership: &mut Leadership<R::Proposed>, mut decisions: Vec<PendingDecision>) {
        let (mut records, mut wakes) = (Vec::new(), Vec::new());
        for decision in &mut decisions {
            records.append(&mut decision.records);
            wakes.append(&mut decision.wakes);
        }
        leadership.used_topics = leadership.used_topics.take().and_then(|used| used.with(&records));
        let Output { records: transactions, markers } = leadership.transactions.take_output(time(self.now()));
        if !markers.is_empty() {
            decisions.push(self.send_when_durable(leadership.term, markers));
        }
        if mutant!(AnsweredBeforeReplicated) {
            self.deliver_all(std::mem::take(&mut decisions), &Ok(()));
        }
        if !records.is_empty() || !transactions.is_empty() {
            let mut entry = Vec::from(codec::encode_records(&records));
            entry.extend(transactions);
            match self.propose(leadership.term, entry.into()).await {
                Ok(entry) => leadership.in_flight.send(entry, decisions, self.parts.replica.commit_time_max()),
                Err(error) => {
                    leadership.is_over = true;
                    self.deliver_all(decisions, &Err(error));
                }
            }
        } else if let Some(decisions) = leadership.in_flight.follow(decisions) {
            self.confirm(leadership, decisions);
        }
        wakes.iter().for_each(|wake| self.wakes.wake(wake));
    }

    /// If the entry fails, the next takeover finds out whether the markers are due.
    fn send_when_durable(&self, term: Term, markers: Vec<Markers>) -> PendingDecision {
        let sink = Arc::clone(&self.parts.markers);
        let deliver = move |outcome: Result<(), _>| {
            markers.into_iter().filter(|_| outcome.is_ok()).for_each(|markers| sink(term, markers))
        };
        PendingDecision { records: Vec::new(), wakes: Vec::new(), deliver: Box::new(deliver) }
    }

    /// Sends the responses for decisions without records, once this leader has a quorum and no other node can
    /// have taken over. A leader often lacks a quorum for a moment, especially at the start of its term. This
    /// delays only these responses, not other requests.
    fn confirm(&self, leadership: &mut Leadership<R::Proposed>, decisions: Vec<PendingDecision>) {
        let serves = self.check_leadership(leadership.term);
        if serves.is_ok() {
            return self.deliver_all(decisions, &serves);
        }
        if leadership.unconfirmed.is_empty() {
            leadership.confirm_until = Instant::now() + LEADER_WAIT;
        }
        leadership.unconfirmed.extend(decisions);
    }

    /// Proposes an entry. Entries enter the log in the order in which they are proposed.
    async fn propose(&self, term: Term, entry: Bytes) -> Result<R::Proposed, CoordinatorError> {
        let proposed = timeout(in_flight::DEADLINE, self.parts.replica.propose(term, entry)).await;
        proposed.map_err(|_| in_flight::timed_out())
    }

    /// Sends the responses for these decisions. If `outcome` is an error, every client receives the error
    /// instead of its response.
    fn deliver_all(&self, decisions: Vec<PendingDecision>, outcome: &Result<(), CoordinatorError>) {
        for decision in decisions {
            (decision.deliver)(outcome.clone());
        }
    }

    /// Checks that this node is still the leader in this term and has a quorum. If so, no other node can have
    /// made decisions since the start of the term.
    fn check_leadership(&self, term: Term) -> Result<(), CoordinatorError> {
        let status = self.parts.replica.status();
        match status.is_serving && status.term == term {
            true => Ok(()),
            false => Err(CoordinatorError::NotLeader { leader: status.leader.filter(|_| !status.is_leader) }),
        }
    }

    fn now(&self) -> Now {
        Now {
            uptime: Uptime(self.origin.elapsed()),
            wall: self.parts.clock.now(),
            latest: self.parts.clock.latest(),
            trusted: self.parts.clock.trusted().unwrap_or(TimestampMs(0)),
        }
    }
}
