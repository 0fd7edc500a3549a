//! `highwater queue put`: puts messages into a queue, from arguments or from stdin.

use std::io::{self, BufRead as _, BufReader, IsTerminal as _, Read};
use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::commands::produce::parse_header;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, escaped, print_json, print_text, say};
use highwater_cli::retry_notice::RetryNotice;
use highwater_client::{Client, ClientError, NewMessage, Queue};
use highwater_types::text_file::as_utf8;
use highwater_types::time_text::parse_duration;
use serde_json::json;

/// Size of the stdin buffer. The lines in it are put with one request.
const BUFFER_BYTES: usize = 256 << 10;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater queue put emails ada@example.org",
    "highwater queue put emails < addresses.txt               # each line is a message",
    "highwater queue put emails ada@example.org --header template=welcome",
    "highwater queue put emails ada@example.org --delay 10m   # no consumer gets it earlier",
))]
pub(crate) struct PutArgs {
    /// Name of the queue
    queue: String,
    /// Messages. If none are given, each line of stdin is a message
    #[arg(value_name = "MESSAGE")]
    messages: Vec<String>,
    /// Add this header to every message; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = parse_header)]
    headers: Vec<(String, String)>,
    /// Let consumers receive the messages only after this time (for example, 10m)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    delay: Option<Duration>,
    /// Priority of the messages, if the queue was created with --max-priority
    #[arg(long, value_name = "N", default_value_t = 0)]
    priority: u8,
    /// Key of the messages, if the queue was created with --order-by
    #[arg(long)]
    key: Option<String>,
    /// Time after which the messages expire (for example, 1h)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    ttl: Option<Duration>,
}

pub(super) async fn run(args: PutArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let PutArgs { queue: name, messages, headers, delay, priority, key, ttl } = args;
    let (queue, delay) = (client.queue(&name), delay.unwrap_or_default());
    let message = |body: Vec<u8>| {
        let message = NewMessage { priority, ttl, ..NewMessage::new(body) };
        let message = key.iter().cloned().fold(message, NewMessage::key);
        headers.iter().cloned().fold(message, |message, (name, value)| message.header(name, value))
    };
    let mut put = messages.len() as u64;
    if messages.is_empty() {
        // Fail immediately if the queue does not exist.
        queue.len().await?;
        if io::stdin().is_terminal() {
            say("type one message per line; Ctrl-D ends the input");
        }
        let unreadable = |cause| CliError::Unreadable { name: "stdin".to_owned(), cause };
        let text = tokio::task::block_in_place(|| as_utf8(io::stdin().lock())).map_err(unreadable)?;
        let mut input = BufReader::with_capacity(BUFFER_BYTES, text);
        loop {
            let lines = tokio::task::block_in_place(|| read_lines(&mut input));
            let lines = lines.map_err(unreadable)?;
            if lines.is_empty() {
                break;
            }
            put += lines.len() as u64;
            put_all(&queue, lines.into_iter().map(message), delay).await?;
        }
    } else {
        put_all(&queue, messages.into_iter().map(|text| message(text.into_bytes())), delay).await?;
    }
    match format {
        OutputFormat::Json => print_json(&json!({ "queue": name, "messages": put })),
        OutputFormat::Table => {
            let delayed = match delay.is_zero() {
                true => String::new(),
                false => format!(", delayed by {}", humantime::format_duration(delay)),
            };
            print_text(&format!("put {} into queue {}{delayed}\n", counted(put, "message"), escaped(&name)))
        }
    }
}

/// Puts messages into the queue, and says why if it has to wait.
async fn put_all(
    queue: &Queue,
    messages: impl Iterator<Item = NewMessage>,
    delay: Duration,
) -> Result<(), ClientError> {
    let mut put = std::pin::pin!(queue.put_all_delayed(messages, delay));
    RetryNotice::default().poll(&mut put, async |put| put.await, |_| queue.last_error()).await
}

/// Waits for a line, and returns it together with all further lines that have been read already. Returns nothing at the
/// end of the input.
fn read_lines<R: Read>(input: &mut BufReader<R>) -> io::Result<Vec<Vec<u8>>> {
    let mut lines = Vec::new();
    while lines.is_empty() || input.buffer().contains(&b'\n') {
        let mut line = Vec::new();
        if input.read_until(b'\n', &mut line)? == 0 {
            break;
        }
        if line.pop_if(|last| *last == b'\n').is_some() {
            line.pop_if(|last| *last == b'\r');
            lines.push(line);
        } else {
            // A file whose lines end with carriage returns arrives here as a whole.
            lines.extend(line.strip_suffix(b"\r").unwrap_or(&line).split(|byte| *byte == b'\r').map(Vec::from));
        }
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_have_arrived_are_read_together() {
        let mut input = BufReader::with_capacity(8, &b"a\nb\r\n\nlong line\nend"[..]);
        let mut batches = Vec::new();
        while let Some(lines) = Some(read_lines(&mut input).expect("memory")).filter(|lines| !lines.is_empty())
        {
            batches
                .push(lines.into_iter().map(|line| String::from_utf8(line).expect("text")).collect::<Vec<_>>());
        }
        assert_eq!(batches, [vec!["a", "b", ""], vec!["long line"], vec!["end"]]);
    }
}
