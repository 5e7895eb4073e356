//! An allocator for instances that live for one call.

use std::alloc::{GlobalAlloc, Layout};
use std::arch::wasm32::{memory_grow, memory_size};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

const PAGE_BYTES: usize = 64 << 10;

unsafe extern "C" {
    /// The linker puts this after the stack and the data.
    static __heap_base: u8;
}

/// The first free address, or 0 before the first allocation. A module has no threads.
static FREE: AtomicUsize = AtomicUsize::new(0);

/// Hands out memory in order, and takes back only the newest block. Rust's own allocator costs a short call much of its
/// fuel.
pub struct Bump;

// SAFETY: each block lies in the memory, above the heap's base and above all blocks that are still in use.
unsafe impl GlobalAlloc for Bump {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let free = FREE.load(Relaxed).max((&raw const __heap_base).addr());
        // A layout has at most 2 GiB, and the memory 16 MiB, so nothing here wraps.
        let start =
            free.wrapping_add(layout.align()).wrapping_sub(1) & layout.align().wrapping_neg();
        let end = start.wrapping_add(layout.size());
        let missing = end.div_ceil(PAGE_BYTES).saturating_sub(memory_size::<0>());
        if missing > 0 && memory_grow::<0>(missing) == usize::MAX {
            return std::ptr::null_mut();
        }
        FREE.store(end, Relaxed);
        std::ptr::with_exposed_provenance_mut(start)
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if block.addr().wrapping_add(layout.size()) == FREE.load(Relaxed) {
            FREE.store(block.addr(), Relaxed);
        }
    }
}
