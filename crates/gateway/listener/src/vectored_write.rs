//! Writes slices to a client without joining them in memory. Most of them are parts of mapped segments.

use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{Buf, Bytes};
use highwater_system::disk::blocking_in_place;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

/// The kernel keeps pages that have just been verified for far longer than this. But while a slow client takes its
/// time, it may drop them. A worker would then wait for the disk, and send bytes that nobody has verified.
const MAPPED_FOR: Duration = Duration::from_millis(250);
/// A worker copies this much in about a millisecond.
const COPIED_IN_PLACE_BYTES_MAX: usize = 2 << 20;
/// Size of a memory page. Reading one byte at this interval loads all pages of a slice.
const PAGE_BYTES: usize = 4096;
/// `EFAULT`: the kernel could not read a page of a mapped segment.
const EFAULT: i32 = 14;
/// `EIO`: the same, if the page was to be sent from the page cache.
const EIO: i32 = 5;

/// Writes all slices, in order.
pub async fn write_slices(io: &mut (impl AsyncWrite + Unpin), slices: Vec<Bytes>) -> io::Result<()> {
    let mut slices = Slices { slices, first: 0 };
    let written = match &slices.slices[..] {
        // Most responses have no records and consist of a single slice, for which a vectored write costs more.
        [only] => io.write_all(only).await,
        _ => match timeout(MAPPED_FOR, io.write_all_buf(&mut slices)).await {
            Ok(written) => written,
            Err(_) => {
                slices.copy_unwritten();
                io.write_all_buf(&mut slices).await
            }
        },
    };
    if written.as_ref().is_err_and(|error| matches!(error.raw_os_error(), Some(EFAULT | EIO))) {
        slices.load_pages();
    }
    written?;
    // Flush the last bytes. If the client reads slowly, TLS might buffer them until the next write. That write might
    // never come, because the client waits for these bytes before it sends its next request.
    io.flush().await
}

/// The part of a response that has not been written yet.
struct Slices {
    slices: Vec<Bytes>,
    /// Index of the first slice with unwritten bytes.
    first: usize,
}

impl Slices {
    fn unwritten(&self) -> &[Bytes] {
        &self.slices[self.first..]
    }

    fn copy_unwritten(&mut self) {
        let is_long = self.remaining() > COPIED_IN_PLACE_BYTES_MAX;
        let mut copy = || self.slices.iter_mut().for_each(|slice| *slice = Bytes::copy_from_slice(slice));
        if is_long { blocking_in_place(copy) } else { copy() }
    }

    /// Reads every page that has not been written to the connection yet. Call this if a write fails because the kernel
    /// could not read one of them. The kernel does not report which file is affected. Reading the page again triggers
    /// the signal handler for mapped files, which reports it (R7).
    fn load_pages(&self) {
        for slice in self.unwritten() {
            for byte in slice.iter().step_by(PAGE_BYTES) {
                std::hint::black_box(*byte);
            }
        }
    }
}

impl Buf for Slices {
    fn remaining(&self) -> usize {
        self.unwritten().iter().map(Bytes::len).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.unwritten().first().map_or(&[], |slice| slice)
    }

    fn chunks_vectored<'a>(&'a self, into: &mut [IoSlice<'a>]) -> usize {
        let filled = into.iter_mut().zip(self.unwritten());
        filled.map(|(place, slice)| *place = IoSlice::new(slice)).count()
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(slice) = self.slices.get_mut(self.first) {
            let step = count.min(slice.len());
            slice.advance(step);
            count -= step;
            if !slice.is_empty() {
                return;
            }
            self.first += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, duplex};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_gets_a_copy_instead_of_the_mapped_pages() {
        let ((mut near, mut client), mapped) = (duplex(16), Bytes::from_iter(0..=255));
        let slices = vec![mapped.slice(..8), mapped.slice(8..)];
        tokio::spawn(async move { write_slices(&mut near, slices).await });
        tokio::time::sleep(2 * MAPPED_FOR).await;
        assert!(mapped.is_unique());
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, mapped);
    }
}
