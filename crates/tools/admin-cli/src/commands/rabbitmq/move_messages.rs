//! `highwater rabbitmq move`: shows the progress of a [`Mover`], and fails unless RabbitMQ's queues are empty in the end.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::interrupt::Interrupt;
use highwater_cli::output::{StatusLine, Table, counted, print_json, print_text, say};
use highwater_client::Client;
use highwater_mover::{MoveError, MoveOptions, Mover, Progress, Source};
use serde_json::json;

const REDRAW_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater rabbitmq move --from amqp://ops:PASSWORD@rabbit --api http://rabbit:15672 --follow",
    "highwater rabbitmq move --from amqp://ops:PASSWORD@rabbit/shop --queue orders",
))]
pub struct MoveArgs {
    /// RabbitMQ's `amqp` or `amqps` URL. Without a virtual host, all are moved; the host / is written as %2F
    #[arg(long, value_name = "URL", env = "RABBITMQ_URL", hide_env_values = true)]
    from: String,
    /// RabbitMQ's management API. With it, the move is faster, and names the queues that were not imported
    #[arg(long, value_name = "URL")]
    api: Option<String>,
    /// Move only this queue. Can be repeated
    #[arg(long, value_name = "NAME")]
    queue: Vec<String>,
    /// Keep moving new messages until Ctrl-C
    #[arg(long)]
    follow: bool,
    /// The folder for the positions in streams, and for messages that RabbitMQ may not deliver again
    #[arg(long, value_name = "FOLDER", default_value = "highwater-move")]
    state: PathBuf,
    /// Also move queues with a delivery limit of 0, and append to streams that already have messages
    #[arg(long)]
    force: bool,
    /// The PEM file of the authority that has signed RabbitMQ's certificate [default: the system's]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

pub(super) async fn run(args: MoveArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let options = MoveOptions {
        source: Source::new(&args.from, args.api.as_deref(), args.ca.as_deref()).map_err(not_begun)?,
        queues: args.queue,
        follows: args.follow,
        is_forced: args.force,
        state_folder: args.state,
    };
    if args.api.is_none() && options.queues.is_empty() {
        say("note: without --api, only the queues that exist in Highwater are looked for in RabbitMQ");
    }
    let (interrupt, mover) = (Interrupt::start()?, Mover::new(options, client.admin()));
    let (mut running, mut line) = (mover.clone().run(), StatusLine::start());
    loop {
        match tokio::time::timeout(REDRAW_INTERVAL, &mut running).await {
            Ok(ended) => break ended.map_err(not_begun)?,
            Err(_) => line.show(&status(&mover.progress())),
        }
        if interrupt.is_received() {
            mover.stop();
        }
    }
    drop(line);
    let progress = mover.progress();
    print(&progress, format)?;
    let unfinished = progress.queues.iter().filter(|(_, queue)| queue.left > 0 && queue.failure.is_none());
    let unfinished = unfinished.map(|(name, queue)| {
        format!("{name}: {} left; run the command again, or with --follow", counted(queue.left, "message"))
    });
    let problems: Vec<_> = problems(&progress).chain(unfinished).collect();
    if problems.is_empty() { Ok(()) } else { Err(CliError::MoveIncomplete { problems }) }
}

fn not_begun(error: MoveError) -> CliError {
    match error {
        MoveError::Target(error) => error.into(),
        error => CliError::MoveNotBegun { reason: error.to_string() },
    }
}

fn status(progress: &Progress) -> String {
    let moved: u64 = progress.queues.values().map(|queue| queue.moved).sum();
    let left: u64 = progress.queues.values().map(|queue| queue.left).sum();
    // Operators wait for "0 left", so an outdated count must not show.
    let left = if progress.obstacle.is_some() { String::new() } else { format!(", {left} left") };
    let problem = problems(progress).next().map(|problem| format!("; {problem}")).unwrap_or_default();
    format!("moved {}{left}{problem}", counted(moved, "message"))
}

fn problems(progress: &Progress) -> impl Iterator<Item = String> {
    let of_queues = progress.queues.iter().filter_map(|(name, queue)| {
        queue.failure.as_ref().or(queue.obstacle.as_ref()).map(|problem| format!("{name}: {problem}"))
    });
    progress.obstacle.iter().cloned().chain(of_queues)
}

fn print(progress: &Progress, format: OutputFormat) -> Result<(), CliError> {
    for (name, queue) in progress.queues.iter().filter(|(_, queue)| queue.consumers > 0) {
        let consumers = counted(u64::from(queue.consumers), "consumer");
        say(&format!(
            "warning: {name} still has {consumers} on RabbitMQ, whose unacknowledged messages were not moved"
        ));
    }
    for (name, queue) in progress.queues.iter().filter(|(_, queue)| queue.undelivered > 0) {
        let missing = counted(queue.undelivered, "message");
        say(&format!(
            "warning: {name} delivered {missing} fewer than RabbitMQ counts, which is normal with stored offsets; \
             if `rabbitmq-streams stream_status` shows a replica that lags, run the command again"
        ));
    }
    if format == OutputFormat::Json {
        let queues = progress.queues.iter().map(|(name, queue)| {
            json!({
                "virtual_host": name.virtual_host, "queue": name.queue, "moved": queue.moved, "left": queue.left,
                "error": queue.failure,
            })
        });
        return print_json(&json!({ "queues": queues.collect::<Vec<_>>() }));
    }
    let mut table = Table::new(&["VHOST", "QUEUE", "MOVED", "LEFT"]);
    for (name, queue) in &progress.queues {
        table.row(vec![
            name.virtual_host.clone(),
            name.queue.clone(),
            queue.moved.to_string(),
            queue.left.to_string(),
        ]);
    }
    print_text(&table.render())
}
