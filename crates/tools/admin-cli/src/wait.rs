//! Waits until the cluster has carried out a request, while showing the progress. A timeout or Ctrl-C ends only
//! the wait. The cluster keeps working on the request.

use std::time::Duration;

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::output::StatusLine;
use highwater_types::time_text::parse_duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, sleep_until};

/// Delay after the first poll. The delay doubles with each further poll.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Maximum delay between polls.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// A question can make each node visit all its partitions. If that is slow, the nodes need most of their time for the
/// awaited work.
const REST_FACTOR: u32 = 4;
const REST_MAX: Duration = Duration::from_secs(4);
/// How long the cluster can be unreachable before a wait without `--timeout` fails.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// State reported if no server has responded yet.
const NO_ANSWER: &str = "no server has answered";
const NO_ANSWER_HINT: &str = "the cluster may not have received the request: run the command again, with more servers (--server) or \
                               a longer --timeout";

/// Options for commands that wait for the cluster.
#[derive(Debug, Clone, Args)]
pub(crate) struct WaitArgs {
    /// Return immediately. The cluster continues the work on its own
    #[arg(long, conflicts_with = "timeout")]
    no_wait: bool,
    /// Stop waiting after this time, such as 90s or 5m. The cluster continues the work [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
}

impl WaitArgs {
    pub(crate) fn is_wanted(&self) -> bool {
        !self.no_wait
    }

    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.timeout
    }
}

#[derive(Debug)]
pub(crate) enum PollResult<T> {
    Done(T),
    /// The work is still in progress. Contains a description of the progress.
    Pending(String),
}

/// Waits until the cluster has finished an operation. Contains the messages to print if a timeout or Ctrl-C
/// ends the wait early. The timeout starts when this value is created, so it also covers the command's first
/// call.
#[derive(Debug, Clone)]
pub(crate) struct Wait {
    /// Description of the unfinished work, used in error messages (for example, `node 3 is not drained`).
    unfinished: String,
    /// Hint to print if the wait ends early.
    hint: String,
    began: Instant,
    deadline: Option<Instant>,
}

impl Wait {
    pub(crate) fn new(args: &WaitArgs, unfinished: String, hint: String) -> Self {
        Self::within(args.timeout, unfinished, hint)
    }

    pub(crate) fn within(timeout: Option<Duration>, unfinished: String, hint: String) -> Self {
        let began = Instant::now();
        Self { unfinished, hint, began, deadline: timeout.map(|timeout| began + timeout) }
    }

    /// Awaits a single call within the timeout of the whole command.
    ///
    /// # Errors
    /// Returns an error if the timeout expires, the user presses Ctrl-C, or the call fails.
    pub(crate) async fn call<T>(&self, call: impl Future<Output = Result<T, CliError>>) -> Result<T, CliError> {
        let mut interrupts = signal(SignalKind::interrupt()).map_err(CliError::Start)?;
        tokio::select! {
            answered = call => answered,
            () = self.until_deadline() => Err(self.timed_out(NO_ANSWER.to_owned(), NO_ANSWER_HINT)),
            _ = interrupts.recv() => Err(self.interrupted()),
        }
    }

    /// Calls `poll` until the work is done. Also calls it again after a retriable error, because the client
    /// then tries other nodes.
    ///
    /// # Errors
    /// Returns an error on a timeout, on Ctrl-C, or if `poll` fails with an error that is not retriable.
    /// Without a timeout, also returns an error if the cluster has been unreachable for `OUTAGE_MAX`.
    pub(crate) async fn until<T>(
        &self,
        mut poll: impl AsyncFnMut() -> Result<PollResult<T>, CliError>,
    ) -> Result<T, CliError> {
        let mut interrupts = signal(SignalKind::interrupt()).map_err(CliError::Start)?;
        let mut status = StatusLine::start();
        let (mut interval, mut answered) = (POLL_INTERVAL_MIN, Instant::now());
        let mut state = NO_ANSWER.to_owned();
        loop {
            let asked = Instant::now();
            let polled = tokio::select! {
                polled = poll() => polled,
                () = self.until_deadline() => return Err(self.timed_out(state, &self.hint)),
                _ = interrupts.recv() => return Err(self.interrupted()),
            };
            state = match polled {
                Ok(PollResult::Done(done)) => return Ok(done),
                Ok(PollResult::Pending(state)) => {
                    answered = Instant::now();
                    state
                }
                Err(error) if error.is_retriable() => {
                    if self.deadline.is_none() && answered.elapsed() >= OUTAGE_MAX {
                        return Err(error);
                    }
                    error.to_string()
                }
                Err(error) => return Err(error),
            };
            status.show(&state);
            tokio::select! {
                () = sleep(interval.max((asked.elapsed() * REST_FACTOR).min(REST_MAX))) => {}
                () = self.until_deadline() => return Err(self.timed_out(state, &self.hint)),
                _ = interrupts.recv() => return Err(self.interrupted()),
            }
            interval = (interval * 2).min(POLL_INTERVAL_MAX);
        }
    }

    async fn until_deadline(&self) {
        match self.deadline {
            Some(deadline) => sleep_until(deadline).await,
            None => std::future::pending().await,
        }
    }

    fn timed_out(&self, state: String, hint: &str) -> CliError {
        let (unfinished, hint) = (self.unfinished.clone(), hint.to_owned());
        CliError::WaitTimedOut { unfinished, waited: self.began.elapsed(), state, hint }
    }

    fn interrupted(&self) -> CliError {
        CliError::WaitInterrupted { unfinished: self.unfinished.clone(), hint: self.hint.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_client::ClientError;

    fn wait(timeout: Option<Duration>) -> Wait {
        Wait::within(timeout, "it is not done".to_owned(), "go on".to_owned())
    }

    fn out_of_reach() -> CliError {
        ClientError::Connection { server: "a:1".to_owned(), reason: "refused".to_owned() }.into()
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_continues_when_a_node_is_unreachable_for_a_moment() {
        let mut polls = 0;
        let done = wait(None)
            .until(async || {
                polls += 1;
                match polls {
                    1 => Ok(PollResult::Pending("half".to_owned())),
                    2..10 => Err(out_of_reach()),
                    _ => Ok(PollResult::Done(polls)),
                }
            })
            .await;
        assert_eq!(done.expect("it is done"), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_that_times_out_reports_the_last_state() {
        let poll = async || Ok(PollResult::<()>::Pending("2 replicas left".to_owned()));
        let error = wait(Some(Duration::from_secs(90))).until(poll).await.expect_err("never done");
        assert_eq!(error.to_string(), "it is not done after 1m 30s: 2 replicas left");
        assert_eq!((error.exit_code(), error.hint()), (1, Some("go on".to_owned())));
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_without_an_answer_times_out() {
        let wait = wait(Some(Duration::from_secs(2)));
        let error = wait.call(std::future::pending::<Result<(), _>>()).await.expect_err("no answer");
        let expected = "it is not done after 2s: no server has answered";
        assert_eq!(error.to_string(), expected);
        let mut polls = 0;
        let poll = async || {
            polls += 1;
            if polls == 1 {
                Ok(PollResult::<()>::Pending("half".to_owned()))
            } else {
                std::future::pending().await
            }
        };
        let error = self::wait(Some(Duration::from_secs(2))).until(poll).await.expect_err("no second answer");
        assert_eq!(error.to_string(), "it is not done after 2s: half");
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_without_a_timeout_ends_when_the_cluster_stays_unreachable() {
        let error = wait(None)
            .until(async || Err::<PollResult<()>, _>(out_of_reach()))
            .await
            .expect_err("nobody there");
        assert!(matches!(error, CliError::Client(_)), "{error}");
    }
}
