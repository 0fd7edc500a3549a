//! `produce --if-unchanged-since` and `--if-new`: writes the whole input with one request, unless its key has changed.

use highwater_client::v1::TopicDescription;
use highwater_client::{Delivered, KeyedTopic, Offset, ProducerRecord};
use highwater_types::limits::BATCH_BYTES_MAX;

use super::acks;
use super::atomic::send_all;
use super::input::Input;
use crate::args::OutputFormat;
use crate::error::CliError;
use crate::interrupt::Interrupt;
use crate::output::{bytes, counted, print_text, say};

/// Less than the smallest record takes in a batch. With it, endless empty lines reach the limit too.
const RECORD_BYTES_MIN: usize = 6;

pub(super) async fn read_all(
    topic: &TopicDescription,
    mut input: Input,
    mut interrupt: Interrupt,
    quiet: bool,
) -> Result<Vec<ProducerRecord>, CliError> {
    let (mut records, mut size) = (Vec::new(), 0);
    let keep = async |record: ProducerRecord| {
        size += RECORD_BYTES_MIN
            + [&record.key, &record.value].into_iter().flatten().map(|part| part.len()).sum::<usize>();
        if size > BATCH_BYTES_MAX {
            let reason =
                format!("a conditional write is one batch of at most {}", bytes(BATCH_BYTES_MAX as u64));
            return Err(CliError::InvalidRecord { location: "nothing was written".to_owned(), reason });
        }
        records.push(record);
        Ok(())
    };
    let note = |text: &str| {
        if !quiet {
            say(text)
        }
    };
    tokio::select! {
        // Half of the input must not look like all of it.
        biased;
        () = interrupt.wait() => return Err(CliError::InputInterrupted),
        read = send_all(keep, topic, &mut input, note) => read?,
    };
    Ok(records)
}

pub(super) async fn write(
    keyed: &KeyedTopic,
    topic: &str,
    since: Offset,
    records: Vec<ProducerRecord>,
    ack_format: Option<OutputFormat>,
    quiet: bool,
) -> Result<(), CliError> {
    let count = records.len();
    let Delivered { partition, offset: last } = keyed.write_if_unchanged(since, records).await?;
    if let Some(format) = ack_format {
        let offsets = (last.next().0 - count as i64..=last.0).map(Offset);
        print_text(
            &offsets
                .map(|offset| acks::line(topic, Delivered { partition, offset }, format))
                .collect::<String>(),
        )?;
    }
    if !quiet {
        say(&format!(
            "wrote {}; for the next write, use --if-unchanged-since {}",
            counted(count as u64, "record"),
            last.next()
        ));
    }
    Ok(())
}
