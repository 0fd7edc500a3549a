//! Receives the bytes of a download and reports its progress, so that a slow download can be told from a stuck one.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt as _;
use object_store::{GetResult, GetResultPayload};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

/// A network file system that delivers 4 KiB/s still reports progress in time.
const STEP_BYTES: usize = 64 << 10;

pub(crate) async fn receive(mut found: GetResult, progress: Arc<Notify>) -> object_store::Result<Bytes> {
    progress.notify_one();
    match found.payload {
        GetResultPayload::Stream(chunks) => {
            found.payload = GetResultPayload::Stream(chunks.inspect(move |_| progress.notify_one()).boxed());
            found.bytes().await
        }
        // The library's stream of a file changes threads for every 8 KiB.
        GetResultPayload::File(file, _) => {
            let range = found.range;
            let read = spawn_blocking(move || read_file(&file, range, &progress)).await;
            read.unwrap_or_else(|stopped| Err(io::Error::other(stopped)))
                .map_err(|error| object_store::Error::Generic { store: "directory", source: Box::new(error) })
        }
    }
}

fn read_file(file: &File, range: Range<u64>, progress: &Notify) -> io::Result<Bytes> {
    let mut bytes = vec![0_u8; (range.end - range.start) as usize];
    for (step, position) in bytes.chunks_mut(STEP_BYTES).zip(range.step_by(STEP_BYTES)) {
        file.read_exact_at(step, position)?;
        progress.notify_one();
    }
    Ok(bytes.into())
}
