//! State shared by all handles to a simulated disk, behind one lock.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use rustix::io::Errno;

use super::content::Content;
use super::faults::Faults;
use super::namespace::{Inode, Namespace};
use super::random::SeededRandom;
use super::write_hook::WriteHook;

/// Free space reported by a disk without a capacity limit.
const UNLIMITED_FREE_BYTES: u64 = 1 << 40;
/// Average number of writes between early writebacks of a random dirty page.
const WRITE_BACK_ONE_IN: u64 = 16;

/// A file. It can still be open after its last name has been removed.
#[derive(Debug, Clone, Default)]
pub(super) struct Node {
    pub(super) content: Content,
    /// Number of open files and mappings.
    pub(super) handles: usize,
}

/// State of a simulated disk.
#[derive(Debug)]
pub(super) struct State {
    pub(super) seed: u64,
    pub(super) names: Namespace,
    pub(super) nodes: BTreeMap<Inode, Node>,
    pub(super) random: SeededRandom,
    pub(super) faults: Faults,
    pub(super) write_hook: WriteHook,
    /// Range of journal sync durations, in milliseconds. If empty, syncs take no time.
    pub(super) sync_delay_ms: Range<u64>,
    /// Maximum total space used by all files, in bytes.
    pub(super) capacity: Option<u64>,
    /// Maximum number of files.
    pub(super) inodes_max: Option<u64>,
    /// Current process id. Handles of earlier processes fail.
    pub(super) process: u64,
    /// Current boot id of the simulated machine.
    pub(super) boot: u64,
    /// Current mount id of the file system.
    pub(super) mount: u64,
    /// Number of mutating operations so far.
    pub(super) operations: u64,
    pub(super) uncached_bytes: u64,
    pub(super) last_read_ahead: Option<Range<u64>>,
    /// Value of `operations` at which the power goes off.
    pub(super) cut_at: Option<u64>,
    /// Whether some files may have lost their last name. Only then does `forget_unreachable` have to look for
    /// them.
    pub(super) has_orphans: bool,
}

impl State {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            seed,
            names: Namespace::new(),
            nodes: BTreeMap::new(),
            random: SeededRandom::new(seed),
            faults: Faults::default(),
            write_hook: WriteHook::default(),
            sync_delay_ms: 0..0,
            capacity: None,
            inodes_max: None,
            process: 0,
            boot: 0,
            mount: 0,
            operations: 0,
            uncached_bytes: 0,
            last_read_ahead: None,
            cut_at: None,
            has_orphans: false,
        }
    }

    /// Returns an error if the power is off or the handle's process is dead.
    pub(super) fn check_alive(&self, process: Option<u64>) -> io::Result<()> {
        if process.is_some_and(|process| process != self.process) {
            return Err(io::Error::other("the simulated process of this handle is dead"));
        }
        if self.is_cut() {
            return Err(io::Error::other("simulated power cut"));
        }
        Ok(())
    }

    pub(super) fn is_cut(&self) -> bool {
        self.cut_at.is_some_and(|limit| self.operations >= limit)
    }

    /// Kills the process. Its handles become invalid, but the page cache is kept.
    pub(super) fn end_process(&mut self) {
        self.process += 1;
        for node in self.nodes.values_mut() {
            node.handles = 0;
        }
        self.has_orphans = true;
        self.forget_unreachable();
    }

    /// Simulates a power loss and a reboot.
    pub(super) fn lose_power(&mut self) {
        self.boot += 1;
        self.lose_page_cache();
    }

    /// Shuts down the file system, which drops the page cache, and remounts it.
    pub(super) fn lose_page_cache(&mut self) {
        self.mount += 1;
        self.cut_at = None;
        self.names.lose_power(&mut self.random);
        for node in self.nodes.values_mut() {
            node.content.lose_power(&mut self.random);
        }
        self.end_process();
    }

    /// Frees closed files without a name. Keeps a file as long as a power loss could still restore its name.
    pub(super) fn forget_unreachable(&mut self) {
        if !self.has_orphans {
            return;
        }
        let reachable = self.names.reachable();
        self.has_orphans = self.nodes.keys().any(|inode| !reachable.contains(inode));
        self.nodes.retain(|inode, node| node.handles > 0 || reachable.contains(inode));
    }

    pub(super) fn free_bytes(&self) -> u64 {
        let Some(capacity) = self.capacity else {
            return UNLIMITED_FREE_BYTES;
        };
        capacity.saturating_sub(self.owned_bytes())
    }

    pub(super) fn free_inodes(&self) -> Option<u64> {
        Some(self.inodes_max?.saturating_sub(self.names.named_files().len() as u64))
    }

    /// Returns the total space used by all files, in bytes. Includes open files without a name.
    pub(super) fn owned_bytes(&self) -> u64 {
        let named = self.names.named_files();
        let counts = |(inode, node): &(&Inode, &Node)| node.handles > 0 || named.contains(inode);
        self.nodes.iter().filter(counts).map(|(_, node)| node.content.owned_bytes()).sum()
    }

    /// Draws the duration of the next journal sync. Returns `None` if it takes no time.
    pub(super) fn draw_sync_delay(&mut self) -> Option<Duration> {
        let Range { start, end } = self.sync_delay_ms;
        (start < end).then(|| Duration::from_millis(start + self.random.below(end - start)))
    }

    pub(super) fn total_bytes(&self) -> u64 {
        self.capacity.unwrap_or(UNLIMITED_FREE_BYTES)
    }

    /// Returns the node of an open file.
    pub(super) fn node(&mut self, inode: Inode) -> &mut Node {
        self.nodes.get_mut(&inode).expect("an open file has a node")
    }

    /// Writes `bytes`, or as many of them as faults and free space allow.
    pub(super) fn write(&mut self, inode: Inode, path: &Path, bytes: &[u8], position: u64) -> io::Result<()> {
        if let Err(error) = self.faults.check_write(path) {
            let written = self.random.below(bytes.len() as u64 + 1) as usize;
            self.write_part(inode, &bytes[..written], position);
            return Err(error);
        }
        let Some(_) = self.capacity else {
            self.write_part(inode, bytes, position);
            return Ok(());
        };
        let content = &self.node(inode).content;
        let owned = content.owned_bytes();
        let needed = content.owned_after(position + bytes.len() as u64) - owned;
        let free = self.free_bytes();
        if needed <= free {
            self.write_part(inode, bytes, position);
            return Ok(());
        }
        let end = owned.saturating_add(free);
        // The cast is lossless: the result is at most the length of `bytes`, which is a `usize`.
        let fits = end.saturating_sub(position).min(bytes.len() as u64) as usize;
        self.write_part(inode, &bytes[..fits], position);
        Err(Errno::NOSPC.into())
    }

    /// Allocates disk blocks up to the end of a range. As on XFS, the whole range needs free space, even the pages that
    /// the file has already.
    pub(super) fn allocate(&mut self, inode: Inode, range: std::ops::Range<u64>) -> io::Result<()> {
        let content = &self.node(inode).content;
        let needed =
            (content.owned_after(range.end) - content.owned_bytes()).max(range.end.saturating_sub(range.start));
        if needed > self.free_bytes() {
            return Err(Errno::NOSPC.into());
        }
        self.node(inode).content.allocate(range.end);
        Ok(())
    }

    fn write_part(&mut self, inode: Inode, bytes: &[u8], position: u64) {
        let writes_back = self.random.below(WRITE_BACK_ONE_IN) == 0;
        let Self { nodes, random, .. } = self;
        if let Some(node) = nodes.get_mut(&inode) {
            node.content.write(bytes, position);
            if writes_back {
                node.content.write_back_one(random);
            }
        }
    }
}
