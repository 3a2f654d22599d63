//! The `shoal` binary: everything is in the library beside it.

use std::process::ExitCode;

/// A master allocates on one thread and frees on others, thousands of times a second. With the
/// system allocator, that takes a quarter of its time. mimalloc costs two to four MiB per process.
/// The chosen features keep that low: without `no_thp` each heap is rounded up to huge pages, and
/// version 3 needs two MiB more on a master.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    shoal_node::commands::main()
}
