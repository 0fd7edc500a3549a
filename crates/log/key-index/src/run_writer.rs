//! Writes the file of a run. An unfinished one has no valid footer, so it needs no temporary name.

use std::io::{self, IoSlice};
use std::sync::Arc;

use highwater_storage::disk::{CachedFile, DiskFile};
use highwater_storage::{FreeSpace, RaftLog};

use super::run_file::{ENTRY_BYTES, Fence, PAGE_BYTES, PAGE_ENTRIES, RunFile, put_entry};
use super::{KeyEntry, RunSource, folder};

const WRITE_BYTES: usize = 64 * PAGE_BYTES;

pub(super) struct RunWriter {
    run: RunFile,
    file: Arc<dyn DiskFile>,
    /// Begins with a page.
    unwritten: Vec<u8>,
    written_bytes: u64,
    last: Option<KeyEntry>,
}

impl RunWriter {
    pub(super) fn create(log: &RaftLog, source: RunSource, entries_max: u64) -> io::Result<Self> {
        let disk = log.disk();
        if FreeSpace::AboveReserve.shortage(disk, entries_max * ENTRY_BYTES as u64)?.is_some() {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full"));
        }
        // The last part tells a run from the one that it replaces after compaction.
        let RunSource { offsets, cleanliness, .. } = &source;
        let cleaned = cleanliness.clean_below.0.saturating_add(cleanliness.tombstones_from.0);
        let path = folder(log).join(format!("{:020}-{:020}.{cleaned}.keys", offsets.start.0, offsets.end.0));
        let file = log.history().unless_removed(|| match disk.create(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                disk.create_dir_all(&folder(log)).and_then(|()| disk.create(&path))
            }
            created => created,
        })?;
        let fences = Vec::with_capacity(entries_max.div_ceil(PAGE_ENTRIES as u64) as usize);
        let run = RunFile { path, cached: CachedFile::default(), source, entry_count: 0, fences };
        Ok(Self { run, file, unwritten: Vec::new(), written_bytes: 0, last: None })
    }

    pub(super) fn push(&mut self, entry: KeyEntry) -> io::Result<()> {
        assert!(self.last.replace(entry) < Some(entry), "the entries of a run are sorted");
        assert!(self.run.source.offsets.contains(&entry.offset), "an entry is within its run");
        if self.run.entry_count.is_multiple_of(PAGE_ENTRIES as u64) {
            self.run.fences.push(Fence { first: entry, checksum: 0 });
        }
        put_entry(&mut self.unwritten, entry, self.run.source.offsets.start);
        self.run.entry_count += 1;
        if self.unwritten.len() == WRITE_BYTES { self.write_pages() } else { Ok(()) }
    }

    pub(super) fn finish(mut self) -> io::Result<RunFile> {
        self.write_pages()?;
        self.file.write_all_at(&mut [IoSlice::new(&self.run.trailer())], self.written_bytes)?;
        Ok(self.run)
    }

    fn write_pages(&mut self) -> io::Result<()> {
        if self.unwritten.is_empty() {
            return Ok(());
        }
        let fences = self.run.fences.iter_mut().rev();
        for (fence, page) in fences.zip(self.unwritten.chunks(PAGE_BYTES).rev()) {
            fence.checksum = crc32c::crc32c(page);
        }
        self.file.write_all_at(&mut [IoSlice::new(&self.unwritten)], self.written_bytes)?;
        self.written_bytes += self.unwritten.len() as u64;
        self.unwritten.clear();
        Ok(())
    }
}
