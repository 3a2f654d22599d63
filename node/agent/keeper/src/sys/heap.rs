//! Returns a node's freed memory to the kernel. It is here because it needs unsafe code.

#![expect(unsafe_code, reason = "the mimalloc crate does not wrap mi_collect")]

use std::cell::Cell;
use std::time::Instant;

// Links the library that defines `mi_collect`.
use mimalloc as _;

use crate::limits::HEAP_TRIM;

// SAFETY: this is the signature in mimalloc.h. Any thread may call it, and it releases only memory that is free.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// Releases the free pages of the calling thread's heap, at most once in [`HEAP_TRIM`].
///
/// mimalloc does so only while a thread allocates, so a thread that is nearly idle keeps its peak.
pub fn trim_heap() {
    thread_local! {
        static LAST: Cell<Instant> = Cell::new(Instant::now());
    }
    if LAST.get().elapsed() >= HEAP_TRIM {
        mi_collect(true);
        LAST.set(Instant::now());
    }
}
