//! Moves the messages that wait in one queue, or copies one stream, in order.
//!
//! A quorum queue counts each message that comes back, and drops it at the delivery limit. A transfer therefore keeps
//! its messages while Highwater is down or full, and first saves those to disk that have come back before.

use std::sync::Arc;
use std::time::Duration;

use highwater_amqp_wire::Value;
use highwater_client::{ErrorCode, v1};
use prost::Message as _;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::inventory::Kind;
use crate::mover::PAUSE;
use crate::reader::{BATCH_MESSAGES_MAX, Delivery, Reader};
use crate::state_folder::QueueFiles;
use crate::{MoveError, Mover, QueueName};

/// A larger message gets a request of its own.
const REQUEST_BYTES: usize = 1 << 20;
/// Far longer than a chunk takes to arrive. A stream that still delivers after this time has publishers.
const LAST_CHUNK_TIME: Duration = Duration::from_secs(10);
/// RabbitMQ counts a consumer's stored offset as a message of the stream, but never delivers it. Only silence tells such
/// an entry from a late message. Each empty batch takes a second and an answer, so a paused broker does not use these up.
const EMPTY_BATCHES_MAX: u32 = 10;

pub(crate) struct Transfer<'a> {
    mover: &'a Mover,
    name: &'a QueueName,
    kind: Kind,
    /// Is given up while the queue is full, so that the other queues go on.
    turn: Option<SemaphorePermit<'a>>,
}

impl Transfer<'_> {
    /// Notes the outcome in the mover's progress, and returns the name.
    pub(crate) async fn run(mover: Arc<Mover>, name: QueueName, kind: Kind) -> QueueName {
        loop {
            let turn = mover.turns.acquire().await.ok();
            let outcome = Transfer { mover: &mover, name: &name, kind, turn }.attempt().await;
            let error = outcome.err().filter(|error| !error.is_absent());
            let text = error.as_ref().map(MoveError::to_string);
            if error.is_some_and(|error| error.is_passing()) && !mover.is_stopping() {
                mover.note(&name, |queue| queue.obstacle = text);
                sleep(PAUSE).await;
                continue;
            }
            mover.note(&name, |queue| (queue.obstacle, queue.failure) = (None, text));
            return name;
        }
    }

    async fn attempt(mut self) -> Result<(), MoveError> {
        let options = &self.mover.options;
        // After a stop, only a stream is still looked at, because no count tells what is left of it.
        if self.mover.is_stopping() && !self.kind.is_stream {
            return Ok(());
        }
        if self.kind.has_single_delivery && !options.is_forced {
            return Err(MoveError::SingleDelivery);
        }
        let files = match self.mover.target.import_messages(self.request(Vec::new())).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownQueue) => {
                return Err(MoveError::NotImported { what: "such queue".to_owned() });
            }
            checked => QueueFiles::new(&options.state_folder, &checked?.topic_id),
        };
        let mut held = files.read_held()?;
        while !held.is_empty() {
            let stored = self.store(held.iter().collect()).await?;
            held.drain(..stored);
            files.save_held(&self.request(held.clone()))?;
        }
        let mut connection = self.connect().await?;
        let moved = match self.kind.is_stream {
            true => self.copy_stream(&mut connection, &files).await,
            false => self.move_queue(&mut connection, &files).await,
        };
        if moved.as_ref().is_err_and(MoveError::is_passing) {
            return moved;
        }
        moved.and(connection.close().await)
    }

    /// Ends after as many messages as were waiting, even if publishers add more.
    async fn move_queue(&mut self, connection: &mut Connection, files: &QueueFiles) -> Result<(), MoveError> {
        let queue = &self.name.queue;
        let mut wanted = u64::from(connection.count(queue).await?.message_count);
        self.mover.note(self.name, |queue| queue.left = wanted);
        let mut reader = match self.kind.outlives_consumers {
            true => Reader::consuming(connection, queue, None).await?,
            false => Reader::getting(connection, queue),
        };
        loop {
            let mut batch = self.read_and_save(&mut reader, wanted, files).await?;
            if batch.is_empty() {
                return Ok(());
            }
            wanted = wanted.saturating_sub(batch.len() as u64);
            if wanted == 0 || self.mover.is_stopping() {
                reader.stop().await;
            }
            while !batch.is_empty() {
                let stored = self.store(batch.iter().map(|delivery| &delivery.message).collect()).await?;
                // An acknowledgement makes RabbitMQ send more, which nothing reads while the rest of the batch waits.
                if stored == batch.len() || !self.may_precede_endangered(&batch) {
                    reader.acknowledge(batch[stored - 1].tag).await;
                }
                batch.drain(..stored);
                self.save_endangered(&batch, files)?;
            }
        }
    }

    /// Returns the next batch. Storing it can take hours, so it includes all endangered messages that are on their way.
    async fn read_and_save(
        &self,
        reader: &mut Reader<'_>,
        wanted: u64,
        files: &QueueFiles,
    ) -> Result<Vec<Delivery>, MoveError> {
        let mut batch = reader.batch(wanted).await?;
        self.save_endangered(&batch, files)?;
        while self.may_precede_endangered(&batch)
            && (batch.len() as u64) < wanted.min(BATCH_MESSAGES_MAX.into())
        {
            let rest = reader.batch(0).await?;
            if rest.is_empty() {
                break;
            }
            batch.extend(rest);
            self.save_endangered(&batch, files)?;
        }
        Ok(batch)
    }

    /// Returns whether RabbitMQ may drop the message instead of delivering it again.
    fn is_endangered(&self, delivery: &Delivery) -> bool {
        delivery.was_returned || self.kind.has_single_delivery
    }

    /// A queue delivers its returned messages before all others.
    fn may_precede_endangered(&self, batch: &[Delivery]) -> bool {
        batch.last().is_some_and(|last| self.is_endangered(last))
    }

    /// Also saves the messages before the endangered ones, so that the next move keeps the order.
    fn save_endangered(&self, batch: &[Delivery], files: &QueueFiles) -> Result<(), MoveError> {
        let last = batch.iter().rposition(|delivery| self.is_endangered(delivery));
        let saved = &batch[..last.map_or(0, |last| last + 1)];
        files.save_held(&self.request(saved.iter().map(|delivery| delivery.message.clone()).collect()))
    }

    /// Copies at least the messages that the stream has now.
    async fn copy_stream(&mut self, connection: &mut Connection, files: &QueueFiles) -> Result<(), MoveError> {
        let (mut next, end) = (self.stream_position(files)?, self.stream_end().await?);
        if end < next {
            return Err(MoveError::ShorterStream { next, file: files.offset.clone() });
        }
        let (mover, name) = (self.mover, self.name);
        let note_left = |next: i64| mover.note(name, |queue| queue.left = end.max(next).abs_diff(next));
        note_left(next);
        let mut reader = Reader::consuming(connection, &self.name.queue, Some(Value::I64(next))).await?;
        while next < end {
            let mut batch = reader.batch(u64::MAX).await?;
            if batch.is_empty() {
                return Err(MoveError::Stalled);
            }
            while !batch.is_empty() {
                let stored = self.store(batch.iter().map(|delivery| &delivery.message).collect()).await?;
                next = offset_after(&batch[stored - 1]);
                files.save_offset(next)?;
                note_left(next);
                reader.acknowledge(batch[stored - 1].tag).await;
                batch.drain(..stored);
            }
            if self.mover.is_stopping() {
                break;
            }
        }
        Ok(())
    }

    /// Returns the first offset that is not copied yet.
    fn stream_position(&self, files: &QueueFiles) -> Result<i64, MoveError> {
        if let Some(next) = files.read_offset()? {
            return Ok(next);
        }
        if self.kind.is_target_used && !self.mover.options.is_forced {
            return Err(MoveError::UnknownPosition { folder: self.mover.options.state_folder.clone() });
        }
        files.save_offset(0)?;
        Ok(0)
    }

    /// Returns the end of the stream, exclusive. AMQP has no request for it, so this reads the stream's last chunk.
    async fn stream_end(&self) -> Result<i64, MoveError> {
        let mut connection = self.connect().await?;
        let length = connection.count(&self.name.queue).await?.message_count;
        let mut reader =
            Reader::consuming(&mut connection, &self.name.queue, Some(Value::LongString(b"last"))).await?;
        let (mut end, mut empty_batches, began) = (0_i64, 0, Instant::now());
        while empty_batches < EMPTY_BATCHES_MAX {
            let batch = reader.batch(u64::MAX).await?;
            match batch.last() {
                Some(last) => {
                    (end, empty_batches) = (offset_after(last), 0);
                    reader.acknowledge(last.tag).await;
                }
                None => empty_batches += 1,
            }
            if end >= i64::from(length) && (batch.is_empty() || began.elapsed() >= LAST_CHUNK_TIME) {
                break;
            }
        }
        connection.close().await?;
        self.mover.note(self.name, |queue| queue.undelivered = i64::from(length).max(end).abs_diff(end));
        Ok(end)
    }

    /// Returns how many of the first messages are durable: at least one. Waits while Highwater is down or the queue is full.
    async fn store(&mut self, messages: Vec<&v1::ImportedMessage>) -> Result<usize, MoveError> {
        let mut bytes = 0;
        let fits = |message: &&&v1::ImportedMessage| {
            bytes += message.encoded_len();
            bytes <= REQUEST_BYTES
        };
        let count = messages.iter().take_while(fits).count().max(1);
        let request = self.request(messages.into_iter().take(count).cloned().collect());
        loop {
            let error = match self.mover.target.import_messages(request.clone()).await {
                Ok(response) if response.stored == 0 => {
                    self.turn.take();
                    MoveError::Full
                }
                Ok(response) => {
                    let stored = count.min(response.stored as usize);
                    self.mover.note(self.name, |queue| {
                        queue.moved += stored as u64;
                        (queue.left, queue.obstacle) = (queue.left.saturating_sub(stored as u64), None);
                    });
                    return Ok(stored);
                }
                Err(error) => error.into(),
            };
            if !error.is_passing() || self.mover.is_stopping() {
                return Err(error);
            }
            self.mover.note(self.name, |queue| queue.obstacle = Some(error.to_string()));
            sleep(PAUSE).await;
        }
    }

    async fn connect(&self) -> Result<Connection, MoveError> {
        Connection::open(&self.mover.options.source, &self.name.virtual_host).await
    }

    fn request(&self, messages: Vec<v1::ImportedMessage>) -> v1::ImportMessagesRequest {
        v1::ImportMessagesRequest {
            virtual_host: self.name.virtual_host.clone(),
            queue: self.name.queue.clone(),
            messages,
        }
    }
}

fn offset_after(delivery: &Delivery) -> i64 {
    delivery.offset.expect("the reader of a stream requires offsets").saturating_add(1)
}
