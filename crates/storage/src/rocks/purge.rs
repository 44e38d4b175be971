//! Returns free memory to the kernel. jemalloc, which RocksDB shares with the rest of the server, takes ten seconds for that by itself.
#![allow(unsafe_code)]

use std::ptr::null_mut;

/// Returns all free pages of the heap to the kernel. Blocks for some milliseconds for each 100 MiB.
pub fn release_free_memory() {
    // 4096 is `MALLCTL_ARENAS_ALL`.
    let name = c"arena.4096.purge";
    // SAFETY: the name ends with a NUL, and this command neither reads nor writes a value.
    let status = unsafe { tikv_jemalloc_sys::mallctl(name.as_ptr(), null_mut(), null_mut(), null_mut(), 0) };
    debug_assert_eq!(status, 0, "expected jemalloc to know {name:?}");
}
