//! Reads the server's own program into the page cache.
//!
//! The kernel loads code when it first runs. After a cold start, the first enqueue would wait for about 25 reads of the disk, one
//! after the other, and so would the first call of each other kind.

use std::fs::File;
use std::io::{self, BufReader};

const READ_BYTES: usize = 256 << 10;

/// Starts reading, beside the rest of the start. If it fails, code is loaded on demand.
pub(crate) fn start() {
    let read =
        || io::copy(&mut BufReader::with_capacity(READ_BYTES, File::open(std::env::current_exe()?)?), &mut io::sink());
    let _ = std::thread::Builder::new().name("preload".into()).spawn(read);
}
