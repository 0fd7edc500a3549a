//! Runs a single seed in this process, or many seeds in separate processes.

use std::env;
use std::process::{self, Command, ExitCode, Output, Stdio};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use crate::Arguments;
use crate::known_bugs;
use crate::run::{Options, Outcome, STEPS, run};

/// Environment variable with the seed for `seeded_getrandom.c`. It also activates `stopped_clock.c`.
const SEED_VARIABLE: &str = "HIGHWATER_SIMULATION_SEED";
/// Real time without a step of the simulation after which a seed fails. A bug that stops the simulated time would
/// make a seed run forever. A seed that goes on needs no limit in real time: each of its phases has one in simulated
/// time, which is the same on a slow machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// Stack size of the simulation thread. Unoptimized builds need a large stack.
const STACK_BYTES: usize = 32 << 20;

/// Runs one seed in this process and prints the result.
#[allow(clippy::print_stdout, reason = "a program for the terminal")]
pub(crate) fn run_one(options: &Options) -> ExitCode {
    start_log();
    if let Some(Err(reason)) = options.mutant.as_deref().map(known_bugs::activate) {
        println!("  BROKEN {reason}");
        return ExitCode::from(2);
    }
    thread::spawn(exit_when_stuck);
    let outcome = match run_on_new_thread(options) {
        Ok(outcome) => outcome,
        Err(error) => {
            println!("  BROKEN the simulation cannot be run: {error}");
            return ExitCode::from(2);
        }
    };
    let (records, queue) = (outcome.records, outcome.queue);
    println!(
        "seed {}: {} acked, {} unknown, {} refused, {} read, {} messages, {} s simulated, trace {:016x}",
        options.seed,
        records.acknowledged,
        records.unknown,
        records.refused,
        records.read,
        queue.finished,
        outcome.simulated.as_secs(),
        outcome.trace_hash
    );
    if outcome.violations.is_empty() {
        return ExitCode::SUCCESS;
    }
    if !options.prints_trace {
        outcome.trace_tail.iter().for_each(|line| println!("  {line}"));
    }
    outcome.violations.iter().for_each(|violation| println!("  BROKEN {violation}"));
    ExitCode::FAILURE
}

/// Exits the process if the simulation makes no more steps.
#[allow(clippy::print_stdout, reason = "a program for the terminal")]
fn exit_when_stuck() {
    wait_until_stuck(&STEPS, || thread::sleep(STEP_TIMEOUT));
    println!("  BROKEN the simulated time has stood still for {} s", STEP_TIMEOUT.as_secs());
    process::exit(1);
}

/// Returns once a whole `pause` has passed without a step.
fn wait_until_stuck(steps: &AtomicU64, mut pause: impl FnMut()) {
    loop {
        let before = steps.load(Relaxed);
        pause();
        if steps.load(Relaxed) == before {
            return;
        }
    }
}

/// Runs the seed on a new thread, which has its own sequence of random numbers. The main thread also draws
/// random numbers, for example for logging, and these must not affect the run.
fn run_on_new_thread(options: &Options) -> std::io::Result<Outcome> {
    thread::scope(|scope| {
        let simulation = thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, || run(options))?;
        simulation.join().map_err(|_| std::io::Error::other("it panicked"))
    })
}

/// Enables the nodes' logs if `HIGHWATER_LOG` is set.
fn start_log() {
    if let Ok(filter) = tracing_subscriber::EnvFilter::try_from_env("HIGHWATER_LOG") {
        let log = tracing_subscriber::fmt().with_env_filter(filter).without_time().with_ansi(false);
        log.with_writer(std::io::stderr).init();
    }
}

/// A seed that found a violation.
pub(crate) struct Broken {
    pub(crate) seed: u64,
    /// The first violation.
    pub(crate) violation: String,
}

/// Runs the seeds in separate processes, several at a time. Calls `ended` after each seed. Once `ended`
/// returns false, no more seeds are started.
fn run_all(arguments: &Arguments, mut ended: impl FnMut(u64, &Output) -> bool) -> Result<(), std::io::Error> {
    let jobs = arguments.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from));
    let mut seeds = arguments.seed..arguments.seed + arguments.seeds;
    let (sender, outputs) = mpsc::channel();
    let (mut running, mut continues) = (0, true);
    loop {
        while running < jobs.max(1)
            && continues
            && let Some(seed) = seeds.next()
        {
            let (mut command, sender) = (command(arguments, seed)?, sender.clone());
            thread::spawn(move || drop(sender.send((seed, command.output()))));
            running += 1;
        }
        if running == 0 {
            return Ok(());
        }
        let Ok((seed, output)) = outputs.recv() else { return Ok(()) };
        running -= 1;
        continues &= ended(seed, &output?);
    }
}

/// Runs seeds until one finds a violation, then waits for the seeds that are still running. Returns the
/// lowest seed that found a violation.
pub(crate) fn run_until_broken(arguments: &Arguments) -> Result<Option<Broken>, std::io::Error> {
    let mut first: Option<Broken> = None;
    run_all(arguments, |seed, output| {
        if !output.status.success() && first.as_ref().is_none_or(|first| seed < first.seed) {
            let printed = String::from_utf8_lossy(&output.stdout);
            let violation = printed.lines().find_map(|line| line.trim().strip_prefix("BROKEN "));
            let violation = violation.map_or_else(|| output.status.to_string(), str::to_owned);
            first = Some(Broken { seed, violation });
        }
        first.is_none()
    })?;
    Ok(first)
}

/// Runs all seeds and prints their results.
#[allow(clippy::print_stdout, clippy::print_stderr, reason = "a program for the terminal")]
pub(crate) fn run_all_and_print(arguments: &Arguments) -> ExitCode {
    let began = Instant::now();
    let (mut failed, mut count) = (Vec::new(), 0);
    let ran = run_all(arguments, |seed, output| {
        count += 1;
        print!("{}", String::from_utf8_lossy(&output.stdout));
        if !output.status.success() {
            println!(
                "seed {seed} FAILED ({}); run it again with: {}",
                output.status,
                command_line(arguments, seed)
            );
            failed.push(seed);
        }
        let has_time = arguments.minutes.is_none_or(|minutes| began.elapsed().as_secs_f64() < minutes * 60.0);
        has_time && (failed.is_empty() || arguments.keep_going)
    });
    match ran {
        Ok(()) if failed.is_empty() => {
            println!("{count} seeds found no violation, {} s", began.elapsed().as_secs());
            ExitCode::SUCCESS
        }
        Ok(()) => {
            println!("seeds {failed:?} found violations, {} s", began.elapsed().as_secs());
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("a process for a seed cannot be run: {error}");
            ExitCode::FAILURE
        }
    }
}

fn command(arguments: &Arguments, seed: u64) -> std::io::Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    command.arg("--alone").args(seed_arguments(arguments, seed));
    command.env(SEED_VARIABLE, seed.to_string());
    command.stdin(Stdio::null()).stderr(Stdio::inherit());
    Ok(command)
}

/// Returns the command-line arguments for running one of the seeds.
fn seed_arguments(arguments: &Arguments, seed: u64) -> Vec<String> {
    let mut line = vec![format!("--seed={seed}")];
    line.extend(arguments.nodes.map(|nodes| format!("--nodes={nodes}")));
    line.extend(arguments.days.map(|days| format!("--days={days}")));
    if arguments.classic_group {
        line.push("--classic-group".to_owned());
    }
    if arguments.only_queue {
        line.push("--only-queue".to_owned());
    }
    if arguments.operator {
        line.push("--operator".to_owned());
    }
    if arguments.half_working {
        line.push("--half-working".to_owned());
    }
    if arguments.hardship {
        line.push("--hardship".to_owned());
    }
    if arguments.full_disks {
        line.push("--full-disks".to_owned());
    }
    if arguments.survivor {
        line.push("--survivor".to_owned());
    }
    if arguments.mix {
        line.push("--mix".to_owned());
    }
    let stubs = arguments.stubs.as_ref().and_then(clap::ValueEnum::to_possible_value);
    line.extend(stubs.map(|value| format!("--stubs={}", value.get_name())));
    if arguments.bucket {
        line.push("--bucket".to_owned());
    }
    if arguments.transactions {
        line.push("--transactions".to_owned());
    }
    if arguments.compaction {
        line.push("--compaction".to_owned());
    }
    if arguments.tls {
        line.push("--tls".to_owned());
    }
    for kind in &arguments.faults {
        let name = clap::ValueEnum::to_possible_value(kind).map(|value| value.get_name().to_owned());
        line.extend(name.map(|name| format!("--faults={name}")));
    }
    line.extend(arguments.mutant.iter().map(|name| format!("--mutant={name}")));
    if arguments.trace {
        line.push("--trace".to_owned());
    }
    line
}

fn command_line(arguments: &Arguments, seed: u64) -> String {
    let features = if arguments.mutant.is_some() { " --features mutants" } else { "" };
    format!("cargo run -p simulation{features} -- {}", seed_arguments(arguments, seed).join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_seed_goes_on_and_one_that_stands_still_is_ended() {
        let (steps, mut pauses) = (AtomicU64::new(0), 0);
        wait_until_stuck(&steps, || {
            pauses += 1;
            steps.fetch_add(u64::from(pauses <= 100), Relaxed);
        });
        assert_eq!(pauses, 101);
    }
}
