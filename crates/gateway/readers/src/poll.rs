//! `Poll` and `Commit`: a member of a consumer group whose state is a token. No node remembers it or keeps it alive.
//!
//! Invariant: a call tells the coordinator only the epoch, the revision and the partitions that are in its token. What
//! it learns goes into the next token. A late or repeated call therefore never releases a partition whose records the
//! client is processing.
//!
//! Invariant: a `Poll` responds only after its token's offsets are committed. A partition that the next token lacks
//! therefore needs no further commit, and the next call can commit, report the release and read at the same time.
//!
//! Invariant: a `Poll` that `continues` neither joins nor releases nor rewinds, because the client may still be working
//! on the token's page. It leaves all of that to a later call without `continues`. The same goes for a token that has
//! only a part of the member's partitions.

mod commit;
mod member;
mod owned_partitions;
mod pace;
mod parts;
mod token;

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join};
use highwater_broker::{BrokerError, StartAt};
use highwater_consumer_groups::MemberId;
use highwater_proto::{EncodedFields, v1};
use highwater_types::{ErrorCode, mutant};
use prost::Message as _;
use tokio::time::Instant;

use self::member::{Interruption, LEASE_SLACK_MS, Member, is_fenced};
use self::owned_partitions::{OwnedPartitions, is_lasting};
use self::parts::{PARTS_MAX, Part};
use self::token::Token;
use crate::ReadSession;
use crate::read::{Page, PageLimit, PageOptions, wait_time};
use crate::subscribe::position;
use highwater_gateway::calls::authorize::Authorize as _;
use highwater_gateway::calls::groups::convert::{group, instance, subscription};

const WAIT_MS_DEFAULT: u32 = 5000;
/// The tag and the value of `lost_records` or `is_continued`.
const COUNT_BYTES: usize = 11;
/// The lease begins with the response, so the last heartbeat must be within its slack.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_millis(LEASE_SLACK_MS as u64 / 2);

/// A response, and records that belong in front of its own.
type Polled = (v1::PollResponse, EncodedFields);

/// One execution of a `Poll`.
struct Poll<'a> {
    session: &'a ReadSession,
    /// Its topics are sorted.
    request: &'a v1::PollRequest,
    start: StartAt,
    waits_until: Instant,
    limit: PageLimit,
}

impl ReadSession {
    /// Consumes as a member of a group. `host` is the caller's address. The caller must send both parts of the result
    /// as one message, and count it toward the outbound budget. If the future is dropped, the request can be repeated.
    pub fn poll_group(
        &self,
        host: Option<SocketAddr>,
        mut request: v1::PollRequest,
    ) -> BoxFuture<'_, Result<Polled, BrokerError>> {
        Box::pin(async move {
            request.authorize(self)?;
            group(&request.group)?;
            instance(&request.instance_id)?;
            let topics = subscription(std::mem::take(&mut request.topics))?;
            request.topics = topics.names().map(|name| name.as_str().to_owned()).collect();
            let poll = Poll {
                session: self,
                request: &request,
                start: position(request.start)?,
                waits_until: Instant::now() + wait_time(request.wait_ms.unwrap_or(WAIT_MS_DEFAULT))?,
                limit: PageLimit::of(request.max_message_bytes),
            };
            poll.execute(host).await
        })
    }
}

impl Poll<'_> {
    async fn execute(&self, host: Option<SocketAddr>) -> Result<Polled, BrokerError> {
        if self.request.continues && (self.request.token.is_empty() || !self.request.manual_commit) {
            let message = "'continues' needs 'manual_commit', and the token of an earlier Poll";
            return Err(BrokerError::invalid_request(message));
        }
        if self.request.wants_parts && !self.request.manual_commit {
            return Err(BrokerError::invalid_request("'wants_parts' needs 'manual_commit'"));
        }
        if self.request.token.is_empty() {
            self.check_topics().await?;
            return self.respond(self.new_member()?, Page::default());
        }
        let mut token = Token::parse(&self.request.token, &self.request.group)?;
        token.check_settings(self.request)?;
        if token.part.is_some() && !self.request.continues {
            let message = "the token is that of a part: poll with 'continues', or with the member's own token";
            return Err(BrokerError::invalid_request(message));
        }
        token.pace.note_return(self.session.broker.clock().now(), token.lease_ms);
        if token.subscribe(&self.request.topics) {
            self.check_topics().await?;
        }
        let member = Member::new(self.session, &token)?;
        if self.request.continues {
            let not_continued = || v1::PollResponse { token: self.request.token.clone(), ..Default::default() };
            let continued = match self.read_on(&member).await {
                Err(error) if is_fenced(&error) => None,
                continued => continued?,
            };
            return Ok(continued.unwrap_or_else(|| (not_continued(), EncodedFields::default())));
        }
        let outcome = match token.epoch {
            Some(_) => self.consume(&member).await,
            None => member
                .join(host, self.request)
                .await
                .and_then(|joined| self.respond(token.successor().reassigned(joined), Page::default())),
        };
        match outcome {
            Err(error) if is_fenced(&error) => self.replace(&member).await,
            outcome => outcome,
        }
    }

    async fn check_topics(&self) -> Result<(), BrokerError> {
        for topic in &self.request.topics {
            self.session.topic_to_read(topic, None, 0).await?;
        }
        Ok(())
    }

    /// Returns an error for each subscribed topic that no longer exists.
    async fn deleted_topics(&self) -> Vec<BrokerError> {
        let (cluster, topics) = (self.session.broker.cluster(), &self.request.topics);
        let missing = || topics.iter().filter_map(|topic| cluster.partitions_of(topic).err());
        // The call would fail, so this node must be sure that its metadata is not just behind.
        if missing().count() == topics.len() {
            let _ = self.check_topics().await;
        }
        missing().collect()
    }

    /// Joins nothing, because nobody could use or remove the member if this response were lost.
    fn new_member(&self) -> Result<Token, BrokerError> {
        Token::new(&MemberId::draw(&**self.session.broker.random()), self.request)
    }

    /// Returns a new member for one that has lost its partitions.
    async fn replace(&self, fenced: &Member<'_>) -> Result<Polled, BrokerError> {
        fenced.check_not_replaced(&self.request.instance_id).await?;
        let mut next = self.new_member()?;
        (next.pace, next.predecessor) = (fenced.token.pace, fenced.token.member_id.clone());
        next.pace.note_expiry(self.session.broker.clock().now(), next.lease_ms);
        let (response, encoded) = self.respond(next, Page::default())?;
        Ok((v1::PollResponse { lease_expired: true, ..response }, encoded))
    }

    async fn consume(&self, member: &Member<'_>) -> Result<Polled, BrokerError> {
        let (began, token) = (Instant::now(), member.token);
        let mut deleted = self.deleted_topics().await;
        let has_topic = deleted.len() < self.request.topics.len();
        let mut owned = OwnedPartitions::new(member, token.successor(), &self.request.topics, self.start);
        let size = token.pace.page_size(self.request.max_records, token.is_manual, token.record_bytes);
        let options = PageOptions { records_max: size.records, ..self.page_options(&owned.next)? };
        let processed = if token.is_manual { Vec::new() } else { token.uncommitted() };
        let waits_until = if has_topic { self.waits_until } else { began };
        let reading = self.read_while_assigned(member, &mut owned, &options, size.bytes, waits_until, true);
        let ((), (mut page, change)) = try_join(member.commit(processed, None), reading).await?;
        // After the commit, which would undo a rewind.
        let lost_records = owned.move_into_logs(&mut page).await?;
        let change = renew_if_late(member, began.elapsed()).await?.or(change);
        if let Some(membership) = change {
            return self.respond(token.successor().reassigned(membership), Page::default());
        }
        if mutant!(PollCommitsAhead) {
            member.commit(owned.next.uncommitted(), None).await?;
        }
        // A client that ignores `errors` would otherwise wait forever.
        let lasting =
            if has_topic { page.errors.iter().find(|error| is_lasting(error)) } else { deleted.first() };
        if let Some(error) = lasting.filter(|_| !page.has_advanced) {
            return Err(error.clone());
        }
        page.errors.append(&mut deleted);
        let (response, encoded) = self.respond_in_parts(owned.next, page, self.divides())?;
        Ok((v1::PollResponse { lost_records, ..response }, encoded))
    }

    /// Returns the page after that of the token, or `None` if the member first has to hear of something else.
    async fn read_on(&self, member: &Member<'_>) -> Result<Option<Polled>, BrokerError> {
        let began = Instant::now();
        let token = member.token;
        if token.epoch.is_none() || !token.is_reported || !self.deleted_topics().await.is_empty() {
            return Ok(None);
        }
        let mut owned = OwnedPartitions::new(member, token.continued(), &self.request.topics, self.start);
        let recent =
            token.part.and_then(|part| part.heartbeat_age(self.session)).filter(|age| *age < HEARTBEAT_AGE_MAX);
        if recent.is_none() && !parts::check_in(self.session, &mut owned.next, &self.request.rack).await {
            return Ok(None);
        }
        owned.reads_followers = parts::is_near(self.session, token, &self.request.rack);
        let size = token.pace.page_size(self.request.max_records, token.is_manual, token.record_bytes);
        let options = PageOptions { records_max: size.records, ..self.page_options(&owned.next)? };
        let reading = self.read_while_assigned(
            member,
            &mut owned,
            &options,
            size.bytes,
            self.waits_until,
            recent.is_none(),
        );
        let (page, change) = reading.await?;
        let needs_care = |error: &BrokerError| is_lasting(error) || error.code == ErrorCode::OffsetOutOfRange;
        if change.is_some()
            || page.errors.iter().any(needs_care)
            || renew_if_late(member, began.elapsed() + recent.unwrap_or_default()).await?.is_some()
        {
            return Ok(None);
        }
        let (response, encoded) = self.respond(owned.next, page)?;
        Ok(Some((v1::PollResponse { is_continued: true, ..response }, encoded)))
    }

    /// Returns a page, or an empty one and the member's new state. With `reports`, it begins with a heartbeat.
    async fn read_while_assigned(
        &self,
        member: &Member<'_>,
        owned: &mut OwnedPartitions<'_>,
        options: &PageOptions,
        bytes_wanted: Option<usize>,
        waits_until: Instant,
        reports: bool,
    ) -> Result<(Page, Option<v1::GroupMembership>), BrokerError> {
        let reading = async {
            tokio::select! {
                biased;
                page = owned.read(options, bytes_wanted, waits_until) => page.map_err(Interruption::Failed),
                interruption = member.watch() => Err(interruption),
            }
        };
        let report = async { if reports { member.report(&self.request.topics).await } else { Ok(()) } };
        let outcome = try_join(report, reading).await;
        Interruption::split(outcome.map(|((), page)| page))
    }

    fn divides(&self) -> bool {
        self.request.wants_parts
            && !self.request.continues
            && self.session.broker.cluster().all_nodes_pipeline_calls()
    }

    fn page_options(&self, token: &Token) -> Result<PageOptions, BrokerError> {
        let bytes = token.response_bytes_max();
        let of_parts = if self.divides() { PARTS_MAX * (bytes + 2 * Part::BYTES_MAX) } else { 0 };
        self.limit.page_options(self.request.max_records, bytes + of_parts)
    }

    fn respond(&self, next: Token, page: Page) -> Result<Polled, BrokerError> {
        self.respond_in_parts(next, page, false)
    }

    fn respond_in_parts(&self, mut next: Token, page: Page, has_parts: bool) -> Result<Polled, BrokerError> {
        // A new assignment can make the token too large for the client.
        self.page_options(&next)?;
        next.pace.note_response(self.session.broker.clock().now(), page.count);
        let mut response = v1::PollResponse {
            records: page.records,
            token: next.to_text()?,
            owned_partitions: next.owned.len().try_into().unwrap_or(u32::MAX),
            held_back: page.held_back,
            parts: if has_parts { parts::divide(self.session, &next, &self.request.rack)? } else { Vec::new() },
            ..Default::default()
        };
        let bytes = || response.encoded_len() + page.encoded.size_bytes() + COUNT_BYTES;
        response.errors = self.limit.errors_that_fit(page.errors, bytes);
        Ok((response, page.encoded))
    }
}

/// Takes the age of the last heartbeat. Returns a change of the membership.
async fn renew_if_late(member: &Member<'_>, age: Duration) -> Result<Option<v1::GroupMembership>, BrokerError> {
    if age <= HEARTBEAT_AGE_MAX {
        return Ok(None);
    }
    Ok(Interruption::split(member.renew().await)?.1)
}

/// Returns whether a text is the token of a member of this group. For fuzzers.
pub fn is_token(text: &str, group: &str) -> bool {
    Token::parse(text, group).map(|token| token.uncommitted()).is_ok()
}
