//! Scenario steps for share groups.

use std::ops::Range;
use std::time::Duration;

use highwater_consumer_groups::share::{
    Death, DeliveredRecords, EpochStart, Gaps, LedgerChange, Outcome, PartitionLog, RecordCopy, ShareCopies,
    ShareDelivery, ShareJoin, ShareRank, ShareSettle, ShareTake, ShareWithdraw,
};
use highwater_consumer_groups::{Decision, MemberId};
use highwater_types::{LeaderEpoch, Offset, PartitionId};

use super::render;
use super::script::{Script, Words, duration};

/// Formats ranges of offsets as `0-5`, with an exclusive end.
fn range(range: &Range<Offset>) -> String {
    format!("{}-{}", range.start, range.end)
}

/// Formats the copy of record 3 at offset 70 as `3>70`.
fn copy(copy: &RecordCopy) -> String {
    format!("{}>{}", copy.original, copy.copy)
}

/// Formats a change to a ledger.
pub(super) fn ledger_change(change: &LedgerChange) -> String {
    match change {
        LedgerChange::Started(at) => format!("started at {at}"),
        LedgerChange::Reached(offset) => format!("reached {offset}"),
        LedgerChange::Finished(ranges) => {
            format!("finished {}", ranges.iter().map(range).collect::<Vec<_>>().join(","))
        }
        LedgerChange::Returned(records) => {
            let record = |(offset, returned): &(Offset, highwater_consumer_groups::share::Returned)| {
                format!("{offset} ({}x, ready at {})", returned.times, returned.ready_at)
            };
            format!("returned {}", records.iter().map(record).collect::<Vec<_>>().join(", "))
        }
        LedgerChange::Epoch(EpochStart { epoch, first }) => format!("epoch {epoch} from {first}"),
        LedgerChange::Leased(leases) => format!("leased {leases:?}"),
        LedgerChange::Assigned { records, .. } => format!("assigned {records:?}"),
        LedgerChange::Unleased(offsets) => format!("unleased {offsets:?}"),
        LedgerChange::Stranded(offsets, death) => {
            format!(
                "stranded {} ({})",
                offsets.iter().map(Offset::to_string).collect::<Vec<_>>().join(","),
                death.name()
            )
        }
        LedgerChange::Consumed => "consumed".to_owned(),
        LedgerChange::Copied(copies) => {
            format!("copied {}", copies.iter().map(copy).collect::<Vec<_>>().join(","))
        }
    }
}

impl Script {
    pub(super) fn share(&mut self, words: &Words<'_>) -> Vec<String> {
        let now = self.cluster.now();
        match words.plain[0] {
            "join" => self.share_join(words),
            "take" => self.share_take(words),
            "finish" => self.share_settle(words, Outcome::Finished),
            "unseen" => self.share_settle(words, Outcome::Unseen),
            "strand" => self.share_settle(words, Outcome::Stranded(Death::Rejected)),
            "untried" | "stranded" => self.share_stranded(words),
            "return" => {
                let delay = words.flags.get("delay").map_or(Duration::ZERO, |text| duration(text));
                self.share_settle(words, Outcome::Returned { delay })
            }
            "leave" => {
                let (group, consumer) = (words.group(), words.member());
                let received = words.number("seen").map(u64::from);
                let left = self.cluster.coordinator.leave_share(now, &self.topics, &group, &consumer, received);
                self.outcome(&left)
            }
            "grow" => {
                let logs = self.logs(words, &words.plain[2..]);
                let grown = self.cluster.coordinator.logs_grew(now, &self.topics, &words.group(), &logs);
                self.outcome(&grown)
            }
            "ended" => {
                let log = self.logs(words, &words.plain[2..3])[0];
                let ended = LeaderEpoch(words.plain[3].parse().unwrap());
                let (group, end) = (words.group(), Offset(words.plain[4].parse().unwrap()));
                let coordinator = &mut self.cluster.coordinator;
                let ended = coordinator.end_epoch(now, &self.topics, &group, &log, ended, end);
                self.outcome(&ended)
            }
            "count" => {
                let logs = self.logs(words, &words.plain[2..]);
                let asker = words.flags.get("by").map(|asker| MemberId::new(asker).unwrap());
                let (group, asker) = (words.group(), asker.as_ref());
                let counted = self.cluster.coordinator.backlog(now, &self.topics, &group, &logs, asker);
                let mut lines = self.outcome(&counted);
                lines.extend(counted.answer.iter().map(|backlog| {
                    format!(
                        "{} waiting, {} held by {} consumers",
                        backlog.waiting, backlog.held, backlog.consumers
                    )
                }));
                let left = counted.answer.iter().filter(|backlog| backlog.has_lost_consumers());
                lines.extend(left.map(|_| "the last consumer has left".to_owned()));
                let awaiting = counted.answer.iter().filter(|backlog| backlog.awaits_consumers);
                lines.extend(awaiting.map(|_| "others may still join".to_owned()));
                lines
            }
            "purge" => {
                let logs = self.logs(words, &words.plain[2..]);
                let purged = self.cluster.coordinator.purge(now, &self.topics, &words.group(), &logs);
                let mut lines = self.outcome(&purged);
                lines.extend(purged.answer.iter().map(|count| format!("purged {count}")));
                lines
            }
            "withdraw" => self.share_withdraw(words),
            "copied" => self.share_copied(words),
            "unfinished" => self.share_unfinished(words),
            "rank" => {
                let log = self.logs(words, &words.plain[2..3])[0];
                let first = Offset(words.plain[3].parse().unwrap());
                let priorities = words.plain[4..].iter().map(|priority| priority.parse().unwrap()).collect();
                let request = ShareRank { group: words.group(), log, first, priorities, keys: Vec::new() };
                let ranked = self.cluster.coordinator.rank(now, &self.topics, &request);
                let mut lines = self.outcome(&ranked);
                lines.extend(ranked.answer.iter().flatten().map(|next| format!("next {next}")));
                lines
            }
            other => panic!("'share {other}' is no step"),
        }
    }

    /// Parses ranges of records, such as `orders:0=0-5`.
    fn ranges(&self, words: &[&str]) -> Vec<(PartitionId, Range<Offset>)> {
        let parse = |word: &&str| {
            let (partition, range) = word.split_once('=').expect("partition=first-end");
            let (first, end) = range.split_once('-').expect("first-end");
            (self.topics.partition(partition), Offset(first.parse().unwrap())..Offset(end.parse().unwrap()))
        };
        words.iter().map(parse).collect()
    }

    fn logs(&self, words: &Words<'_>, logs: &[&str]) -> Vec<PartitionLog> {
        let epoch = words.leader_epoch("epoch");
        let log = |(partition, Range { start, end })| PartitionLog {
            partition,
            start,
            end,
            epoch,
            gaps: Gaps::Absent,
        };
        self.ranges(logs).into_iter().map(log).collect()
    }

    /// Parses ranges of records that a consumer has received.
    fn delivered(&self, words: &Words<'_>, ranges: &[&str]) -> Vec<DeliveredRecords> {
        let epoch = words.leader_epoch("since");
        let delivered = |(partition, offsets)| DeliveredRecords { partition, offsets, epoch };
        self.ranges(ranges).into_iter().map(delivered).collect()
    }

    fn share_join(&mut self, words: &Words<'_>) -> Vec<String> {
        let held: Vec<&str> = words.flags.get("holds").into_iter().copied().collect();
        let request = ShareJoin {
            group: words.group(),
            consumer: words.member(),
            capacity: words.number("capacity").unwrap_or(10),
            priority: words.number("priority").map_or(0, |priority| priority as i32),
            is_exclusive: words.has("exclusive"),
            takes_one: words.has("one"),
            keeps_queue: words.has("one") || words.flags.get("by") == Some(&"redrive"),
            is_worker: false,
            logs: self.logs(words, &words.plain[3..]),
            held: self.delivered(words, &held),
        };
        self.received.insert(words.plain[2].to_owned(), 0);
        let joined = self.cluster.coordinator.join_share(self.cluster.now(), &self.topics, &request);
        self.deliveries(words, &joined)
    }

    fn take_request(&self, words: &Words<'_>) -> ShareTake {
        ShareTake {
            group: words.group(),
            consumer: words.member(),
            capacity: words.number("capacity").unwrap_or(10),
            is_paused: words.has("awhile"),
            received: self.received.get(words.plain[2]).copied().unwrap_or_default(),
        }
    }

    fn share_take(&mut self, words: &Words<'_>) -> Vec<String> {
        let request = self.take_request(words);
        let taken = self.cluster.coordinator.take(self.cluster.now(), &self.topics, &request);
        self.deliveries(words, &taken)
    }

    fn deliveries(&mut self, words: &Words<'_>, decision: &Decision<Vec<ShareDelivery>>) -> Vec<String> {
        let mut lines = self.outcome(decision);
        let Ok(deliveries) = &decision.answer else { return lines };
        let record = |delivery: &ShareDelivery| {
            let again = match (delivery.is_redelivered, delivery.returns) {
                (false, _) => String::new(),
                (true, 0) => "(again)".to_owned(),
                (true, returns) => format!("(again, {returns}x returned)"),
            };
            format!(" {}={}{again}", render::partitions(&self.topics, [delivery.partition]), delivery.offset)
        };
        let records: String = deliveries.iter().map(record).collect();
        let lost = if words.has("lost") { " (lost)" } else { "" };
        lines.push(match records.is_empty() {
            true => format!("no records{lost}"),
            false => format!("deliver{records}{lost}"),
        });
        if !words.has("lost") {
            let received = self.received.entry(words.plain[2].to_owned()).or_default();
            *received = deliveries.last().map_or(*received, |last| last.number);
        }
        lines
    }

    fn share_stranded(&mut self, words: &Words<'_>) -> Vec<String> {
        let (now, partition) = (self.cluster.now(), self.topics.partition(words.plain[2]));
        let starts_over = words.plain[0] == "stranded";
        let next =
            self.cluster.coordinator.next_stranded(now, &self.topics, &words.group(), partition, starts_over);
        next.answer
            .unwrap()
            .records
            .iter()
            .map(|(offset, death)| format!("{offset} {}", death.name()))
            .collect()
    }

    fn share_withdraw(&mut self, words: &Words<'_>) -> Vec<String> {
        let expired: Vec<&str> = words.flags.get("expired").into_iter().copied().collect();
        let expired = self.ranges(&expired).into_iter().map(|(partition, range)| (partition, range.end));
        let request = ShareWithdraw {
            group: words.group(),
            logs: self.logs(words, &words.plain[2..]),
            expired: expired.collect(),
            waiting_max: words.number("max").map(|max| {
                let measured = words.number("measured").expect("the end of the measured records");
                (u64::from(max), Offset(i64::from(measured)))
            }),
        };
        let withdrawn = self.cluster.coordinator.withdraw(self.cluster.now(), &self.topics, &request);
        let mut lines = self.outcome(&withdrawn);
        let name = |partition: &PartitionId| render::partitions(&self.topics, [*partition]);
        if let Ok(answer) = &withdrawn.answer {
            let letters = answer.dead_letters.iter();
            lines.extend(letters.map(|(id, records)| format!("dead letters {}={}", name(id), range(records))));
            lines.extend(answer.oldest.iter().map(|(id, offset)| format!("oldest {}={offset}", name(id))));
        }
        lines
    }

    fn share_copied(&mut self, words: &Words<'_>) -> Vec<String> {
        let parse = |word: &&str| {
            let (original, copy) = word.split_once('>').expect("original>copy");
            RecordCopy { original: Offset(original.parse().unwrap()), copy: Offset(copy.parse().unwrap()) }
        };
        let (log, copies) = (self.logs(words, &words.plain[2..3])[0], words.plain[3..].iter().map(parse));
        let request = ShareCopies { group: words.group(), log, copies: copies.collect() };
        let stored = self.cluster.coordinator.store_copies(self.cluster.now(), &self.topics, &request);
        self.outcome(&stored)
    }

    fn share_unfinished(&mut self, words: &Words<'_>) -> Vec<String> {
        let (now, (partition, offsets)) = (self.cluster.now(), self.ranges(&words.plain[2..]).remove(0));
        let listed = self.cluster.coordinator.unfinished(now, &self.topics, &words.group(), partition, offsets);
        let mut lines = self.outcome(&listed);
        if let Ok(unfinished) = &listed.answer {
            lines.extend(unfinished.ranges.iter().map(|records| format!("unfinished {}", range(records))));
            lines.extend(unfinished.copies.iter().map(|found| format!("copy {}", copy(found))));
        }
        lines
    }

    fn share_settle(&mut self, words: &Words<'_>, outcome: Outcome) -> Vec<String> {
        let delivered = self.delivered(words, &words.plain[3..]);
        let outcomes = delivered.into_iter().map(|records| (records, outcome));
        let request = ShareSettle {
            group: words.group(),
            consumer: words.member(),
            outcomes: outcomes.collect(),
            deliveries: Vec::new(),
        };
        let now = self.cluster.now();
        if words.has("next") {
            let take = self.take_request(words);
            let taken = self.cluster.coordinator.settle_and_take(now, &self.topics, &request, &take);
            return self.deliveries(words, &taken);
        }
        let settled = self.cluster.coordinator.settle(now, &self.topics, &request);
        self.outcome(&settled)
    }
}
