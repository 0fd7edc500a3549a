//! Sends slices of mapped segments to a client from the page cache (`sendfile`).
//!
//! An ordinary write copies the bytes into memory of the socket, whereas `sendfile` passes on references to the pages. This
//! is possible only without TLS, which changes the bytes.
//!
//! ```text
//! response:  length and header │ records  │ rest
//! calls:     cork, write       │ sendfile │ write, uncork
//! ```
//!
//! Without the cork, each call would send a packet of its own, and the client would be woken for each of them.

use std::io;
use std::io::IoSlice;
use std::os::fd::AsFd as _;
use std::task::{Context, Poll, ready};

use highwater_system::disk::FilePart;
use highwater_system::os;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// Minimum size of a slice that is sent from the page cache. Smaller ones are copied, because that costs less than the
/// additional system calls.
const SLICE_BYTES_MIN: usize = 32 << 10;

/// A slice that can be sent from the page cache.
pub(super) struct MappedSlice {
    /// Index of the slice. Those before it must be written first.
    index: usize,
    part: FilePart,
}

impl MappedSlice {
    /// Returns the first large slice if it belongs to a mapped file.
    pub(super) fn find(slices: &[IoSlice<'_>]) -> Option<Self> {
        let index = slices.iter().position(|slice| slice.len() >= SLICE_BYTES_MIN)?;
        FilePart::of(&slices[index]).map(|part| Self { index, part })
    }
}

/// Sends slices of mapped files over one connection.
#[derive(Debug, Default)]
pub(super) struct PageCacheSender {
    /// Whether the socket holds back its last packet until the packet is full.
    is_corked: bool,
}

impl PageCacheSender {
    /// Writes some of the bytes before the mapped slice. If there are none, sends some bytes of the mapped slice. Returns
    /// the number of bytes, or `None` if the caller has to copy them, because the system cannot send from this file.
    pub(super) fn poll_write(
        &mut self,
        socket: &TcpStream,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
        mapped: &MappedSlice,
    ) -> Poll<io::Result<Option<usize>>> {
        if !self.is_corked {
            // Ignore an error, because the cork only saves packets.
            self.is_corked = os::cork(socket.as_fd()).is_ok();
        }
        loop {
            ready!(socket.poll_write_ready(context))?;
            let written = match mapped.index {
                0 => socket.try_io(Interest::WRITABLE, || send(socket, &mapped.part, slices[0].len())),
                before => socket.try_write_vectored(&slices[..before]).map(Some),
            };
            match written {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    /// Sends the bytes that the socket holds back.
    pub(super) fn flush(&mut self, socket: Option<&TcpStream>) -> io::Result<()> {
        if let Some(socket) = socket.filter(|_| self.is_corked) {
            self.is_corked = false;
            os::uncork(socket.as_fd())?;
        }
        Ok(())
    }
}

fn send(socket: &TcpStream, part: &FilePart, bytes: usize) -> io::Result<Option<usize>> {
    os::send_from_file(socket.as_fd(), part.as_fd(), part.position(), bytes)
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use bytes::Bytes;
    use highwater_system::disk::{Disk as _, RealDisk};
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;
    use tokio::sync::Semaphore;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::connection::Connection;
    use crate::vectored_write::write_slices;

    #[tokio::test]
    async fn mapped_slices_arrive_between_others_even_if_their_file_has_been_closed() {
        let records: Vec<u8> = (0..1_000_000_u32).flat_map(u32::to_le_bytes).collect();
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = RealDisk::new(directory.path().to_path_buf()).create(Path::new("a")).expect("created");
        file.write_all_at(&mut [IoSlice::new(&records)], 0).expect("written");
        let mapping = file.map(records.len() as u64).expect("mapped");
        let [first, second] =
            [100..3_900_000, 3_900_000..4_000_000].map(|range| Arc::clone(&mapping).slice(range));

        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        let (mut client, (io, _)) = (client.expect("it listens"), accepted.expect("a connection"));
        let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().expect("a free slot");
        let mut connection = Connection::new(io, slot, CancellationToken::new());

        let mut file = Some(file);
        for is_open in [true, false] {
            file = file.filter(|_| is_open);
            assert_eq!(FilePart::of(&first).is_some(), is_open);
            let text = Bytes::from_static;
            let slices = vec![text(b"header"), first.clone(), text(b"between"), second.clone(), text(b"end")];
            let sent = slices.concat();
            let mut received = vec![0; sent.len()];
            let (written, read) =
                tokio::join!(write_slices(&mut connection, slices), client.read_exact(&mut received));
            written.expect("connected");
            read.expect("complete");
            assert!(received == sent, "the file is open: {is_open}");
        }
    }
}
