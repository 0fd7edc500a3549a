//! Bugs that can be injected into the product's code (`mutant!`), and the faults that expose them. If faults
//! are listed for a bug, the simulation must find the bug.

use std::process::ExitCode;

use highwater_types::mutant::Mutant;

use crate::Arguments;
use crate::clients::mix::stubs::StubLoad;
use crate::faults::FaultKind;
use crate::seed_runner;

/// Number of seeds after which an undetected bug counts as missed.
const SEEDS_MAX: u64 = 200;

/// Returns the bug with the given command-line name.
pub(crate) fn find(name: &str) -> Option<Mutant> {
    Mutant::ALL.into_iter().find(|mutant| name_of(*mutant) == name)
}

/// Returns the command-line name of a bug, such as `ack-before-fsync` for `AckBeforeFsync`.
pub(crate) fn name_of(mutant: Mutant) -> String {
    let mut name = String::new();
    for letter in format!("{mutant:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

/// Enables a bug in this process.
///
/// # Errors
/// Returns an error if there is no such bug, or if the program was built without the `mutants` feature.
pub(crate) fn activate(name: &str) -> Result<(), String> {
    let mutant = find(name).ok_or_else(|| {
        let names: Vec<String> = Mutant::ALL.into_iter().map(name_of).collect();
        format!("there is no mutant '{name}'; there are {}", names.join(", "))
    })?;
    switch(mutant)
}

#[cfg(feature = "mutants")]
fn switch(mutant: Mutant) -> Result<(), String> {
    highwater_types::mutant::activate(mutant);
    Ok(())
}

#[cfg(not(feature = "mutants"))]
fn switch(mutant: Mutant) -> Result<(), String> {
    Err(format!("{mutant:?} is not in this program: build it with --features mutants"))
}

/// Returns whether only the workers of a queue can notice a bug.
fn concerns_queues(mutant: Mutant) -> bool {
    matches!(
        mutant,
        Mutant::ClaimsIgnored
            | Mutant::DelayForgotten
            | Mutant::FinishUnlogged
            | Mutant::ClaimsUncounted
            | Mutant::UnfinishedDeleted
    )
}

/// Returns whether only the readers of a compacted topic can notice a bug.
fn concerns_compaction(mutant: Mutant) -> bool {
    matches!(
        mutant,
        Mutant::HistoryDeletedEarly
            | Mutant::HistoryNotCopied
            | Mutant::TombstonesDroppedEarly
            | Mutant::StaleHistoryKept
            | Mutant::MarkIgnored
    )
}

/// Returns whether only transactions can reveal a bug.
fn concerns_transactions(mutant: Mutant) -> bool {
    matches!(
        mutant,
        Mutant::LateBatchAdmitted
            | Mutant::LateMarkerWritten
            | Mutant::MarkersNotAwaited
            | Mutant::MarkersNotResent
            | Mutant::TimeoutKeepsEpoch
            | Mutant::LateEndAccepted
            | Mutant::RepeatedCommitRefused
            | Mutant::OpenRecordsRead
            | Mutant::AbortsForgotten
            | Mutant::UnstableOffsetsRead
    )
}

fn needs_hardship(mutant: Mutant) -> bool {
    matches!(mutant, Mutant::SlowVotesMissed | Mutant::PlanIgnoresSync)
}

fn needs_survivor(mutant: Mutant) -> bool {
    mutant == Mutant::SurvivorUnchecked
}

fn needs_full_disks(mutant: Mutant) -> bool {
    mutant == Mutant::DeletionWaitsForRoom
}

fn concerns_bucket(mutant: Mutant) -> bool {
    matches!(
        mutant,
        Mutant::ReleasedBeforeUpload
            | Mutant::UnfinishedUploadSwept
            | Mutant::NewTopicSwept
            | Mutant::SweptByNewestPoint
    )
}

/// Returns what the stubs must do to reveal a bug, or `None` if it does not need the mix.
fn mix_for(mutant: Mutant) -> Option<StubLoad> {
    match mutant {
        Mutant::MarkersNotOwed
        | Mutant::ResetUndone
        | Mutant::GapUnfilled
        | Mutant::DelayClaimed
        | Mutant::QuarantineStays
        | Mutant::BatchNotFetched => Some(StubLoad::Off),
        Mutant::WriteRepeats | Mutant::PollCommitsAhead => Some(StubLoad::Group),
        Mutant::ExpectedOffsetIgnoresInFlight | Mutant::BrokenStreamUnsent => Some(StubLoad::Race),
        Mutant::LeaseLostInFailover => Some(StubLoad::Work),
        Mutant::KeyIgnoresInFlight | Mutant::KeyWatchEndsWithCaller => Some(StubLoad::Keys),
        _ => None,
    }
}

/// Returns the faults that expose a bug, or an empty list if only other tests can find it.
fn faults_for(mutant: Mutant) -> Vec<FaultKind> {
    match mutant {
        Mutant::AckBeforeFsync | Mutant::FlushReordered => vec![FaultKind::Blackout, FaultKind::SlowDisk],
        // The rehearsals bring the power cuts.
        Mutant::BufferUnwritten => vec![FaultKind::SlowDisk],
        Mutant::StagingOvertaken => vec![FaultKind::SlowDisk, FaultKind::Isolate],
        Mutant::BrokenStreamUnsent => vec![FaultKind::Drop],
        Mutant::AppliedPastDurable | Mutant::SegmentsUnsynced => {
            vec![FaultKind::Blackout, FaultKind::PowerCut, FaultKind::CutInWrite, FaultKind::SlowDisk]
        }
        Mutant::AckBeforeMajority => vec![FaultKind::Isolate, FaultKind::Kill],
        Mutant::LostVote | Mutant::OlderVote => {
            vec![FaultKind::Kill, FaultKind::PowerCut, FaultKind::CutPair, FaultKind::Isolate]
        }
        Mutant::CoreUninformed => vec![FaultKind::Kill, FaultKind::Isolate, FaultKind::CutPair],
        Mutant::StaleLeader => vec![FaultKind::Minority],
        Mutant::PromiseIgnored | Mutant::EarlyLeader => {
            vec![FaultKind::Isolate, FaultKind::CutPair, FaultKind::OneWay, FaultKind::Kill]
        }
        Mutant::TruncateMidLog => vec![FaultKind::BitFlip, FaultKind::Kill, FaultKind::Blackout],
        Mutant::DedupForgotten | Mutant::LogStartForgotten | Mutant::PurgePastStart => {
            vec![FaultKind::Restart, FaultKind::Kill]
        }
        Mutant::RecycledEarly => vec![FaultKind::Blackout, FaultKind::SlowDisk, FaultKind::Isolate],
        Mutant::IndexOffByOne => vec![FaultKind::Isolate, FaultKind::Kill],
        Mutant::GiveBeforeRevoke => vec![FaultKind::Kill, FaultKind::SlowLink],
        // Found by the consumer group tests: the model check and the scenarios.
        Mutant::CommitUnfenced
        | Mutant::OffsetsOfPredecessor
        | Mutant::TimeFromHearing
        | Mutant::StickinessForgotten
        | Mutant::RejoinUnawaited
        | Mutant::GenerationRepeated
        | Mutant::SyncDuringRebalance
        | Mutant::InstanceUnfenced
        | Mutant::OffsetsExpireInUse => Vec::new(),
        // Found by the model check of ordered queues.
        Mutant::KeyOvertaken
        | Mutant::AssignmentsForgotten
        | Mutant::OutcomeUnfenced
        | Mutant::LateFinishAccepted
        | Mutant::DeletionFreesKey => Vec::new(),
        // Found by the tests of the Kafka listener: see `tests/faults/known-bugs`.
        Mutant::FirstSequenceUnchecked
        | Mutant::TimeoutAsRejected
        | Mutant::FailureUnnoticed
        | Mutant::EpochUnchecked
        | Mutant::EpochNeverEnds => Vec::new(),
        // Found by the tests of the store: see `tests/faults/known-bugs`.
        Mutant::PointerBeforeSync
        | Mutant::PointerBeforeName
        | Mutant::LostBatchIgnored
        | Mutant::PlaceReusedEarly
        | Mutant::StagedCutOff
        | Mutant::PointerIntoDeletedSegment
        | Mutant::CutBeforeCopied
        | Mutant::BarrierSkipsStaging => Vec::new(),
        // The load on a queue includes changes of its coordinator. A fault that cuts connections would hide these bugs,
        // because workers can then lose their messages.
        Mutant::ClaimsIgnored
        | Mutant::DelayForgotten
        | Mutant::FinishUnlogged
        | Mutant::ClaimsUncounted
        | Mutant::UnfinishedDeleted => vec![FaultKind::Kill],
        // A seed has too few messages for stragglers. The server's test `queue_stragglers` finds this bug.
        Mutant::CopiesUnlogged => Vec::new(),
        Mutant::ReleasedBeforeUpload
        | Mutant::UnfinishedUploadSwept
        | Mutant::NewTopicSwept
        | Mutant::SweptByNewestPoint => vec![FaultKind::Kill],
        Mutant::MarkersNotOwed | Mutant::ResetUndone | Mutant::GapUnfilled => vec![FaultKind::Restart],
        // The mix cuts a node off by itself, and the other nodes must then work.
        Mutant::DelayClaimed => vec![FaultKind::ClockJump],
        Mutant::WriteRepeats
        | Mutant::ExpectedOffsetIgnoresInFlight
        | Mutant::KeyIgnoresInFlight
        | Mutant::KeyWatchEndsWithCaller
        | Mutant::PollCommitsAhead
        | Mutant::LeaseLostInFailover => vec![FaultKind::Restart],
        Mutant::LateBatchAdmitted => vec![FaultKind::SlowLink],
        Mutant::LateMarkerWritten | Mutant::MarkersNotAwaited => {
            vec![FaultKind::SlowLink, FaultKind::Hold]
        }
        Mutant::MarkersNotResent
        | Mutant::TimeoutKeepsEpoch
        | Mutant::LateEndAccepted
        | Mutant::RepeatedCommitRefused
        | Mutant::OpenRecordsRead
        | Mutant::AbortsForgotten
        | Mutant::UnstableOffsetsRead => vec![FaultKind::Kill, FaultKind::Restart],
        Mutant::AnsweredBeforeReplicated => vec![FaultKind::Isolate, FaultKind::Kill, FaultKind::Minority],
        Mutant::HistoryDeletedEarly => vec![FaultKind::Blackout, FaultKind::Kill],
        Mutant::HistoryNotCopied | Mutant::StaleHistoryKept => vec![FaultKind::Kill, FaultKind::Isolate],
        Mutant::TombstonesDroppedEarly | Mutant::MarkIgnored => vec![FaultKind::SlowDisk],
        Mutant::QuarantineStays | Mutant::BatchNotFetched => vec![FaultKind::DamagedBatches],
        // A hardship or small disks replace the faults.
        Mutant::SlowVotesMissed
        | Mutant::PlanIgnoresSync
        | Mutant::DeletionWaitsForRoom
        | Mutant::SurvivorUnchecked => Vec::new(),
        Mutant::InitializeTwice => vec![FaultKind::EmptyDisk, FaultKind::Kill, FaultKind::Isolate],
    }
}

/// For each bug, runs seeds until one of them finds it. Prints a table row per bug.
#[allow(clippy::print_stdout, clippy::print_stderr, reason = "a program for the terminal")]
pub(crate) fn survey(arguments: &Arguments) -> ExitCode {
    let names: Vec<String> = match &arguments.mutant {
        Some(name) if name != "all" => vec![name.clone()],
        _ => Mutant::ALL
            .into_iter()
            .filter(|mutant| {
                needs_hardship(*mutant)
                    || needs_full_disks(*mutant)
                    || needs_survivor(*mutant)
                    || !faults_for(*mutant).is_empty()
            })
            .map(name_of)
            .collect(),
    };
    let mut missed = 0;
    for name in names {
        let Some(mutant) = find(&name) else {
            eprintln!("{}", activate(&name).err().unwrap_or_default());
            return ExitCode::from(2);
        };
        let faults = match arguments.faults.is_empty() {
            true => faults_for(mutant),
            false => arguments.faults.clone(),
        };
        let seeds = if arguments.seeds > 1 { arguments.seeds } else { SEEDS_MAX };
        let only_queue = arguments.only_queue || concerns_queues(mutant);
        let compaction = arguments.compaction || concerns_compaction(mutant);
        let arguments = Arguments {
            mutant: Some(name.clone()),
            faults,
            seeds,
            only_queue,
            compaction,
            hardship: arguments.hardship || needs_hardship(mutant),
            full_disks: arguments.full_disks || needs_full_disks(mutant),
            survivor: arguments.survivor || needs_survivor(mutant),
            transactions: arguments.transactions || concerns_transactions(mutant),
            mix: arguments.mix || mix_for(mutant).is_some(),
            stubs: arguments.stubs.or(mix_for(mutant)),
            bucket: arguments.bucket || concerns_bucket(mutant),
            ..arguments.clone()
        };
        match seed_runner::run_until_broken(&arguments) {
            Ok(Some(broken)) => {
                let count = broken.seed - arguments.seed + 1;
                println!("| {name} | {count} | {} |", broken.violation);
            }
            Ok(None) => {
                missed += 1;
                println!("| {name} | not within {seeds} | |");
            }
            Err(error) => {
                eprintln!("a process for a seed cannot be run: {error}");
                return ExitCode::FAILURE;
            }
        }
    }
    if missed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
