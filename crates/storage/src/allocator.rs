//! A memory allocator for large buffers that stay mostly empty.
//!
//! openraft allocates six buffers with a total of 1.3 MiB for each Raft group, and an idle group uses a few kilobytes of them.
//! Pages that were never written take no memory. But an allocator reuses freed blocks, whose pages are resident, and it
//! writes its free list into new blocks. This module returns these pages to the kernel. It never manages memory itself.
#![expect(unsafe_code, reason = "`GlobalAlloc` is an unsafe trait")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;

/// Minimum size of a block whose pages are released. Smaller blocks are not worth a system call.
const SPARSE_BYTES_MIN: usize = 64 << 10;

thread_local! {
    /// Whether this thread is polling [`with_sparse_buffers`].
    static IS_SPARSE: Cell<bool> = const { Cell::new(false) };
}

/// Wraps another allocator, and makes [`with_sparse_buffers`] work. A program installs it with `#[global_allocator]`.
#[derive(Debug)]
pub struct Allocator<A>(pub A);

/// Runs a future whose large allocations take no memory until they are written. Does not affect the tasks that it spawns.
/// Makes no difference if [`Allocator`] is not installed.
pub async fn with_sparse_buffers<F: Future>(future: F) -> F::Output {
    /// Restores the thread's previous mode, also after a panic.
    struct Restore(bool);

    impl Drop for Restore {
        fn drop(&mut self) {
            IS_SPARSE.set(self.0);
        }
    }

    let mut future = pin!(future);
    poll_fn(|context| {
        let _restore = Restore(IS_SPARSE.replace(true));
        future.as_mut().poll(context)
    })
    .await
}

// SAFETY: All blocks come from the inner allocator and return to it with the same layout.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Allocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller's promises are the same.
        let block = unsafe { self.0.alloc(layout) };
        if layout.size() >= SPARSE_BYTES_MIN && !block.is_null() && IS_SPARSE.get() {
            // SAFETY: Nobody else has this block yet, and its contents are uninitialized.
            unsafe { release_pages(block, layout.size()) };
        }
        block
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller's promises are the same.
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: The caller's promises are the same.
        unsafe { self.0.realloc(block, layout, new_size) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: The caller's promises are the same.
        unsafe { self.0.dealloc(block, layout) }
    }
}

/// Returns the pages that lie entirely within a block to the kernel. They stay mapped. Pages at the edges are left alone,
/// because they are shared with other blocks.
///
/// # Safety
/// The caller must own the block, and must not need its contents.
#[cold]
unsafe fn release_pages(block: *mut u8, bytes: usize) {
    let page_bytes = rustix::param::page_size();
    let skipped = block.align_offset(page_bytes);
    let len = bytes.saturating_sub(skipped) / page_bytes * page_bytes;
    // SAFETY: The range is within the block. An error only means that the pages keep their memory, as locked pages do.
    unsafe { libc::madvise(block.wrapping_add(skipped).cast(), len, libc::MADV_DONTNEED) };
}

#[cfg(test)]
mod tests {
    use super::*;

    const USED: u8 = 0xAB;
    /// Distance of a block from the start and the end of the memory around it. Not a multiple of the page size.
    const MARGIN: usize = 100;

    /// Hands out a block in the middle of memory that has been written before.
    struct UsedMemory(*mut u8);

    // SAFETY: Each test allocates one block, for which it has provided enough memory.
    unsafe impl GlobalAlloc for UsedMemory {
        unsafe fn alloc(&self, _: Layout) -> *mut u8 {
            self.0.wrapping_add(MARGIN)
        }

        unsafe fn dealloc(&self, _: *mut u8, _: Layout) {}
    }

    /// Allocates a block, and returns how many of its bytes the kernel has discarded. Checks that its neighbors are intact.
    fn discarded_bytes(bytes: usize) -> usize {
        let mut memory = vec![USED; bytes + 2 * MARGIN];
        // SAFETY: The layout is not empty.
        unsafe { Allocator(UsedMemory(memory.as_mut_ptr())).alloc(Layout::array::<u8>(bytes).unwrap()) };
        assert!(memory[..MARGIN].iter().chain(&memory[MARGIN + bytes..]).all(|byte| *byte == USED));
        memory.iter().filter(|byte| **byte != USED).count()
    }

    #[tokio::test]
    async fn a_sparse_buffer_releases_its_used_pages_but_not_those_of_its_neighbors() {
        let bytes = 1 << 20;
        let discarded = with_sparse_buffers(async { discarded_bytes(bytes) }).await;
        assert!(bytes - discarded <= rustix::param::page_size());
    }

    #[tokio::test]
    async fn small_blocks_and_those_of_other_futures_keep_their_pages() {
        let sparse = with_sparse_buffers(async {
            tokio::task::yield_now().await;
            discarded_bytes(SPARSE_BYTES_MIN - 1)
        });
        assert_eq!(tokio::join!(biased; sparse, async { discarded_bytes(1 << 20) }), (0, 0));
    }
}
