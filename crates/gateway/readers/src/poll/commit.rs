//! `Commit`: commits all or a part of the records that came with a token.
//!
//! Invariant: no offset is committed beyond the token's page, so a wrong offset cannot skip a record that the member has
//! never got.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use highwater_broker::BrokerError;
use highwater_gateway::calls::authorize::Authorize as _;
use highwater_proto::v1;
use highwater_types::Gather as _;

use super::member::{Interruption, Member, is_fenced};
use super::token::Token;
use crate::ReadSession;

impl ReadSession {
    /// Commits the records that came with a token. If the future is dropped, the same request can be repeated.
    pub fn commit_polled(
        &self,
        request: v1::CommitRequest,
    ) -> BoxFuture<'_, Result<v1::CommitResponse, BrokerError>> {
        Box::pin(async move {
            request.authorize(self)?;
            let token = Token::parse(&request.token, &request.group)?;
            check(&request, &token)?;
            let is_partial = request.abandon || request.renew || !request.offsets.is_empty();
            let is_leaving_plainly = request.leave && request.transaction.is_none();
            let member = Member::new(self, &token)?;
            let mut offsets =
                if is_partial { part_of_page(&token, &request.offsets)? } else { token.uncommitted() };
            // Its transaction has either committed these offsets, or was aborted, and the records must come again.
            if is_leaving_plainly && !is_partial && !offsets.is_empty() && member.may_use_transactions().await?
            {
                offsets.clear();
            }
            if let Err(error) = member.commit(offsets.clone(), request.transaction).await {
                // In a transaction, another member's commit of the same records must not pass for this one's.
                let may_have_left = is_fenced(&error) && is_leaving_plainly;
                if !may_have_left || !member.is_committed(offsets).await? {
                    return Err(error);
                }
            }
            if request.leave {
                member.leave().await?;
            }
            let should_poll = request.renew
                && (token.epoch.is_none() || Interruption::split(member.renew().await)?.1.is_some());
            Ok(v1::CommitResponse { is_partial, should_poll })
        })
    }
}

fn check(request: &v1::CommitRequest, token: &Token) -> Result<(), BrokerError> {
    let problem = if request.transaction.is_some() && !token.is_manual {
        "a transaction needs a member that polls with 'manual_commit': this one's next Poll would commit the records \
         after an abort too"
    } else if request.leave && request.renew {
        "give either 'leave' or 'renew', not both"
    } else if request.abandon && request.offsets.is_empty() && !request.leave && !request.renew {
        "'abandon' needs 'leave', 'renew' or 'offsets'"
    } else {
        return Ok(());
    };
    Err(BrokerError::invalid_request(problem))
}

/// Returns the offsets that commit the processed records of a page.
fn part_of_page(
    token: &Token,
    processed: &[v1::ProcessedOffset],
) -> Result<Vec<v1::OffsetCommit>, BrokerError> {
    let mut partitions: BTreeMap<(&str, u32), _> = token
        .owned
        .iter()
        .map(|owned| ((&*token.topic_of(owned).name, owned.partition), (owned, owned.page_start)))
        .gather();
    for v1::ProcessedOffset { topic, partition, offset } in processed {
        let refusal = |problem: String| {
            BrokerError::invalid_request(format!(
                "offset {offset} in partition {partition} of '{topic:.249}' cannot be committed: {problem}"
            ))
        };
        let found = partitions.get_mut(&(topic, *partition));
        let Some((end, highest)) = found.and_then(|(owned, highest)| Some((owned.page_end?, highest))) else {
            return Err(refusal("the response with this token had no record of that partition".to_owned()));
        };
        if !(0..=end).contains(offset) {
            return Err(refusal(format!(
                "the response with this token ends at {end}; give the offset of the last processed record, plus 1"
            )));
        }
        *highest = (*highest).max(*offset);
    }
    let moved = partitions.into_values().filter(|(owned, offset)| *offset > owned.page_start);
    Ok(moved.map(|(owned, offset)| token.commit_of(owned, offset)).collect())
}
